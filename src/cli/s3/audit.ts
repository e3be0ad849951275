/** `ostraka audit`: searches the audit log of a pool. */
import { BlockList, isIP } from 'node:net';
import type { Command } from 'commander';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { cipherFor } from '../../base/crypto/message-cipher.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { printable, shellWord } from '../../base/printable.js';
import { formatMoment, parsePast } from '../../base/values/moment.js';
import { parseCount } from '../../base/values/number.js';
import { deletionsOf, fieldsOf, type FoundLine } from '../../monitoring/audit/filter.js';
import { AuditSearch, type SearchOptions } from '../../monitoring/audit/search.js';
import { poolPaths } from '../../config/folders.js';
import { readDefinition } from '../../config/pool-definition.js';
import { toMs } from '../../namespace/api/locks.js';
import { unlockPool } from '../keys/unlock-pool.js';
import type { Context } from '../shared/context.js';

interface AuditArguments extends Omit<SearchOptions, 'address' | 'last'> {
  readonly since?: string;
  readonly until?: string;
  readonly address?: string;
  readonly last?: string;
}

const HELP = `
The log has a line for each S3 request and each administrative action. The pool
need not be running. A line must meet all conditions. A TIME is a date, a date
and time, or a duration before now. The setting audit-size limits the log.

Example:
  ostraka audit photos --last 20 --follow
  ostraka audit photos --since 2h --denied
  ostraka audit photos --bucket backups --prefix 2031/ --operation DeleteObject
  ostraka audit photos --admin --since 2031-05-17 --json
`;

export function addAudit(program: Command, context: Context): void {
  program
    .command('audit')
    .description("search a pool's log of S3 requests and administrative actions")
    .argument('<NAME>', 'the pool')
    .option('--since <TIME>', 'only lines from this time on')
    .option('--until <TIME>', 'only lines before this time')
    .option('--user <USER>', 'only what this user did, and actions on this user')
    .option('--access-key <ID>', 'only requests with this key or its sessions, and actions on it')
    .option('--bucket <BUCKET>', 'only lines about this bucket')
    .option('--prefix <TEXT>', 'only lines about keys that begin with this text')
    .option('--operation <OPERATION>', 'only this operation, such as PutObject or key-create')
    .option('--address <ADDRESS>', 'only requests from this address or network, such as 192.0.2.0/24')
    .option('--request-id <ID>', 'only this request')
    .option('--denied', 'only what was denied')
    .option('--failed', 'only what did not succeed, for any reason')
    .option('--admin', 'only administrative actions')
    .option('--last <N>', 'only the last N matching lines')
    .option('--follow', 'keep printing new lines')
    .option('--json', 'print a JSON array or, with --follow, one object on each line')
    .addHelpText('after', HELP)
    .action((name: string, options: AuditArguments) => audit(context, name, searchOptions(options)));
}

function searchOptions({ since, until, address, last, ...others }: AuditArguments): SearchOptions {
  const nowMs = toMs(systemClock.now());
  const [sinceMs, untilMs] = [since, until].map((text) => (text === undefined ? undefined : parsePast(text, nowMs)));
  if (sinceMs !== undefined && untilMs !== undefined && sinceMs >= untilMs)
    throw new OperatingError('EINVAL', '--since must be earlier than --until', {
      hint: 'A date without a time means the start of that day.',
    });
  const count = last === undefined ? undefined : parseCount(last);
  if (last !== undefined && count === undefined)
    throw new OperatingError('EINVAL', `"${last}" is not a valid count`, { hint: 'Give a whole number, such as 100.' });
  return { ...others, sinceMs, untilMs, last: count, address: address === undefined ? undefined : addressMatcher(address) };
}

function addressMatcher(text: string): (address: string) => boolean {
  const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 4 ? 'ipv4' : 'ipv6');
  const [, network = '', bits] = /^([^/%]*)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const bitsMax = isIP(network) === 4 ? 32 : 128;
  if (isIP(network) === 0 || Number(bits ?? 0) > bitsMax)
    throw new OperatingError('EINVAL', `"${text}" is not an IP address or network`, {
      hint: 'Write 192.0.2.7, 192.0.2.0/24 or 2001:db8::/32.',
    });
  const list = new BlockList();
  list.addSubnet(network, Number(bits ?? bitsMax), familyOf(network));
  return (address) => isIP(address) !== 0 && list.check(address, familyOf(address));
}

async function audit(context: Context, name: string, options: SearchOptions): Promise<void> {
  const { folders, output } = context;
  const keys = await unlockPool(context, await readDefinition(folders, name));
  const search = new AuditSearch(poolPaths(folders, name).audit, options, systemClock, cipherFor('audit', { keys, random: systemRandom }));
  const follows = options.follow === true;
  let [printed, dropped] = [0, 0];
  const warnOfDropped = (): void => {
    if (search.dropped > dropped)
      output.warning(`the daemon dropped ${plural(search.dropped - dropped, 'line')} in the part of the log that was searched.`);
    dropped = search.dropped;
  };
  for await (const lines of search.batches()) {
    if (!output.wantsJson) for (const text of lines.flatMap(describe)) output.line(text);
    else if (follows) for (const line of lines) output.jsonLine(line);
    else output.jsonItems(lines, printed, false);
    printed += lines.length;
    if (follows) warnOfDropped();
    await output.drained();
    if (output.readerGone) return;
  }
  if (output.wantsJson) output.jsonItems([], printed, true);
  warnOfDropped();
  if (search.damaged > 0) output.warning(`skipped ${plural(search.damaged, 'damaged line')}. A crash or a full disk can cut a line short.`);
}

/** Quotes a value, so that a client's text can pass neither for another field nor for a colour. */
function word(value: unknown): string {
  if (value === undefined) return '-';
  return typeof value === 'string' ? shellWord(value) : printable(JSON.stringify(value));
}

function labelled(fields: Readonly<Record<string, unknown>>): string[] {
  return Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [`${word(name)}=${word(value)}`]));
}

/** Returns the line as text, followed by one line for each key of a DeleteObjects. */
function describe(line: FoundLine): string[] {
  const { bucket, key, role, version, source, status, error, reason, dropped } = line;
  const timeMs = Date.parse(line.time);
  const columns = [
    Number.isNaN(timeMs) ? line.time : formatMoment(timeMs),
    word(line.request_id).padEnd(16),
    word(line.result).padEnd(9),
    word(line.address ?? (line.kind === 'admin' ? 'local' : undefined)),
    word(line.user ?? line.uid),
    word(line.operation ?? line.method),
    ...(typeof bucket === 'string' ? [word(typeof key === 'string' ? `${bucket}/${key}` : bucket)] : []),
    ...labelled({ sudo_user: line.sudo_user, claimed_key: line.claimed_key, role, version, source }),
    ...labelled(fieldsOf(line.details)),
    ...labelled({ status, error, reason, dropped, unauthenticated: line.unauthenticated }),
  ];
  return [
    columns.join(' '),
    ...deletionsOf(line).map(({ key: deleted, ...rest }) => `    ${[word(deleted), ...labelled(rest)].join(' ')}`),
  ];
}
