/** `ostraka snapshot versions`, `find`, `exclude` and `include`. */
import { FOUND_PATHS_MAX } from '../../../admin/limits.js';
import { taskPages } from '../../../admin/paging.js';
import type { ExcludedReport, FileVersionReport, FoundPathReport } from '../../../admin/snapshots/history.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Cell } from '../../shared/output.js';
import { onlyOne, poolPath } from '../../shared/parameters.js';
import { IGNORE_CASE, PATTERN_ABOUT, PATTERN_HELP } from '../../shared/search.js';
import { shellWord } from '../../shared/shell-word.js';
import { formatTime, present } from '../../shared/values.js';
import { historyPath, parseCountLimit } from './snapshot-paths.js';

function versionRow({ type, size, modified_at: modified, ...version }: FileVersionReport): Cell[] {
  const shownSize = type === 'file' ? formatBytes(size) : type;
  const notes = present(version.is_present && 'present', version.is_damaged && 'damaged');
  return [formatTime(modified), shownSize, version.snapshots, version.last?.name, notes.join(', ')];
}

export const versions = remoteCommand('versions', 'list the distinct versions of a file in the snapshots', {
  clusterName: 'whole',
  takes: { '<POOL>': 'the pool', '<PATH>': poolPath('the file, which may have been deleted') },
  help: `
The oldest version comes first. A version is one content: a new owner or mode
makes none. To get one back, give its newest snapshot to "ostraka snapshot
restore". If the file had another path, "ostraka snapshot find" looks for it.`,
  examples: ['photos /srv/photos/2024/notes.txt'],
}).action(async (named, { path }) => {
  const { names, session } = await historyPath(named, path);
  const request = { verb: 'snapshot-versions', path: names } as const;
  const show: Show = async ({ output }, client) => {
    const found: FileVersionReport[] = [];
    for await (const { items } of taskPages(client, request)) found.push(...items);
    output.list(found, '', ['MODIFIED', 'SIZE', 'SNAPSHOTS', 'NEWEST SNAPSHOT', 'NOTE'], versionRow, [1, 2]);
  };
  await forPartitions(session, request, show, { quiet: request });
});

function foundRow({ path, type, is_present: isPresent, last }: FoundPathReport): Cell[] {
  return [type === 'directory' ? `${path}/` : path, isPresent ? 'present' : 'deleted', last?.name];
}

export const find = remoteCommand('find', 'search the pool and all snapshots for a name', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<PATTERN>': poolPath(PATTERN_ABOUT),
    ...IGNORE_CASE,
    '--path <DIR>': { ...onlyOne('search only below this directory'), inPool: true },
    '--limit <NUMBER>': {
      about: `list at most this many paths; the default is ${FOUND_PATHS_MAX}`,
      parse: (text: string, option: string) => parseCountLimit(text, option, FOUND_PATHS_MAX),
    },
  },
  help: `
A path counts as deleted if only snapshots have it, as after a rename too.

${PATTERN_HELP}`,
  examples: ['photos beach', "photos '2024*.jpg' --path holidays"],
}).action(async (named, { pattern: name, ignoreCase, path, limit = FOUND_PATHS_MAX }) => {
  const { names, session } = await historyPath(named, path ?? '/');
  const request = { verb: 'snapshot-find', name, path: names, limit, ignoreCase } as const;
  let count = 0;
  const show: Show = async ({ output }, client) => {
    const found: FoundPathReport[] = [];
    let isCut = false;
    for await (const { items, state, done } of taskPages(client, request)) {
      found.push(...items);
      isCut = state.is_cut;
      if (!done) output.progress('searching', { details: [plural(state.examined, 'name')] });
    }
    count += found.length;
    output.list(found, 'No name matches.', ['PATH', 'STATE', 'NEWEST SNAPSHOT'], foundRow);
    if (isCut) output.warning('more paths match. Give a longer name, or --path.');
  };
  await forPartitions(session, request, show, { quiet: request });
  if (count === 0) process.exitCode ??= exitCodes.missing.code;
});

function listExcluded(session: CommandSession): Promise<void> {
  const request = { verb: 'snapshot-exclusions' } as const;
  const rowOf = ({ path, obstacle }: ExcludedReport): Cell[] => [
    path,
    obstacle === null ? 'excluded' : `kept all the same, because ${obstacle}`,
  ];
  const show: Show = async ({ output }, client) => {
    const found: ExcludedReport[] = [];
    for await (const { items } of taskPages(client, request)) found.push(...items);
    output.list(found, 'No directory is excluded from snapshots.', ['DIRECTORY', 'STATE'], rowOf);
  };
  return forPartitions(session, request, show, { quiet: request });
}

async function mark(named: CommandSession, given: string, excluded: boolean): Promise<void> {
  const { names, session } = await historyPath(named, given);
  const [only, other] = session.onlyPartitions ?? [];
  const owner = only === undefined || other !== undefined ? session.pool : `${session.pool}.${only}`;
  const request = { verb: 'snapshot-exclude', path: names, excluded } as const;
  await forPartitions(session, request, async ({ output, pool }, client) => {
    const { path, changed } = await client.request(request);
    output.result({ pool, path, excluded, changed });
    output.line(`New snapshots of pool "${pool}" ${excluded ? 'do not keep' : 'keep'} the contents of ${path}.`);
    if (!excluded) return;
    output.line('Backups still copy them, and a rollback leaves them as they are.');
    output.line(`To free what earlier snapshots keep, run: ostraka snapshot purge ${owner} ${shellWord(path)}`);
  });
}

export const exclude = remoteCommand('exclude', 'keep the contents of a directory out of snapshots', {
  clusterName: 'whole',
  takes: { '<POOL>': 'the pool', '[DIR]': poolPath('the directory; without one, the excluded ones are listed') },
  help: `
Later snapshots show the directory as empty, so a file that is changed or
deleted in it CANNOT be restored from them, and its space is freed at once. The
mark stays with the directory if it is renamed, and ends when it is deleted.

A rollback leaves the directory as it is, a restore brings nothing back into it,
and both say so. Backups still copy its files; "ostraka backup set --exclude"
leaves them out of a backup.`,
  examples: ['photos /srv/photos/downloads', 'photos'],
}).action((session, { dir }) => (dir === undefined ? listExcluded(session) : mark(session, dir, true)));

export const include = remoteCommand('include', 'let snapshots keep an excluded directory again', {
  clusterName: 'whole',
  takes: { '<POOL>': 'the pool', '<DIR>': poolPath('the directory') },
  help: `
Snapshots that were taken while the directory was excluded still lack its files.`,
  examples: ['photos /srv/photos/downloads'],
}).action((session, { dir }) => mark(session, dir, false));
