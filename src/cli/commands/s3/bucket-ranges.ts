/** `ostraka bucket move` and `split`. */
import type { RangesReport } from '../../../admin/buckets/ranges.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, refuse, type ErrnoName } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { refuseValue, POOL, onlyOne } from '../../shared/parameters.js';

const POLL_MS = 250;
/** The errors that end when a leader or etcd returns. */
const TRANSIENT_CODES: ReadonlySet<string> = new Set<ErrnoName>([
  'EAGAIN',
  'ECONNRESET',
  'ENOTCONN',
  'ESTALE',
  'EPIPE',
  'EROFS',
]);
/** How long a transient failure may last before the command reports it. */
const TRANSIENT_LIMIT_MS = 120_000;

const TAKES = {
  ...POOL,
  '<BUCKET>': 'the name of the bucket',
  '--no-wait': 'return once the move has started',
  '--force': 'move the keys even if that leaves them without a backup, or stops one',
} as const;

/** Accepts 2, and the name of that partition's pool, such as big.2. */
function parsePartition(text: string, option: string): number {
  const digits = /^(?:[a-z].*\.)?(\d{1,5})$/i.exec(text.trim())?.[1];
  if (digits === undefined) refuseValue(option, text, 'Give the number of a partition, such as 2.');
  return Number(digits);
}

function keysText({ start, end }: { start: string; end: string | null }): string {
  if (start === '' && end === null) return 'all keys';
  const from = start === '' ? '' : ` from ${JSON.stringify(start)}`;
  const before = end === null ? '' : ` before ${JSON.stringify(end)}`;
  return `the keys${from}${before}`;
}

/** Returns a sentence for each range of a bucket's keys, and one for a move in progress. */
export function rangeLines({ ranges, move }: Omit<RangesReport, 'bucket'>): string[] {
  const lines = ranges.map((range) => `Partition ${range.partition} has ${keysText(range)}.`);
  if (move === null) return lines;
  const obstacle = move.error === null ? '' : `, but ${move.error.message}`;
  return [...lines, `Partition ${move.to} is receiving ${keysText(move)}${obstacle}.`];
}

async function untilMoved({ output, pool, read }: CommandSession, started: RangesReport): Promise<RangesReport> {
  const name = started.bucket;
  let report = started;
  let goodMs = systemClock.monotonicMs();
  while (report.move !== null) {
    await systemClock.sleep(POLL_MS);
    const answer = await read((client) => client.request({ verb: 'bucket-ranges', name })).catch(asOperatingError);
    if (!(answer instanceof Error)) report = answer;
    const error = answer instanceof Error ? answer : answer.move?.error;
    if (!error) {
      goodMs = systemClock.monotonicMs();
    } else if (!TRANSIENT_CODES.has(error.code) || systemClock.monotonicMs() > goodMs + TRANSIENT_LIMIT_MS) {
      refuse(
        'EIO',
        `the move is held up: ${error.message}`,
        `It continues when it can; see "ostraka bucket show ${pool} ${name}". Another move replaces it.`,
      );
    }
    if (report.move !== null) {
      output.progress('Moving', { details: [plural(report.move.files, 'object')], message: error?.message ?? null });
    }
  }
  return report;
}

async function finish(session: CommandSession, started: RangesReport, waits: boolean): Promise<void> {
  const { output, pool } = session;
  const to = started.move?.to;
  const report = waits ? await untilMoved(session, started) : started;
  for (const line of rangeLines(report)) output.line(line);
  if (to !== undefined) {
    output.remark(
      `Snapshots and backups belong to a partition. ` +
        `From now on, only those of partition ${to} cover the keys that move.`,
    );
  }
  output.result({ pool, ...report });
}

export const rangeCommands = [
  remoteCommand('move', 'move a bucket to another partition of a cluster', {
    takes: {
      ...TAKES,
      '--to <PARTITION>': { about: 'the number of the partition', parse: parsePartition, required: true },
      '--at <KEY>': onlyOne('move only the range that holds this key'),
    },
    help: `
Only rows of the index move, and no data. S3 keeps working meanwhile, but mounts
cannot change the bucket. The move continues if this command ends, and replaces
an unfinished one. Moving a split bucket joins its ranges.`,
    examples: ['big backups --to 2', 'big logs --at 2026/ --to 0'],
  }).action(async (session, { bucket: name, to, at, wait, force = false }) =>
    finish(session, await session.send({ verb: 'bucket-move', name, to, at, force }), wait !== false),
  ),
  remoteCommand('split', "give some of a bucket's keys to another partition of a cluster", {
    takes: {
      ...TAKES,
      '--at <KEY>': onlyOne('move the keys from this one to the end of its range (default: half of the largest range)'),
      '--to <PARTITION>': { about: 'the partition that gets them (default: the emptiest)', parse: parsePartition },
    },
    help: `
S3 clients still see one bucket. The mount and the snapshots of a partition show
only its own keys, and no mount can change them.`,
    examples: ['big logs', 'big logs --at 2026/ --to 2'],
  }).action(async (session, { bucket: name, to, at, wait, force = false }) =>
    finish(session, await session.send({ verb: 'bucket-split', name, to, at, force }), wait !== false),
  ),
];
