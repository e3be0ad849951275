/** Lists the files that have lost data, puts their data back, or gives it up. It is loaded on demand. */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { LostFile, countLostBytes, type LostFileId } from '../../engine/durability/recover/lost-file.js';
import { extents } from '../../engine/durability/survey/rows.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import { GIVEN_UP } from '../../metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../metadata/index/schema/snapshot-rows.js';
import { rescueReadable } from '../../engine/durability/repair/rescue.js';
import type { BlobRange, UnreadableCause } from '../../engine/namespace/read/unreadable-data.js';
import type { SalvagedPiece } from '../../engine/namespace/content/lost-extents.js';
import { pathInSnapshot } from '../../pool/jobs/blob-paths.js';
import { pathsByInode } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';
import { LOST_FILES_MAX } from '../limits.js';
import { putBack } from './put-back.js';
import type { LostList, PutBack, ListedLoss } from './reports.js';
import { SharedRepairs } from './shared-repairs.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

export async function listLost(
  pool: Pool,
  givenUp: boolean,
  after?: LostFileId,
  clock = systemClock,
): Promise<LostList> {
  const filter = givenUp ? extentsIn(new Set([GIVEN_UP])) : await unreadableExtents(pool);
  return list(pool, filter, after, clock);
}

export function putBackFile(pool: Pool, id: LostFileId, copy: string, unverified: boolean): Promise<PutBack> {
  return changeLostFiles(pool, async (open) => {
    const repairs = new SharedRepairs(pool);
    const result = await putBack(pool, await open(id), copy, unverified, repairs);
    // Bytes that only the operator vouches for go into no other file than the one that was named.
    if (result.verified_by.length > 0) await repairSharers(pool, repairs);
    return result;
  });
}

/**
 * Repairs the files that share ranges which were put back. One that changes meanwhile stays in the list of lost files.
 */
export async function repairSharers(pool: Pool, repairs: SharedRepairs): Promise<void> {
  const repair = async (id: LostFileId): Promise<void> => {
    const file = await LostFile.open({ ...pool, clock: systemClock }, id);
    for await (const lost of file.lostExtents()) await repairs.share(lost);
  };
  for await (const id of findFilesByExtent(pool, extentsIn(repairs.blobs))) await repair(id).catch(ignoreUntilRetry);
}

/** Gives up the lost data of these files for good, and returns its size. */
export function giveUpFiles(pool: Pool, ids: readonly LostFileId[]): Promise<{ readonly bytes: number }> {
  return changeLostFiles(pool, async (open) => {
    await awaitSearch(pool);
    const total = { extents: 0, bytes: 0 };
    for (const id of ids) await giveUp(pool, await open(id), total);
    return total.extents > 0 ? { bytes: total.bytes } : refuse('EALREADY', 'no lost data is left to give up');
  });
}

/** The search may find old copies of the shards that are missing. @throws OperatingError EBUSY */
async function awaitSearch({ services }: Pool): Promise<void> {
  if ((await services?.awaitSearch()) !== false) return;
  throw new OperatingError('EBUSY', 'the disks are still being searched for old copies of the data', {
    hint: 'Keep the pool mounted, and try again later. The search follows an unclean stop and the return of a disk.',
  });
}

/** Runs `work`, which repairs lost files or gives their data up, and then makes its changes durable. */
export async function changeLostFiles<T>(
  pool: Pool,
  work: (open: (id: LostFileId) => Promise<LostFile>) => Promise<T>,
): Promise<T> {
  const { services } = pool;
  if (services === undefined) throw new OperatingError('EROFS', 'the pool is read-only', { hint: pool.readOnlyReason });
  try {
    return await work((id) => LostFile.open({ ...pool, clock: systemClock }, id));
  } finally {
    await rescueReadable({ ...pool, clock: systemClock, log: () => undefined });
    await pool.index.durable();
    // The newest index backup refers to the lost blobs, and they count against the pool's health until it is replaced.
    await services.renewal.releaseNow();
  }
}

/** Chooses extents, and says which disks their data waits for. */
export type ExtentFilter = (extent: BlobRange) => Promise<Pick<UnreadableCause, 'waitsFor'> | undefined>;

function extentsIn(blobs: ReadonlySet<BlobId>): ExtentFilter | undefined {
  return blobs.size === 0 ? undefined : async ({ blob }) => (blobs.has(blob) ? { waitsFor: [] } : undefined);
}

/** Brings the pool's knowledge of damage up to date. Returns undefined if no extent can be unreadable. */
export async function unreadableExtents(
  { storage, namespace, services }: Pool,
  { withGivenUp = false } = {},
): Promise<ExtentFilter | undefined> {
  if (services !== undefined && namespace.metadataStore.index.writable) {
    await services.recordDamage();
    await namespace.loans.losses.refresh();
  }
  storage.doubtReadability();
  if (!withGivenUp && !(await namespace.unreadable.mayExist())) return undefined;
  return async (extent) => {
    if (extent.blob === GIVEN_UP) return withGivenUp ? { waitsFor: [] } : undefined;
    return namespace.unreadable.judge(extent);
  };
}

/** Yields the files that have such extents, in the order of their ids. */
export async function* findFilesByExtent(
  { index, namespace }: Pool,
  filter: ExtentFilter | undefined,
  firstIno = 0,
  clock = systemClock,
): AsyncGenerator<Omit<ListedLoss, 'path'>, void, undefined> {
  if (filter === undefined) return;
  let last: { ino: number; snapshot: number | undefined; bytes: number; waits_for: number[] } | undefined;
  for await (const { ino, generation, extent } of extents({ view: index, pause: () => clock.yield() }, firstIno)) {
    const found = extent.kind === 'blob' ? await filter(extent) : undefined;
    if (found === undefined) continue;
    const snapshot = generation < SAVED_GENERATION ? undefined : generation - SAVED_GENERATION;
    // The collector drops a replaced content.
    if (snapshot === undefined && (await namespace.metadataStore.inode(ino))?.generation !== generation) continue;
    if (last?.ino !== ino || last.snapshot !== snapshot) {
      if (last !== undefined) yield last;
      last = { ino, snapshot, bytes: 0, waits_for: [...found.waitsFor] };
    }
    last.bytes += extent.bytes;
    // No disk makes a file whole that has lost any of its data.
    const isLost = found.waitsFor.length === 0 || last.waits_for.length === 0;
    last.waits_for = isLost ? [] : [...new Set([...last.waits_for, ...found.waitsFor])].sort((a, b) => a - b);
  }
  if (last !== undefined) yield last;
}

/** Returns one page of the files that have extents which `filter` chooses. */
export async function list(
  pool: Pool,
  filter: ExtentFilter | undefined,
  after: LostFileId = { ino: 0 },
  clock = systemClock,
): Promise<LostList> {
  const { index } = pool;
  const found: Omit<ListedLoss, 'path'>[] = [];
  for await (const file of findFilesByExtent(pool, filter, after.ino, clock)) {
    const comesLater = file.ino === after.ino ? (file.snapshot ?? 0) > (after.snapshot ?? 0) : file.ino > after.ino;
    if (comesLater) found.push(file);
    if (found.length > LOST_FILES_MAX) break;
  }
  const shown = found.slice(0, LOST_FILES_MAX);
  const live = shown.flatMap(({ ino, snapshot }) => (snapshot === undefined ? ino : []));
  const paths = await pathsByInode(index, clock, live);
  const files: ListedLoss[] = [];
  for (const file of shown) {
    const { ino, snapshot } = file;
    const path = snapshot === undefined ? paths.get(ino) : await pathInSnapshot(index, clock, { ...file, snapshot });
    files.push({ ...file, path: path ?? null });
  }
  return { files, more: found.length > shown.length };
}

/** Keeps what can still be read. It adds the extents that it replaces, and the bytes that it gives up, to `total`. */
async function giveUp({ namespace }: Pool, file: LostFile, total: { extents: number; bytes: number }): Promise<void> {
  for await (const { row, location, pieces } of file.lostExtents()) {
    if (location === undefined) continue;
    await namespace.lostExtents.replace(row, joined(pieces), inodeStorageClass(file.inode));
    total.extents++;
    total.bytes += countLostBytes(pieces);
  }
}

/** Joins neighbours that are both lost or both readable. */
function joined(pieces: readonly SalvagedPiece[]): SalvagedPiece[] {
  const runs: SalvagedPiece[][] = [];
  for (const piece of pieces) {
    const run = runs.at(-1);
    if (run !== undefined && (run[0]?.data === undefined) === (piece.data === undefined)) run.push(piece);
    else runs.push([piece]);
  }
  return runs.map((run) => ({
    bytes: run.reduce((sum, { bytes }) => sum + bytes, 0),
    data: run[0]?.data && Buffer.concat(run.map(({ data }) => data).filter((data) => data !== undefined)),
  }));
}
