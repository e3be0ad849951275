/**
 * Looks at blobs through their rows: which shards of one must be made anew, which ones wait for a disk that is out, and, over all blobs of the pool, whether
 * every one is whole. Heal, drain, rebalance and the status of the pool ask it.
 *
 *   whole: every shard has a place, on a disk that is a member, has not failed and is in, and nobody has found it bad.
 *
 * Rows that cannot be read are passed over, so that they hold up no other blob, and counted: their shards may be on any disk.
 */
import type { Awaitable } from '../../base/async/awaitable.js';
import type { Clock } from '../../base/async/clock.js';
import type { BlobId, DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { DiskSet } from '../../disk/disk-set.js';
import type { IndexStore, Row } from '../../index/api/index-store.js';
import { keyAfter } from '../../index/kv/keys.js';
import { pages } from '../../index/kv/pages.js';
import { decodeEndangered, decodeLocationRow, encodeEndangered } from '../../index/schema/blob-rows.js';
import { blobKey, endangeredKey, parseBlobKey, tableRange, TABLES } from '../../index/schema/tables.js';
import { decodeLocation, disputedShards, samePlace, sharesDisk } from '../../storage/format/location-codec.js';
import { recordBytesOf } from '../../storage/format/record.js';
import { SURVEY_ROWS } from '../limits.js';
import { attempt } from './rows.js';

/** What there is to know about disks here. */
export type Disks = Pick<DiskSet, 'members'>;

/** The disks of a pool at one moment. */
export class DiskView {
  /** Members that have not failed, in or not. */
  readonly #staying = new Set<DiskNumber>();
  readonly #in = new Set<DiskNumber>();
  readonly #taking = new Set<DiskNumber>();

  constructor(disks: Disks) {
    for (const { member, disk, readOnly } of disks.members()) {
      if (member.role !== 'data' || member.state === 'failed') continue;
      this.#staying.add(member.number);
      if (disk === undefined) continue;
      this.#in.add(member.number);
      if (member.state === 'active' && !readOnly) this.#taking.add(member.number);
    }
  }

  /** Shards to be made anew: without a place, on a disk that failed or was removed, or on the disk of another one, with which they would be lost. */
  missing(location: Location): number[] {
    return location.shards.flatMap(({ disk }, shard) => (this.#staying.has(disk) && !sharesDisk(location, shard) ? [] : [shard]));
  }

  /** Shards on disks that are out and may come back. */
  out({ shards }: Location): number[] {
    return shards.flatMap(({ disk }, shard) => (this.#staying.has(disk) && !this.#in.has(disk) ? [shard] : []));
  }

  /** How many shards can be read, without those known to be bad. */
  good({ shards }: Location, bad: readonly number[]): number {
    return shards.filter(({ disk }, shard) => this.#in.has(disk) && !bad.includes(shard)).length;
  }

  /** Is there a disk that could take one of these shards? Room and zones are another question. */
  placeable({ shards }: Location, wanted: readonly number[]): boolean {
    const used = new Set(shards.flatMap(({ disk }, shard) => (wanted.includes(shard) ? [] : [disk])));
    for (const disk of this.#taking) if (!used.has(disk)) return true;
    return false;
  }
}

/** A blob as its row says. `bad`: shards that were recorded as endangered. */
export interface SurveyedBlob {
  readonly location: Location;
  readonly bad: readonly number[];
}

/** Lets others have their turn: after the loss of a disk every blob may be endangered. */
type Yielding = Pick<Clock, 'yield'>;

/** A few blobs, and the key to go on behind them. */
export interface SurveyStep {
  readonly blobs: readonly SurveyedBlob[];
  /** Rows of other blobs, which cannot be read. */
  readonly damagedRows: number;
  /** Undefined: not one of these rows can be read. */
  readonly last: BlobId | undefined;
}

/** All blobs in the order of their numbers, SURVEY_ROWS at a time; others have their turn in between. @param after goes on behind this blob */
export async function* surveyBlobs(index: IndexStore, clock: Yielding, after?: BlobId): AsyncGenerator<SurveyStep, void, undefined> {
  let range = tableRange(TABLES.blob, SURVEY_ROWS);
  if (after !== undefined) range = { ...range, start: keyAfter(blobKey(after)) };
  for await (const rows of pages(index, range, clock)) {
    const found = rows.flatMap(
      ({ key, value }) => attempt(() => ({ blob: parseBlobKey(key), location: decodeLocation(decodeLocationRow(value)) })) ?? [],
    );
    const bad = await recordedAsBad(index, found[0]?.blob, found.at(-1)?.blob);
    const blobs = found.map(({ blob, location }): SurveyedBlob => ({ location, bad: bad.get(blob) ?? [] }));
    yield { blobs, damagedRows: rows.length - found.length, last: found.at(-1)?.blob };
  }
}

/** Of blobs from `first` to `last`. */
async function recordedAsBad(index: IndexStore, first?: BlobId, last?: BlobId): Promise<Map<BlobId, readonly number[]>> {
  if (first === undefined || last === undefined) return new Map();
  const rows = await index.scan({ start: endangeredKey(first), end: keyAfter(endangeredKey(last)), limit: SURVEY_ROWS });
  return new Map(rows.flatMap((row) => attempt(() => [[parseBlobKey(row.key), decodeEndangered(row.value)]]) ?? []));
}

/** Endangered blobs as the index knows them; also those of which the row cannot be read. */
export async function countEndangered(index: IndexStore, clock: Yielding): Promise<number> {
  let count = 0;
  for await (const rows of endangeredPages(index, clock)) count += rows.length;
  return count;
}

export interface EndangeredRow {
  readonly blob: BlobId;
  readonly bad: readonly number[];
}

/** The table of endangered blobs, SURVEY_ROWS at a time; undefined: a row that cannot be read. */
export async function* endangeredRows(index: IndexStore, clock: Yielding): AsyncGenerator<(EndangeredRow | undefined)[], void, undefined> {
  for await (const rows of endangeredPages(index, clock))
    yield rows.map(({ key, value }) => attempt(() => ({ blob: parseBlobKey(key), bad: decodeEndangered(value) })));
}

function endangeredPages(index: IndexStore, clock: Yielding): AsyncGenerator<Row[], void, undefined> {
  return pages(index, tableRange(TABLES.endangered, SURVEY_ROWS), clock);
}

/**
 * Records that shards of blobs are missing or bad, so that heal finds them; in one transaction, of rows of blobs alone. Blobs that no row points to any more are
 * passed over.
 */
export async function recordEndangered(index: IndexStore, blobs: ReadonlyMap<BlobId, Iterable<number>>): Promise<void> {
  await index.transact(async (tx) => {
    for (const [blob, shards] of blobs) {
      if ((await tx.get(blobKey(blob))) === undefined) continue;
      const before = await tx.get(endangeredKey(blob));
      // A row that cannot be read says nothing; who counts or reads the blob finds out again.
      const recorded = before === undefined ? [] : (attempt(() => decodeEndangered(before)) ?? []);
      const all = [...new Set([...recorded, ...shards])].sort((a, b) => a - b);
      if (all.length > recorded.length) tx.put(endangeredKey(blob), encodeEndangered(all));
    }
  });
}

/** The location in the blob's row, as it stands now; undefined: nothing refers to it. */
export async function rowLocation(index: IndexStore, blob: BlobId): Promise<Location | undefined> {
  const row = await index.get(blobKey(blob));
  return row === undefined ? undefined : decodeLocation(decodeLocationRow(row));
}

/** Does the blob's row still say that this shard is in the place that it has in `location`? */
export async function stillNamed(index: IndexStore, { blob, shards }: Location, shard: number): Promise<boolean> {
  const now = (await rowLocation(index, blob))?.shards[shard];
  const before = shards[shard];
  return now !== undefined && before !== undefined && samePlace(now, before);
}

/** What a count of all blobs found. */
export interface BlobCount {
  readonly blobs: number;
  /** Blobs that lack shards for good, or have bad ones. */
  readonly endangeredBlobs: number;
  /** Blobs that are whole but for shards on disks that are out. */
  readonly outBlobs: number;
  /** Of all these, blobs that cannot be read now: fewer than k good shards. */
  readonly unreadableBlobs: number;
  /** Rows that cannot be read: where a blob is, or what it lacks. */
  readonly damagedRows: number;
}

/**
 * Counts all blobs, and records those as endangered that nobody had recorded yet: on disks that were declared failed, or removed.
 * @param gone which shards of a blob have lost their file
 * @param step called between steps; may wait, may throw to end the count
 * @returns the count, and how many were recorded
 */
export async function countBlobs(
  index: IndexStore,
  clock: Yielding,
  disks: Disks,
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
    for (const { location, bad } of blobs) {
      count.blobs++;
      const lost = gone(location);
      const missing = [...view.missing(location), ...disputedShards(location), ...(lost instanceof Promise ? await lost : lost)];
      if (missing.some((shard) => !bad.includes(shard))) unrecorded.set(location.blob, missing);
      if (missing.length > 0 || bad.length > 0) count.endangeredBlobs++;
      else if (view.out(location).length > 0) count.outBlobs++;
      if (view.good(location, [...bad, ...missing]) < location.k) count.unreadableBlobs++;
    }
    if (unrecorded.size > 0) await recordEndangered(index, unrecorded);
    recordedBlobs += unrecorded.size;
    await step(count.blobs);
  }
  for await (const rows of endangeredRows(index, clock)) count.damagedRows += rows.filter((row) => row === undefined).length;
  return { count, recordedBlobs };
}

/** For the operator: what a job had to leave aside. */
export function damagedRowsText(count: number): string {
  return `${count === 1 ? 'a row' : `${count} rows`} about blobs cannot be read ("ostraka check --repair" mends them)`;
}

/** What of the blobs lies on one disk. */
export interface DiskContent {
  shards: number;
  /** Of their records. */
  bytes: number;
}

/** How full a disk is with shards, as rebalance makes it even: their part of what a disk has for them, 0 … 1. Logs, replicas and other programs' files do not count. */
export function diskLevel(shardBytes: number, freeBytes: number): number {
  return shardBytes === 0 ? 0 : shardBytes / (shardBytes + freeBytes);
}

export interface Measured {
  readonly contents: ReadonlyMap<DiskNumber, DiskContent>;
  /** Rows of blobs that cannot be read: these may be on any disk. */
  readonly damagedRows: number;
}

/** What all rows say of each disk that they name. @param step called between steps; may throw to end it */
export async function measureDisks(index: IndexStore, clock: Yielding, step: () => Promise<void> | void): Promise<Measured> {
  const contents = new Map<DiskNumber, DiskContent>();
  let damagedRows = 0;
  for await (const { blobs, damagedRows: damaged } of surveyBlobs(index, clock)) {
    damagedRows += damaged;
    for (const { location } of blobs) {
      const bytes = recordBytesOf(location.bytes, location.k);
      for (const { disk } of location.shards) {
        if (disk === 0) continue;
        const content = contents.get(disk) ?? { shards: 0, bytes: 0 };
        content.shards++;
        content.bytes += bytes;
        contents.set(disk, content);
      }
    }
    await step();
  }
  return { contents, damagedRows };
}
