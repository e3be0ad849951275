/**
 * Chooses the history from what the voters and the journal hold. It takes the most advanced log, by the epoch of its
 * last entry and then by position, and extends it with the journal. After the last barrier, it discards everything from
 * the first entry whose data is missing, so the result is always a prefix (I4). Both writable and read-only recovery
 * use it. It writes nothing to the disks.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { EntryTable } from '../format/entry-table.js';
import { LogHistory } from './history.js';
import { compareAdvance } from '../api/log-point.js';
import type { QuorumOptions } from '../api/quorum-log.js';
import { decodeLogRecord, followsLogPoint, type LogRecord } from '../format/record.js';
import type { LogPoint } from '../api/state-machine.js';
import type { VoterImage } from '../files/voter-reader.js';
import { LOG_BATCH_BYTES_MAX } from '../limits.js';

/** A voter that could be read. */
export interface ReadVoter {
  readonly disk: Disk;
  readonly image: VoterImage;
}

export interface RecoveredHistory {
  /**
   * The recovered history of the log. Its sources are the voters' logs, as far as they agree with it. Its window holds
   * the entries from the journal.
   */
  readonly history: LogHistory;
  /** The file data of all entries up to this position is known to be synced. */
  readonly covered: number;
  readonly cutEntries: number;
  readonly journalEntries: number;
}

/** The number of entries whose data is verified concurrently. */
const VERIFY_AT_ONCE = 16;

/**
 * Chooses the history that the voters' logs and the journal hold.
 * @param voters the voters whose logs count. Their tables are cut to the part that agrees with the history.
 * @param replicas the points of the durable replicas. A barrier has covered everything that they hold.
 */
export async function recoverHistory(
  options: QuorumOptions,
  voters: readonly ReadVoter[],
  replicas: readonly LogPoint[],
): Promise<RecoveredHistory> {
  const best = mostAdvanced(voters.map((voter) => voter.image.table));
  const logEnd = best.last;
  const all = connect(logEnd, voters);
  const carried = fromJournal(options, logEnd);
  for (const record of carried) all.push(record);
  const applied = replicas.filter((point) => all.holds(point)).map((point) => point.position);
  const covered = Math.max(
    best.covered(logEnd.position),
    best.base.position,
    ...applied,
    ...carried.map((record) => record.covers),
  );
  // Verify again what an earlier recovery kept and no barrier covers yet. It may have crashed before it recorded
  // missing shards.
  const surveyed = Math.max(
    best.covered(logEnd.position, true),
    best.base.position,
    ...carried.map((record) => record.covers),
  );
  const end = await verifiedEnd(options, all, Math.min(surveyed, covered), covered);
  if (end === all.head.position) return { history: all, covered, cutEntries: 0, journalEntries: carried.length };
  const cutEntries = await cutBehind(options, all, end);
  const endPoint = all.pointAt(Math.min(end, logEnd.position));
  const history = connect(must(endPoint, 'the end was read'), voters);
  const kept = carried.filter((record) => record.position <= end);
  for (const record of kept) history.push(record);
  return { history, covered, cutEntries, journalEntries: kept.length };
}

function mostAdvanced(tables: readonly EntryTable[]): EntryTable {
  const byAdvance = [...tables].sort((a, b) => compareAdvance(b.last, a.last));
  return must(byAdvance[0], 'there is a voter');
}

/** Builds the history up to `end` from all logs that overlap it, directly or through another log. */
function connect(end: LogPoint, voters: readonly ReadVoter[]): LogHistory {
  const history = new LogHistory(end);
  let left = [...voters];
  let found = true;
  while (found) {
    found = false;
    for (const voter of left) {
      const { table } = voter.image;
      const common = history.commonWith(table);
      if (common === undefined) continue;
      table.cut(common);
      history.setSource(voter.image.voter, { disk: voter.disk, table });
      left = left.filter((other) => other !== voter);
      found = true;
    }
  }
  return history;
}

/** The journal's records that continue the log at `end`. */
function fromJournal(options: QuorumOptions, end: LogPoint): LogRecord[] {
  const carried: LogRecord[] = [];
  let before = end;
  for (const bytes of options.journal.recover()) {
    const record = decodeLogRecord(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength), options.cipher);
    if (record === undefined) break;
    if (record.position <= end.position) continue;
    if (!followsLogPoint(record, before)) break;
    carried.push(record);
    before = record.point;
  }
  return carried;
}

/**
 * Verifies the entries after `surveyed`, and returns the last position to keep. Entries up to `covered` are always
 * kept.
 */
async function verifiedEnd(
  options: QuorumOptions,
  history: LogHistory,
  surveyed: number,
  covered: number,
): Promise<number> {
  const end = history.head.position;
  for (let position = surveyed; position < end;) {
    const records = await history.read(position + 1, end, LOG_BATCH_BYTES_MAX);
    for (let at = 0; at < records.length; at += VERIFY_AT_ONCE) {
      const some = records.slice(at, at + VERIFY_AT_ONCE);
      const good = await Promise.all(some.map(async (record) => record.kind !== 'data' || options.verifyEntry(record)));
      const bad = good.findIndex((there, index) => !there && must(some[index], 'in range').position > covered);
      if (bad >= 0) return must(some[bad], 'in range').position - 1;
    }
    position += records.length;
  }
  return end;
}

/** Reports each data entry after `end` to `onCut`, and returns their number. */
async function cutBehind({ onCut }: QuorumOptions, history: LogHistory, end: number): Promise<number> {
  let count = 0;
  for (let position = end; position < history.head.position;) {
    const records = await history.read(position + 1, history.head.position, LOG_BATCH_BYTES_MAX);
    const changes = records.filter((record) => record.kind === 'data');
    for (const record of changes) onCut?.(record);
    count += changes.length;
    position += records.length;
  }
  return count;
}
