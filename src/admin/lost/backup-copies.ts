/**
 * Fetches lost ranges from a backup. A point holds the original of a range if the pool's snapshot of that point has the
 * same extent, or if its file has the same size, modification time and change time. No program can set the last of
 * these.
 */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import type { LostExtent, LostFile } from '../../engine/durability/recover/lost-file.js';
import type { InodeRow } from '../../metadata/index/schema/inode-row.js';
import { sameTime } from '../../engine/namespace/api/file-times.js';
import { FILE_RANGE_BYTES_MAX, type MissingFile } from '../../engine/namespace/api/missing-files.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { OffsetSpan } from '../../engine/namespace/content/saved-ranges.js';
import { readContentPieces } from '../../engine/history/mirrors/content-pieces.js';
import { describeMissingRange } from '../../engine/history/mirrors/missing-ranges.js';
import { SavedTree } from '../../engine/history/mirrors/saved-tree.js';
import { findPathRow } from '../../engine/history/mirrors/tree-states.js';
import type { PointReport } from '../../copies/backup/common/results.js';
import { type CopiedTree, type BackupContext, stored } from '../../copies/backup/common/backup-context.js';
import type { BackupDestination } from '../../copies/backup/destinations/destination.js';
import type { Pool } from '../../pool/pool.js';
import { matchesDigests } from './put-back.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * Of the points since a file last changed, this many of the oldest and of the newest are asked, and as many from
 * before.
 */
const POINTS_AT_EACH_END = 4;

/** A place where the backup may have a file. With `tree`, the pool still has the point's state. */
export interface BackupCopyCandidate {
  readonly point: PointReport;
  readonly name: MissingFile;
  readonly tree?: SavedTree;
}

export class BackupCopies {
  /** A copy was passed over, because only its size and modification time agree. */
  hasUnverified = false;

  private constructor(
    private readonly pool: Pool,
    private readonly destination: BackupDestination,
    private readonly top: number,
    private readonly points: readonly (PointReport & { readonly snapshot: Snapshot | undefined })[],
    private readonly unverified: boolean,
  ) {}

  static async open(
    pool: Pool,
    backupContext: BackupContext,
    destination: BackupDestination,
    backup: CopiedTree,
    unverified: boolean,
  ): Promise<BackupCopies> {
    const { path } = backup;
    const kept = await backupContext.statesOf(backup);
    const states = new Map(kept.map(({ state, snapshot }) => [state.id as string, snapshot]));
    const listed = await destination.points();
    const points = listed.map((point) => ({ ...point, snapshot: states.get(point.state) }));
    const top = await findPathRow(pool.namespace.metadataStore, stored(path));
    return new BackupCopies(pool, destination, top?.ino ?? 0, points, unverified);
  }

  async #nameIn(
    snapshot: Pick<Snapshot, 'id' | 'full'>,
    ino: number,
  ): Promise<{ name: MissingFile; tree: SavedTree } | undefined> {
    const tree = await SavedTree.open(this.pool.index, systemClock, snapshot, this.top);
    const row = await tree.member(ino);
    let place = row && (await tree.placeOf(row));
    if (row !== undefined && place === undefined) {
      await tree.walk((link) => {
        if (link.ino === ino) place = link.place;
      });
    }
    if (place === undefined) return undefined;
    const name = await describeMissingRange(tree, place, { start: 0, end: row?.size ?? 0 });
    return { name, tree };
  }

  async candidatesFor({ inode, state }: LostFile): Promise<BackupCopyCandidate[]> {
    const candidates: BackupCopyCandidate[] = [];
    for (const point of this.points.filter(({ snapshot }) => snapshot !== undefined).slice(-POINTS_AT_EACH_END)) {
      const found = point.snapshot && (await this.#nameIn(point.snapshot, inode.ino));
      if (found !== undefined) candidates.unshift({ point, ...found });
    }

    const snapshot = this.pool.namespace.snapshots.all().find(({ id }) => id === state.id);
    const own = await this.#nameIn(snapshot ?? state, inode.ino);
    if (own === undefined) return candidates;
    const earlier = this.points.filter(({ at }) => at < inode.ctime.seconds);
    const later = this.points.filter(({ at }) => at >= inode.ctime.seconds);
    const ends = [
      ...later.slice(0, POINTS_AT_EACH_END),
      ...later.slice(-POINTS_AT_EACH_END),
      ...earlier.slice(-POINTS_AT_EACH_END),
    ];
    for (const point of new Set(ends)) candidates.push({ point, name: own.name });
    return candidates;
  }

  async #isUnchanged({ state, inode: row }: LostFile, tree: SavedTree, { start, end }: OffsetSpan): Promise<boolean> {
    const { metadataStore } = this.pool.namespace;
    const base = { state: tree.state, row: await tree.row(row.ino) };
    for (let at = start; at < end;) {
      const { pieces } = await metadataStore.exclusively(() =>
        readContentPieces(metadataStore.index, { state, row }, base, at),
      );
      const [first] = pieces;
      if (first?.kind !== 'keep' || first.offset !== at) return false;
      at += first.bytes;
    }
    return true;
  }

  /** Returns the bytes of a range and the file's attributes, unless the point lacks some of them. */
  async #read(
    { point, name }: BackupCopyCandidate,
    { start, end }: OffsetSpan,
  ): Promise<(Pick<InodeRow, 'size' | 'mtime' | 'ctime'> & { data: Buffer }) | undefined> {
    const pieces: Buffer[] = [];
    for (let at = start; ; at += FILE_RANGE_BYTES_MAX) {
      const found = await this.destination.readFile(point, {
        ...name,
        range: { start: at, end: Math.min(end, at + FILE_RANGE_BYTES_MAX) },
      });
      if (found === undefined) return undefined;
      pieces.push(found.data);
      if (at + FILE_RANGE_BYTES_MAX >= end) return { ...found, data: Buffer.concat(pieces) };
    }
  }

  /**
   * Returns all bytes of an extent. Those that can be read come from the pool, and the backup must not contradict them.
   */
  async fetch(file: LostFile, lost: LostExtent, candidate: BackupCopyCandidate): Promise<Buffer | undefined> {
    const { inode } = file;
    const { offset, bytes } = lost.extent;
    const parts: Buffer[] = [];
    const span = { start: offset, end: offset + bytes };
    const isSame = candidate.tree !== undefined && (await this.#isUnchanged(file, candidate.tree, span));
    const whole = await this.#read(candidate, span);
    let start = offset;
    let isProved = true;
    for (const { bytes: length, data } of lost.pieces) {
      const range = { start, end: start + length };
      start = range.end;
      let copy = whole && { ...whole, data: whole.data.subarray(range.start - offset, range.end - offset) };
      if (data === undefined) copy ??= await this.#read(candidate, range);
      const part = data ?? copy?.data;
      if (part?.length !== length || (copy !== undefined && !copy.data.equals(part))) return undefined;
      if (!isSame && copy !== undefined && (copy.size !== inode.size || !sameTime(copy.mtime, inode.mtime))) {
        return undefined;
      }
      isProved &&= isSame || copy === undefined || sameTime(copy.ctime, inode.ctime);
      parts.push(part);
    }

    const all = Buffer.concat(parts);
    const read = async (at: number, count: number): Promise<Buffer> => all.subarray(at - offset, at - offset + count);
    const hasDigests = await matchesDigests(this.pool.diskSet.membership.poolId, lost, { read }).catch(ignoreAsUnknown);
    if (hasDigests === undefined) return undefined;
    if (isProved || hasDigests || this.unverified) return all;
    this.hasUnverified = true;
    return undefined;
  }
}
