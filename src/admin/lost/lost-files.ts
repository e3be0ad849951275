/** Lists the files that have lost data, puts their data back, or gives it up. It is loaded on demand. */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { ignoreFailure, OperatingError, refuse } from '../../base/errors.js';
import { LostFile, lostBytesOf, type FileId } from '../../engine/durability/recover/lost-file.js';
import { extents } from '../../engine/durability/survey/rows.js';
import { classOf } from '../../metadata/index/schema/class-rows.js';
import { GIVEN_UP } from '../../metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../metadata/index/schema/snapshot-rows.js';
import { knownLostBlobs } from '../../engine/namespace/content/known-losses.js';
import type { Piece } from '../../engine/namespace/content/lost-extents.js';
import { pathInSnapshot } from '../../pool/jobs/blob-paths.js';
import { pathsByInode } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';
import { LOST_FILES_MAX } from '../limits.js';
import { putBack } from './put-back.js';
import type { LostList, PutBack, ListedLoss } from './reports.js';
import { SharedRepairs } from './shared-repairs.js';

export async function listLost(pool: Pool, givenUp: boolean, after?: FileId): Promise<LostList> {
  return list(pool, givenUp ? new Set([GIVEN_UP]) : await lostBlobs(pool), after);
}

export function putBackFile(pool: Pool, id: FileId, copy: string, unverified: boolean): Promise<PutBack> {
  return changing(pool, async (open) => {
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
  const repair = async (id: FileId): Promise<void> => {
    const file = await LostFile.open({ ...pool, clock: systemClock }, id);
    for await (const lost of file.lostExtents()) await repairs.share(lost);
  };
  for await (const id of filesWith(pool, repairs.blobs)) await repair(id).catch(ignoreFailure);
}

export function giveUpFiles(pool: Pool, ids: readonly FileId[]): Promise<{ readonly bytes: number }> {
  return changing(pool, async (open) => {
    const total = { extents: 0, bytes: 0 };
    for (const id of ids) await giveUp(pool, await open(id), total);
    return total.extents > 0 ? { bytes: total.bytes } : refuse('EALREADY', 'no lost data is left to give up');
  });
}

export async function changing<T>(
  pool: Pool,
  work: (open: (id: FileId) => Promise<LostFile>) => Promise<T>,
): Promise<T> {
  const { services } = pool;
  if (services === undefined) throw new OperatingError('EROFS', 'the pool is read-only', { hint: pool.readOnlyReason });
  try {
    return await work((id) => LostFile.open({ ...pool, clock: systemClock }, id));
  } finally {
    await pool.index.durable();
    // The newest index backup refers to the lost blobs, and they count against the pool's health until it is replaced.
    await services.renewal.releaseNow();
  }
}

export async function lostBlobs({ index, storage, namespace, services }: Pool): Promise<Set<BlobId>> {
  if (services !== undefined) await namespace.loans.losses.refresh();
  return knownLostBlobs({ index, storage }, systemClock);
}

/** Yields the files with extents in these blobs, in the order of their ids. */
export async function* filesWith(
  { index, namespace }: Pool,
  blobs: ReadonlySet<BlobId>,
): AsyncGenerator<Omit<ListedLoss, 'path'>, void, undefined> {
  if (blobs.size === 0) return;
  let last: { ino: number; snapshot: number | undefined; bytes: number } | undefined;
  for await (const { ino, generation, extent } of extents({ view: index, pause: () => systemClock.yield() })) {
    if (extent.kind !== 'blob' || !blobs.has(extent.blob)) continue;
    const snapshot = generation < SAVED_GENERATION ? undefined : generation - SAVED_GENERATION;
    // The collector drops a replaced content.
    if (snapshot === undefined && (await namespace.metadataStore.inode(ino))?.generation !== generation) continue;
    if (last?.ino === ino && last.snapshot === snapshot) {
      last.bytes += extent.bytes;
    } else {
      if (last !== undefined) yield last;
      last = { ino, snapshot, bytes: extent.bytes };
    }
  }
  if (last !== undefined) yield last;
}

export async function list(pool: Pool, blobs: ReadonlySet<BlobId>, after: FileId = { ino: 0 }): Promise<LostList> {
  const { index } = pool;
  const found: Omit<ListedLoss, 'path'>[] = [];
  for await (const file of filesWith(pool, blobs)) {
    const comesLater = file.ino === after.ino ? (file.snapshot ?? 0) > (after.snapshot ?? 0) : file.ino > after.ino;
    if (comesLater) found.push(file);
    if (found.length > LOST_FILES_MAX) break;
  }

  const shown = found.slice(0, LOST_FILES_MAX);
  const live = shown.flatMap(({ ino, snapshot }) => (snapshot === undefined ? ino : []));
  const paths = await pathsByInode(index, systemClock, live);
  const files: ListedLoss[] = [];
  for (const file of shown) {
    const { ino, snapshot } = file;
    const path =
      snapshot === undefined ? paths.get(ino) : await pathInSnapshot(index, systemClock, { ...file, snapshot });
    files.push({ ...file, path: path ?? null });
  }
  return { files, more: found.length > shown.length };
}

/** Keeps what can still be read. It adds the extents that it replaces, and the bytes that it gives up, to `total`. */
async function giveUp({ namespace }: Pool, file: LostFile, total: { extents: number; bytes: number }): Promise<void> {
  for await (const { row, location, pieces } of file.lostExtents()) {
    if (location === undefined) continue;
    await namespace.lostExtents.replace(row, joined(pieces), classOf(file.inode));
    total.extents++;
    total.bytes += lostBytesOf(pieces);
  }
}

/** Joins neighbours that are both lost or both readable. */
function joined(pieces: readonly Piece[]): Piece[] {
  const runs: Piece[][] = [];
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
