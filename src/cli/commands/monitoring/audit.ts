/** `ostraka audit`: searches the audit log of a pool. */
import { BlockList, isIP } from 'node:net';
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { createCipher } from '../../../base/crypto/message-cipher.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { printable, shellWordForMessage } from '../../../base/printable.js';
import { formatMoment, parsePast } from '../../../base/values/moment.js';
import { poolPaths } from '../../../pool/config/folders.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import type { AuditPage, AuditPositions } from '../../../admin/monitoring/api/audit-page.js';
import type { ClusterAudit } from '../../../admin/monitoring/api/whole-cluster.js';
import {
  listDeletions,
  asFields,
  type FoundLine,
  matchesAuditFilter,
  type AnyOf,
} from '../../../admin/monitoring/audit/filter.js';
import { AuditSearch, type SearchOptions } from '../../../admin/monitoring/audit/search.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import type { Output } from '../../shared/output.js';
import { POOL, parseLast, repeated } from '../../shared/parameters.js';
import { nowMs } from '../../shared/values.js';
import { ON_ALL_NODES, noteOwnPart, warnOfMissing, withCluster } from '../whole-cluster.js';

/** Another machine sends the newest line first, so the command holds all matches before it prints them. */
const REMOTE_LINES_MAX = 100_000;

export const audit = remoteCommand('audit', "search a pool's log of S3 requests and administrative actions", {
  clusterName: 'whole',
  takes: {
    ...POOL,
    ...ON_ALL_NODES,
    '--since <TIME>': 'only lines from this time on',
    '--until <TIME>': 'only lines before this time',
    '--user <USER>': repeated('only what this user did, and actions on this user'),
    '--access-key <ID>': repeated('only requests with this key or its sessions, and actions on it'),
    '--bucket <BUCKET>': repeated('only lines about this bucket'),
    '--prefix <TEXT>': repeated('only lines about keys that begin with this text'),
    '--operation <OPERATION>': repeated('only this operation, such as PutObject or key-create'),
    '--address <ADDRESS>': {
      ...repeated('only requests from this address or network, such as 192.0.2.0/24'),
      parse: (texts: string[]) => texts.map(addressMatcher),
    },
    '--request-id <ID>': repeated('only this request'),
    '--denied': 'only what was denied',
    '--failed': 'only what did not succeed, for any reason',
    '--admin': 'only administrative actions',
    '--last <N>': { about: 'only the last N matching lines', parse: parseLast },
    '--follow': { about: 'keep printing new lines', local: true, conflicts: ['all', 'partition'] },
    '--json': 'print a JSON array or, with --follow, one object on each line',
  },
  help: `
The log has a line for each S3 request and each administrative action. The pool
need not be running. A line must match each option, with any of its values. A
TIME is a date, a date and time, or a duration before now. The setting
audit-size limits the log.`,
  examples: [
    'photos --last 20 --follow',
    'photos --since 2h --denied',
    'photos --bucket backups --prefix 2031/ --operation DeleteObject',
    'photos --admin --since 2031-05-17 --json',
  ],
}).action(async ({ context, output, pool, remote, whole }, { since, until, partition, ...given }) => {
  const now = nowMs();
  const sinceMs = since === undefined ? undefined : parsePast(since, now);
  const untilMs = until === undefined ? undefined : parsePast(until, now);
  if (sinceMs !== undefined && untilMs !== undefined && sinceMs >= untilMs) {
    refuse('EINVAL', '--since must be earlier than --until', 'A date without a time means the start of that day.');
  }
  const options = { ...given, sinceMs, untilMs };
  if ((whole !== undefined && !whole.isDown) || partition !== undefined) {
    return withCluster(context, (client) => searchRemotely(output, clusterPages(output, client, partition), options));
  }
  await noteOwnPart(context);
  if (remote) await searchRemotely(output, poolPages(remote(pool)), options);
  else await searchFiles(context, pool, options);
});

function addressMatcher(text: string): (address: string) => boolean {
  const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 4 ? 'ipv4' : 'ipv6');
  const [, network = '', bits] = /^([^/%]*)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const bitsMax = isIP(network) === 4 ? 32 : 128;
  if (isIP(network) === 0 || Number(bits ?? 0) > bitsMax) {
    refuse('EINVAL', `"${text}" is not an IP address or network`, 'Write 192.0.2.7, 192.0.2.0/24 or 2001:db8::/32.');
  }
  const list = new BlockList();
  list.addSubnet(network, Number(bits ?? bitsMax), familyOf(network));
  return (address) => isIP(address) !== 0 && list.check(address, familyOf(address));
}

async function searchFiles(context: CommandContext, name: string, options: SearchOptions): Promise<void> {
  const { folders, output } = context;
  const keys = await unlockPool(context, await readDefinition(folders, name));
  const search = new AuditSearch(
    poolPaths(folders, name).audit,
    options,
    systemClock,
    createCipher('audit', { keys, random: systemRandom }),
  );
  const follows = options.follow === true;
  let printed = 0;
  let dropped = 0;
  const warnOfDropped = (): void => {
    if (search.dropped > dropped) {
      output.warning(
        `the daemon dropped ${plural(search.dropped - dropped, 'line')} in the part of the log that was searched.`,
      );
    }
    dropped = search.dropped;
  };
  for await (const lines of search.batches()) {
    if (!output.wantsJson) {
      output.lines(lines.flatMap(describe));
    } else if (follows) {
      for (const line of lines) output.jsonLine(line);
    } else {
      output.jsonItems(lines, printed, false);
    }
    printed += lines.length;
    if (follows) warnOfDropped();
    await output.drained();
    if (output.readerGone) return;
  }
  output.jsonItems([], printed, true);
  warnOfDropped();
  if (search.damaged > 0) {
    output.warning(`skipped ${plural(search.damaged, 'damaged line')}. A crash or a full disk can cut a line short.`);
  }
}

type Pages<Cursor> = (
  filter: ControlRequest<'audit-search'>['filter'],
  from: Cursor | undefined,
) => Promise<Page<Cursor>>;
type Page<Cursor> = Omit<AuditPage, 'next'> & { readonly next: Cursor | null };

function poolPages(client: DaemonClient): Pages<AuditPositions> {
  return (filter, from) => client.request({ verb: 'audit-search', filter, from });
}

function clusterPages(
  output: Output,
  client: DaemonClient,
  partition: number | undefined,
): Pages<NonNullable<ClusterAudit['next']>> {
  return async (filter, from) => {
    const page = await client.request({ verb: 'audit-search-all', partition, filter, from });
    warnOfMissing(output, page.missing);
    return page;
  };
}

function single(values: AnyOf<string>): string | undefined {
  const [only, other] = [values].flat();
  return other === undefined ? only : undefined;
}

/** The daemon tests the conditions that it knows, and the command the others. */
async function searchRemotely<Cursor>(output: Output, pages: Pages<Cursor>, options: SearchOptions): Promise<void> {
  const { user, accessKey, bucket, prefix, operation, denied, failed, admin } = options;
  const { sinceMs, untilMs = Infinity, last = Infinity } = options;
  const filter = {
    sinceMs: sinceMs === undefined ? undefined : Math.max(0, Math.ceil(sinceMs)),
    user: single(user),
    accessKey: single(accessKey),
    bucket: single(bucket),
    prefix: single(prefix),
    operation: single(operation),
    denied,
    failed,
    admin,
  };
  const found: FoundLine[] = [];
  let hasGaps = false;
  let from: Cursor | null | undefined;
  while (from !== null && found.length < last) {
    const page: Page<Cursor> = await pages(filter, from);
    found.push(...page.items.filter((line) => Date.parse(line.time) < untilMs && matchesAuditFilter(options, line)));
    if (found.length > REMOTE_LINES_MAX) {
      refuse('E2BIG', `more than ${REMOTE_LINES_MAX} lines match`, 'Narrow the search, or give --last.');
    }
    from = page.next;
    hasGaps = hasGaps || page.has_gaps;
    if (from !== null) output.progress('searching', { details: [plural(found.length, 'line')] });
  }

  const lines = found.slice(0, last).reverse();
  output.jsonItems(lines, 0, true);
  output.lines(lines.flatMap(describe));
  if (hasGaps) output.warning('the part of the log that was searched has damaged or dropped lines.');
}

/** Quotes a value, so that a client's text can pass neither for another field nor for a colour. */
function word(value: unknown): string {
  if (value === undefined) return '-';
  return typeof value === 'string' ? shellWordForMessage(value) : printable(JSON.stringify(value));
}

function labelled(fields: Readonly<Record<string, unknown>>): string[] {
  return Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : [`${word(name)}=${word(value)}`],
  );
}

/** Returns the line as text, followed by one line for each key of a DeleteObjects. */
function describe(line: FoundLine & { readonly node?: unknown; readonly partition?: unknown }): string[] {
  const { bucket, key, role, version, source, status, error, reason, dropped } = line;
  const timeMs = Date.parse(line.time);
  const columns = [
    Number.isNaN(timeMs) ? line.time : formatMoment(timeMs),
    word(line.request_id).padEnd(16),
    word(line.result).padEnd(9),
    word(line.address ?? (line.kind === 'admin' ? 'local' : undefined)),
    word(line.user ?? line.uid),
    word(line.operation ?? line.method),
  ];
  if (typeof bucket === 'string') columns.push(word(typeof key === 'string' ? `${bucket}/${key}` : bucket));
  columns.push(
    ...labelled({ sudo_user: line.sudo_user, claimed_key: line.claimed_key, role, version, source }),
    ...labelled(asFields(line.details)),
    ...labelled({
      status,
      error,
      reason,
      dropped,
      unauthenticated: line.unauthenticated,
      node: line.node,
      partition: line.partition,
    }),
  );

  const deletions = listDeletions(line).map(({ key: deleted, ...rest }) =>
    [word(deleted), ...labelled(rest)].join(' '),
  );
  return [columns.join(' '), ...deletions.map((text) => `    ${text}`)];
}
