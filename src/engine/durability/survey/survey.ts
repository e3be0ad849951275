/**
 * Judges blobs by their rows: which shards must be rebuilt, which are on offline disks, and whether all blobs of the
 * pool are healthy. Heal, drain, rebalance and the pool's status use it.
 *
 * A blob is healthy if each shard has a place on an online member disk that has not failed, and no shard is recorded as
 * bad.
 *
 * Damaged rows are skipped, so that they block no other blob. They are counted, because their shards may be on any
 * disk.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { NO_DISK, type BlobId, type DiskNumber } from '../../../base/data/ids.js';
import { type Location, blobContentBytes } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { IndexStore, Row } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeEndangered,
  decodeLocationRow,
  encodeEndangered,
  borrowedRange,
  decodeLoan,
} from '../../../metadata/index/schema/blob-rows.js';
import { blobKey, endangeredKey, parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { isCompressed } from '../../../data/storage/codec/layout.js';
import { decodeLocation, disputedShards, samePlace, sharesDisk } from '../../../data/storage/format/location-codec.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import type { UnreadableData } from '../../namespace/read/unreadable-data.js';
import { SURVEY_ROWS } from '../limits.js';
import type { CodeTally } from './code-tally.js';

/** The part of the disk set that a survey needs. */
export type Disks = Pick<DiskSet, 'members'>;

/** The state of a pool's disks at one moment. */
export class DiskView {
  /** The data disks that have not failed, online or offline. */
  readonly #members = new Set<DiskNumber>();
  readonly #online = new Set<DiskNumber>();
  readonly #writable = new Set<DiskNumber>();

  constructor(disks: Disks) {
    for (const { member, disk, readOnly } of disks.members()) {
      if (member.role !== 'data' || member.state === 'failed') continue;
      this.#members.add(member.number);
      if (disk === undefined) continue;
      this.#online.add(member.number);
      if (member.state === 'active' && !readOnly) this.#writable.add(member.number);
    }
  }

  /**
   * Returns the shards to rebuild: those without a place, on a failed or removed disk, or on the same disk as another
   * shard.
   */
  missing(location: Location): number[] {
    return location.shards.flatMap(({ disk }, shard) =>
      this.#members.has(disk) && !sharesDisk(location, shard) ? [] : [shard],
    );
  }

  /** Returns the shards on offline disks, which may return. */
  offline({ shards }: Location): number[] {
    return shards.flatMap(({ disk }, shard) => (this.#members.has(disk) && !this.#online.has(disk) ? [shard] : []));
  }

  /** Counts the shards that are on online disks and not in `bad`. */
  good({ shards }: Location, bad: readonly number[]): number {
    return shards.filter(({ disk }, shard) => this.#online.has(disk) && !bad.includes(shard)).length;
  }

  /**
   * Whether any disk could take one of the `wanted` shards, or any of those in `group`, ignoring free space and zones.
   */
  placeable({ shards }: Location, wanted: readonly number[], group?: ReadonlySet<DiskNumber>): boolean {
    const used = new Set(shards.flatMap(({ disk }, shard) => (wanted.includes(shard) ? [] : [disk])));
    for (const disk of this.#writable) {
      if (!used.has(disk) && group?.has(disk) !== false) return true;
    }
    return false;
  }
}

/** A blob's location, and the shards that are recorded as missing or bad. */
export interface SurveyedBlob {
  readonly location: Location;
  readonly bad: readonly number[];
}

/** Scans yield to the event loop between pages, because after the loss of a disk every blob may be endangered. */
type Yielding = Pick<Clock, 'yield'>;

/** One page of a survey. */
export interface SurveyStep {
  readonly blobs: readonly SurveyedBlob[];
  /** The rows in this page that cannot be decoded. They are not in `blobs`. */
  readonly damagedRows: number;
  /** The blob after which the survey continues; undefined if no row of this page can be decoded. */
  readonly last: BlobId | undefined;
}

/**
 * Yields all blobs in ascending order, SURVEY_ROWS at a time, and lets other work run between pages.
 * @param after the blob after which to start
 */
export async function* surveyBlobs(
  index: IndexStore,
  clock: Yielding,
  after?: BlobId,
): AsyncGenerator<SurveyStep, void, undefined> {
  let range = tableRange(TABLES.blob, SURVEY_ROWS);
  if (after !== undefined) range = { ...range, start: keyAfter(blobKey(after)) };
  for await (const rows of pages(index, range, clock)) {
    const found = rows.flatMap(
      ({ key, value }) =>
        tryDecode(() => ({ blob: parseBlobKey(key), location: decodeLocation(decodeLocationRow(value)) })) ?? [],
    );
    const bad = await recordedAsBad(index, found[0]?.blob, found.at(-1)?.blob);
    const blobs = found.map(({ blob, location }): SurveyedBlob => ({ location, bad: bad.get(blob) ?? [] }));
    yield { blobs, damagedRows: rows.length - found.length, last: found.at(-1)?.blob };
  }
}

/** Returns the endangered shards of the blobs from `first` to `last`. */
async function recordedAsBad(
  index: IndexStore,
  first?: BlobId,
  last?: BlobId,
): Promise<Map<BlobId, readonly number[]>> {
  if (first === undefined || last === undefined) return new Map();
  const rows = await index.scan({
    start: endangeredKey(first),
    end: keyAfter(endangeredKey(last)),
    limit: SURVEY_ROWS,
  });
  return new Map(rows.flatMap((row) => tryDecode(() => [[parseBlobKey(row.key), decodeEndangered(row.value)]]) ?? []));
}

/** Counts the rows of the table of endangered blobs, including damaged rows. */
export async function countEndangered(index: IndexStore, clock: Yielding): Promise<number> {
  let count = 0;
  for await (const rows of endangeredPages(index, clock)) count += rows.length;
  return count;
}

/** A row of the table of endangered blobs: the blob, and the numbers of its missing or damaged shards. */
export interface EndangeredRow {
  readonly blob: BlobId;
  readonly bad: readonly number[];
}

/** Yields the table of endangered blobs, SURVEY_ROWS at a time. A damaged row appears as undefined. */
export async function* endangeredRows(
  index: IndexStore,
  clock: Yielding,
): AsyncGenerator<(EndangeredRow | undefined)[], void, undefined> {
  for await (const rows of endangeredPages(index, clock)) {
    yield rows.map(({ key, value }) => tryDecode(() => ({ blob: parseBlobKey(key), bad: decodeEndangered(value) })));
  }
}

function endangeredPages(index: IndexStore, clock: Yielding): AsyncGenerator<Row[], void, undefined> {
  return pages(index, tableRange(TABLES.endangered, SURVEY_ROWS), clock);
}

/**
 * Records shards as missing or bad, in one transaction, so that heal finds them. Blobs that no longer exist are
 * skipped.
 */
export async function recordEndangered(index: IndexStore, blobs: ReadonlyMap<BlobId, Iterable<number>>): Promise<void> {
  await index.transact(async (tx) => {
    for (const [blob, shards] of blobs) {
      if ((await tx.get(blobKey(blob))) === undefined) continue;
      const before = await tx.get(endangeredKey(blob));
      // A damaged row is replaced. The next count or read of the blob finds the other bad shards again.
      const recorded = before === undefined ? [] : (tryDecode(() => decodeEndangered(before)) ?? []);
      const all = [...new Set([...recorded, ...shards])].sort((a, b) => a - b);
      if (all.length > recorded.length) tx.put(endangeredKey(blob), encodeEndangered(all));
    }
  });
}

/** Returns the location that the blob's row has now, or undefined if the blob has no row. */
export async function rowLocation(index: IndexStore, blob: BlobId): Promise<Location | undefined> {
  const row = await index.get(blobKey(blob));
  return row === undefined ? undefined : decodeLocation(decodeLocationRow(row));
}

/** Whether the blob's row still has this shard in the same place as `location`. */
export async function stillNamed(index: IndexStore, { blob, shards }: Location, shard: number): Promise<boolean> {
  const current = (await rowLocation(index, blob))?.shards[shard];
  const before = shards[shard];
  return current !== undefined && before !== undefined && samePlace(current, before);
}

/** The result of a count of all blobs. */
export interface BlobCount {
  readonly blobs: number;
  /** Blobs with missing or bad shards. */
  readonly endangeredBlobs: number;
  /** Blobs that are healthy except for shards on offline disks. */
  readonly outBlobs: number;
  /** Blobs in which data that is in use cannot be read now. They are also counted above. */
  readonly unreadableBlobs: number;
  /** Blob rows and endangered rows that cannot be decoded. */
  readonly damagedRows: number;
}

/**
 * Counts all blobs, and records missing shards that were not yet recorded, such as those on failed or removed disks.
 * @param gone returns the shards of a blob whose segment file is missing
 * @param step called between pages; it may wait, or throw to end the count
 * @returns the count, and the number of blobs that were newly recorded
 */
export async function countBlobs(
  index: IndexStore,
  clock: Yielding,
  { disks, unreadable }: { readonly disks: Disks; readonly unreadable: Pick<UnreadableData, 'judgeBlob'> },
  gone: (location: Location) => Awaitable<readonly number[]>,
  step: (blobs: number) => Promise<void>,
): Promise<{ count: BlobCount; recordedBlobs: number }> {
  const count = { blobs: 0, endangeredBlobs: 0, outBlobs: 0, unreadableBlobs: 0, damagedRows: 0 };
  let recordedBlobs = 0;
  for await (const { blobs, damagedRows } of surveyBlobs(index, clock)) {
    count.blobs += damagedRows;
    count.damagedRows += damagedRows;
    const view = new DiskView(disks);
    const unrecorded = new Map<BlobId, number[]>();
    const doubtful: Location[] = [];
    for (const { location, bad } of blobs) {
      count.blobs++;
      const lost = gone(location);
      const missing = [
        ...view.missing(location),
        ...disputedShards(location),
        ...(lost instanceof Promise ? await lost : lost),
      ];
      if (missing.some((shard) => !bad.includes(shard))) unrecorded.set(location.blob, missing);
      if (missing.length > 0 || bad.length > 0) count.endangeredBlobs++;
      else if (view.offline(location).length > 0) count.outBlobs++;
      if (view.good(location, [...bad, ...missing]) < location.k) doubtful.push(location);
    }
    if (unrecorded.size > 0) await recordEndangered(index, unrecorded);
    for (const location of doubtful) {
      if ((await unreadable.judgeBlob({ location })) !== undefined) count.unreadableBlobs++;
    }
    recordedBlobs += unrecorded.size;
    await step(count.blobs);
  }
  for await (const rows of endangeredRows(index, clock)) {
    count.damagedRows += rows.filter((row) => row === undefined).length;
  }
  return { count, recordedBlobs };
}

/** The message that tells the operator about damaged rows that a job had to skip. */
export function damagedRowsText(count: number): string {
  return `the index has ${plural(count, 'damaged blob row')} (run "ostraka check --repair")`;
}

/** The shards on one disk. */
export interface DiskContent {
  shards: number;
  /** The total size of their records. */
  bytes: number;
  /** The part of that which belongs to other classes than the standard one, by their numbers. */
  classBytes?: Record<string, number> | undefined;
}

/**
 * How full a disk is, from 0 to 1, as rebalance measures it: the shards' share of the space that is available to
 * shards. Logs, replicas and other programs' files do not count.
 */
export function diskLevel(shardBytes: number, freeBytes: number): number {
  return shardBytes === 0 ? 0 : shardBytes / (shardBytes + freeBytes);
}

/** The sizes of all blobs together. */
export interface BlobTotals {
  contentBytes: number;
  /** Without parity, headers and padding. */
  storedBytes: number;
  compressedBlobs: number;
}

/** The result of `measureDisks`: the sizes of all blobs, and of the shards on each disk. */
export interface Measured {
  readonly totals: BlobTotals;
  readonly contents: ReadonlyMap<DiskNumber, DiskContent>;
  /** Blob rows that cannot be decoded. Their shards may be on any disk. */
  readonly damagedRows: number;
}

/**
 * Adds up the shards on each disk from the rows of all blobs.
 * @param step called between pages; it may throw to end the pass
 * @param codes gets every blob too
 */
export async function measureDisks(
  index: IndexStore,
  clock: Yielding,
  step: () => Promise<void> | void,
  codes?: CodeTally,
): Promise<Measured> {
  const contents = new Map<DiskNumber, DiskContent>();
  const totals: BlobTotals = { contentBytes: 0, storedBytes: 0, compressedBlobs: 0 };
  let damagedRows = 0;
  for await (const { blobs, damagedRows: damaged } of surveyBlobs(index, clock)) {
    damagedRows += damaged;
    for (const { location, bad } of blobs) {
      totals.contentBytes += blobContentBytes(location);
      totals.storedBytes += location.bytes;
      if (isCompressed(location)) totals.compressedBlobs++;
      const bytes = bytesPerRecord(location.bytes, location.k);
      const { storageClass = 0 } = location;
      if (codes !== undefined) codes.add(location, bad).bytes += location.bytes;
      for (const { disk } of location.shards) {
        if (disk === NO_DISK) continue;
        const content = contents.get(disk) ?? { shards: 0, bytes: 0 };
        content.shards++;
        content.bytes += bytes;
        if (storageClass !== 0) {
          content.classBytes ??= {};
          content.classBytes[storageClass] = (content.classBytes[storageClass] ?? 0) + bytes;
        }
        contents.set(disk, content);
      }
    }
    await step();
  }
  return { contents, totals, damagedRows };
}

/** Adds the blobs that other partitions store for this one, as they were last seen. */
export async function tallyBorrowed(
  index: IndexStore,
  clock: Yielding,
  step: () => void,
  codes: CodeTally,
): Promise<void> {
  for await (const rows of pages(index, borrowedRange('used', SURVEY_ROWS), clock)) {
    for (const { hint, storageClass } of rows.flatMap(({ value }) => tryDecode(() => decodeLoan(value)) ?? [])) {
      const location = tryDecode(() => decodeLocation(hint));
      if (location !== undefined) codes.add({ ...location, storageClass }, [], true);
    }
    step();
  }
}
