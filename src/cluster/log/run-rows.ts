/**
 * The rows of runs. They come from a view of the index, from the log in etcd or from other runs, and are stored as an
 * index export.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import { OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { formatCode } from '../../base/values/code.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import type { Row } from '../../metadata/index/api/index-store.js';
import { allRows, exportPages, ExportReader } from '../../metadata/index/export.js';
import { visitWrites, type DecodedWrite } from '../../metadata/index/kv/entry.js';
import { compareKeys } from '../../metadata/index/kv/keys.js';
import type { ReplicaView } from '../../metadata/index/kv/readable-replica.js';
import { followsLogPoint } from '../../metadata/quorum/format/record.js';
import { readParts, type ConnectStore } from './checkpoint-objects.js';
import {
  decodeBatch,
  logPoint,
  nextLimit,
  readLog,
  storedPoint,
  type PartitionLogSource,
  type CheckpointManifest,
  type CheckpointRun,
} from './layout.js';
import { BATCH_OVERHEAD_BYTES } from './limits.js';

/** An increment is sorted in memory, and ends after this many bytes of the log or this many rows. */
const INCREMENT_LOG_BYTES_MAX = 16 * MiB;
const INCREMENT_ROWS_MAX = 32_768;

/** The ciphers for the log and for exports. Both are undefined unless the pool is encrypted. */
export interface Ciphers {
  readonly log: MessageCipher | undefined;
  readonly export: MessageCipher | undefined;
}

/** What is needed to read and write the runs of a checkpoint in the stores. */
export interface CheckpointRunAccess {
  readonly poolId: string;
  readonly connect: ConnectStore;
  readonly ciphers: Ciphers;
  readonly clock: Clock;
  /** Ends the work with ECANCELED. */
  readonly signal?: AbortSignal | undefined;
}

/** Rows in the order of their keys. One without a value was deleted. */
type Pages = AsyncIterable<readonly DecodedWrite[]> | Iterable<readonly DecodedWrite[]>;

/** What a new run will hold. */
export interface CheckpointRunContent extends Pick<CheckpointRun, 'from' | 'point' | 'level' | 'seconds' | 'logBytes'> {
  /** Each call begins with the first row. */
  pages(): Pages;
}

/** An increment stores a deletion as an empty value, and puts this byte before every other. */
const PRESENT = Buffer.of(1);
const DELETED = Buffer.alloc(0);

/** The export of an increment names its start, so it cannot be imported as an index or be applied at another point. */
const ownerOf = (poolId: string, { from }: Pick<CheckpointRun, 'from'>): string =>
  from === undefined ? poolId : `${poolId}+${from.chain}`;

/** Throws ECANCELED if the work was aborted. */
export function checkSignal({ signal }: Pick<CheckpointRunAccess, 'signal'>): void {
  if (signal?.aborted === true) throw new OperatingError('ECANCELED', 'the work on the checkpoint was cancelled');
}

async function pause(access: CheckpointRunAccess): Promise<void> {
  await access.clock.yield();
  checkSignal(access);
}

/** Yields the export that holds a run. @param counts is raised for each row */
export function exportRun(
  access: CheckpointRunAccess,
  membership: Membership,
  content: CheckpointRunContent,
  counts: Pick<CheckpointManifest, 'rows' | 'deletions'> = { rows: 0, deletions: 0 },
): AsyncGenerator<Buffer> {
  async function* stored(): AsyncGenerator<Row[]> {
    for await (const page of content.pages()) {
      const rows =
        content.from === undefined
          ? page.filter((row): row is Row => row.value !== undefined)
          : page.map(({ key, value }) => ({
              key,
              value: value === undefined ? DELETED : Buffer.concat([PRESENT, value]),
            }));
      counts.rows += rows.length;
      counts.deletions += rows.filter(({ value }) => value === DELETED).length;
      yield rows;
    }
  }
  const { poolId, poolName } = membership;
  const created = new Date(content.seconds * 1000).toISOString();
  const about = { poolId: ownerOf(poolId, content), poolName, code: formatCode(membership), ...content.point, created };
  return exportPages(stored(), about, () => pause(access), access.ciphers.export);
}

/**
 * Yields the rows of a run from the stores, page by page.
 * @throws OperatingError EIO if no store has a part intact; EBADMSG if the parts hold something else
 */
export async function* readCheckpointRun(
  access: CheckpointRunAccess,
  run: CheckpointRun,
): AsyncGenerator<readonly DecodedWrite[], void> {
  const { name, from, point } = run;
  const parts = readParts(access.connect, run, access.signal);
  try {
    const reader = await ExportReader.open(parts, `checkpoint ${name}`, access.ciphers.export);
    const { poolId, position, epoch } = reader.about;
    if (poolId !== ownerOf(access.poolId, run) || position !== point.position || epoch !== point.epoch) {
      throw new OperatingError('EBADMSG', `checkpoint ${name} holds another index than its manifest says`);
    }
    for await (const rows of reader.rows()) {
      await pause(access);
      yield from === undefined
        ? rows
        : rows.map(({ key, value }) => ({ key, value: value.length === 0 ? undefined : value.subarray(1) }));
    }
  } finally {
    await parts.return();
  }
}

/** Reads a whole run to verify it. @throws OperatingError as `readCheckpointRun` */
export async function verifyCheckpointRun(access: CheckpointRunAccess, run: CheckpointRun): Promise<void> {
  // Reading a page verifies it.
  const pages = readCheckpointRun(access, run);
  let page = await pages.next();
  while (page.done !== true) page = await pages.next();
}

/** Of the rows with one key, that of the last source counts. It holds one page of each source. */
async function* mergePages(
  sources: readonly AsyncGenerator<readonly DecodedWrite[], void>[],
): AsyncGenerator<DecodedWrite[]> {
  let open = sources.map((source) => ({ source, rows: [] as readonly DecodedWrite[], done: false }));
  try {
    for (;;) {
      for (const each of open) {
        while (each.rows.length === 0 && !each.done) {
          const next = await each.source.next();
          if (next.done === true) each.done = true;
          else each.rows = next.value;
        }
      }
      open = open.filter(({ done }) => !done);
      // No source has unread rows up to this key.
      const [through] = open.map(({ rows }) => must(rows.at(-1), 'the page has rows').key).sort(compareKeys);
      if (through === undefined) return;
      const taken: DecodedWrite[] = [];
      for (const each of open) {
        const before = taken.length;
        for (const row of each.rows) {
          if (compareKeys(row.key, through) > 0) break;
          taken.push(row);
        }
        if (taken.length > before) each.rows = each.rows.slice(taken.length - before);
      }
      // The sort is stable.
      taken.sort((a, b) => compareKeys(a.key, b.key));
      yield taken.filter(({ key }, at) => compareKeys(key, taken[at + 1]?.key ?? DELETED) !== 0);
    }
  } finally {
    for (const source of sources) await source.return();
  }
}

/** Returns the run that has the effect of several consecutive ones. */
export function mergedContent(
  access: CheckpointRunAccess,
  runs: readonly CheckpointRun[],
  level = 0,
): CheckpointRunContent {
  const { point, seconds, logBytes } = must(runs.at(-1), 'the list of runs is not empty');
  return {
    from: runs[0]?.from,
    point,
    seconds,
    logBytes,
    level,
    pages: () => mergePages(runs.map((run) => readCheckpointRun(access, run))),
  };
}

/**
 * Returns the content of a full run, which has all rows of a view of the index. The view must be durable, or the best
 * that a recovery has.
 */
export function fullContent(view: ReplicaView, clock: Clock, logBytes = 0): CheckpointRunContent {
  return {
    point: storedPoint(view.point),
    seconds: clock.now().seconds,
    logBytes,
    level: 0,
    pages: () => allRows(view),
  };
}

/**
 * Returns the net effect of the entries in etcd that follow a run. It reaches the present head, unless that exceeds the
 * size of an increment.
 * @throws OperatingError EBADMSG if the log is damaged, or has no such entry
 */
export async function incrementAfter(
  source: PartitionLogSource & CheckpointRunAccess,
  last: CheckpointRun,
): Promise<CheckpointRunContent> {
  const changes = new Map<string, DecodedWrite>();
  const { seconds } = source.clock.now();
  let point = logPoint(last.point);
  let bytes = 0;
  let end = Infinity;
  let limit = 1;
  let { logBytes } = last;
  const isFull = (): boolean => bytes >= INCREMENT_LOG_BYTES_MAX || changes.size >= INCREMENT_ROWS_MAX;
  const gap = (): OperatingError =>
    new OperatingError('EBADMSG', `the log in etcd does not continue after entry ${point.position}`);
  while (point.position < end && !isFull()) {
    const before = point.position;
    const { head, batches } = await readLog(source, before, limit);
    end = Math.min(end, head.point.position);
    limit = nextLimit(batches, limit);
    for (const batch of batches) {
      if (isFull()) break;
      for (const record of decodeBatch(batch, source.ciphers.log)) {
        if (record.position <= point.position) continue;
        if (!followsLogPoint(record, point)) throw gap();
        ({ point } = record);
        if (record.kind === 'data') {
          visitWrites(record.payload, (key, value) => changes.set(key.toString('latin1'), { key, value }));
        }
      }
      bytes += batch.value.length + BATCH_OVERHEAD_BYTES;
      await pause(source);
    }
    if (point.position === before) throw gap();
    logBytes = point.position === head.point.position ? head.logBytes : Math.min(head.logBytes, last.logBytes + bytes);
  }
  const rows = [...changes.values()].sort((a, b) => compareKeys(a.key, b.key));
  return { from: last.point, point: storedPoint(point), seconds, logBytes, level: 0, pages: () => [rows] };
}
