/** `ostraka du`: shows which entries of a directory take the space, now and in history. */
import type { DaemonClient } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import { SPACE_LIST_MAX } from '../../../admin/limits.js';
import type { EntrySpaceReport, PathSpaceReport, PathSpaceTotals } from '../../../admin/snapshots/history.js';
import { must } from '../../../base/assert.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { remoteCommand } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import type { Cell, Output } from '../../shared/output.js';
import { poolPath } from '../../shared/parameters.js';
import { present } from '../../shared/values.js';
import { historyPath, parseCountLimit } from './snapshot-paths.js';

/** The entries that are listed unless the user asks for another number. */
const DEFAULT_ENTRIES = 50;

export const du = remoteCommand('du', 'show the live data and the history of each entry of a directory', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '[PATH]': poolPath("the directory; the default is the pool's root"),
    '--limit <NUMBER>': {
      about: `list this many entries, and add up the rest; the default is ${DEFAULT_ENTRIES}`,
      parse: (text: string, option: string) => parseCountLimit(text, option, SPACE_LIST_MAX),
    },
  },
  help: `
LIVE is the data of the present files. HISTORY is what only snapshots and older
versions of S3 objects keep, also of entries that have been deleted. The largest
sum comes first. The command reads the index, and no data.

Sizes are before redundancy and compression, as in "ostraka status". A file with
hard links counts once, and data that is shared with a copy counts for each.

To keep a directory's history from growing, use "ostraka snapshot exclude". To
free the history that it has, use "ostraka snapshot purge".`,
  examples: ['photos', 'photos /srv/photos/2024 --limit 10'],
}).action(async (named, { path: given, limit = DEFAULT_ENTRIES }) => {
  const { names, session } = await historyPath(named, given ?? '/');
  const request = { verb: 'du', path: names, limit } as const;
  await forPartitions(
    session,
    request,
    async ({ output, pool }, client) => {
      const { entries, totals } = await count(output, client, request);
      output.result({ pool, ...totals, entries });
      output.table(['PATH', 'LIVE', 'HISTORY', 'FILES', 'NOTE'], rowsOf(entries, totals), [1, 2, 3]);
    },
    { quiet: request },
  );
});

async function count(
  output: Output,
  client: DaemonClient,
  request: { readonly verb: 'du'; readonly path: string[]; readonly limit: number },
): Promise<{ entries: EntrySpaceReport[]; totals: PathSpaceTotals }> {
  const entries: EntrySpaceReport[] = [];
  let totals: PathSpaceTotals | undefined;
  for await (const { items, state, done } of taskPages(client, request)) {
    entries.push(...items);
    totals = state.result ?? undefined;
    if (!done) output.progress('counting', { details: [plural(state.examined, 'name')] });
  }
  return { entries, totals: must(totals, 'the last page has the totals') };
}

function row(name: string, space: PathSpaceReport, note = ''): Cell[] {
  return [name, formatBytes(space.live_bytes), formatBytes(space.history_bytes), space.files, note];
}

function entryRow(top: string, entry: EntrySpaceReport): Cell[] {
  const path = `${top === '/' ? '' : top}/${entry.name}${entry.is_directory ? '/' : ''}`;
  const notes = present(
    !entry.is_present && 'deleted',
    entry.is_excluded && 'excluded from snapshots',
    entry.version_bytes > 0 && `${formatBytes(entry.version_bytes)} in older versions`,
  );
  return row(path, entry, notes.join(', '));
}

function rowsOf(entries: readonly EntrySpaceReport[], { path, total, rest, unnamed }: PathSpaceTotals): Cell[][] {
  const rows = entries.map((entry) => entryRow(path, entry));
  if (rest.entries > 0) rows.push(row(`(${rest.entries} more)`, rest));
  if (unnamed !== null && unnamed.live_bytes + unnamed.history_bytes > 0) {
    rows.push(row('(no path)', unnamed, 'uploads, open deleted files, data being freed'));
  }
  rows.push(row(path, total, 'total'));
  return rows;
}
