/**
 * Adds and removes the links in a mirror, inside one transaction. Unlike the operations of the mount it changes no
 * time. Every inode keeps a link in each committed state: between two links it waits in the holding directory.
 */
import type { Time } from '../../../base/async/clock.js';
import { isErrno, OperatingError, refuse } from '../../../base/errors.js';
import {
  changedInode,
  draftInode,
  INODE_HAD_NAMES,
  INODE_HIDDEN,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { fileType, isDirectory, isRegular, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { NamePlace, VersionPlace } from '../../namespace/api/tree-changes.js';
import { allocateInode } from '../../namespace/inodes/inode-writer.js';
import { DIRECTORY_DEPTH_MAX, LINKS_MAX } from '../../namespace/limits.js';
import { deleteVersion, olderVersion, putVersion } from '../../objects/history.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { bucketAround, bucketWithin } from '../../namespace/tree/bucket-directories.js';
import { moveToQuota } from '../../namespace/tree/quota-moves.js';
import { inconsistent, type ReceiverDependencies, requireReceivingMirror } from './receipts.js';

/**
 * A sender may raise the counter to half of the ids that a stream can carry. The pool's own backups can then still be
 * restored.
 */
const RAISED_COUNTER_MAX = 2 ** 36;

/** The position of a name or a version whose directory is an inode of this pool. */
export type LocalPlace = NamePlace | VersionPlace;

export class MirrorLinks {
  /** @param holding the holding directory, or 0 until one is needed */
  constructor(
    private readonly dependencies: Pick<ReceiverDependencies, 'metadataStore'>,
    private readonly change: MetadataTransaction,
    private readonly top: Ino,
    public holding: Ino,
  ) {}

  async row(ino: Ino): Promise<InodeRow> {
    const row = await this.change.inode(ino);
    return row !== undefined && row.links > 0 ? row : inconsistent('it uses a file that it has removed');
  }

  async directory(ino: Ino): Promise<InodeRow> {
    const row = await this.row(ino);
    return isDirectory(row.mode) ? row : inconsistent('it takes a file for a directory');
  }

  /** Returns the inode at a place, 0 for a delete marker, or undefined if the place is free. */
  async occupant(place: LocalPlace): Promise<Ino | undefined> {
    const { change } = this;
    const found =
      place.kind === 'name'
        ? await change.dirent(place.parent, place.name)
        : await olderVersion(change, place.bucket, place.key, place.version);
    if (found?.ino === this.holding && this.holding !== 0) inconsistent('it uses a reserved name');
    return found?.ino;
  }

  /** Removes the link at a place, and returns the row without it. The caller must write, link or destroy that row. */
  async remove(row: InodeRow, place: LocalPlace): Promise<InodeRow> {
    const { change } = this;
    if (place.kind === 'version') {
      deleteVersion(change, { ...place, ino: row.ino, deleted: undefined });
      return changedInode(row, { links: 0, flags: row.flags & ~INODE_HIDDEN });
    }
    const entry =
      (await change.dirent(place.parent, place.name)) ?? refuse('EIO', `inode ${row.ino} has lost its name`);
    const above = await this.directory(place.parent);
    const isDir = isDirectory(row.mode);
    change.deleteDirent(place.parent, place.name, entry);
    change.putInode(changedInode(above, { size: above.size - 1, links: above.links - Number(isDir) }));
    if (isDir) return row;
    // The directory may be removed, and the row must still lead into the mirror.
    const hint = row.parent === place.parent && row.cookie === entry.cookie ? { parent: this.top, cookie: 0 } : {};
    return changedInode(row, { links: row.links - 1, ...hint });
  }

  /** Writes the row of a new inode, or of one that `release` has returned, with a link at a free place. */
  async add(row: InodeRow, place: LocalPlace, isNew: boolean): Promise<void> {
    const { change } = this;
    const above = await this.directory(place.kind === 'name' ? place.parent : place.bucket);
    const quota = change.quotas.effective(above.quota);
    if (isDirectory(row.mode) && !isNew) await this.#checkMove(row, above);
    const placed = isNew ? changedInode(row, { quota }) : row;
    if (place.kind === 'name') {
      this.#addEntry(placed, above, place.name);
    } else {
      if (!isRegular(row.mode) || row.links > 0) inconsistent('an older version has another link, or is no file');
      this.putVersion(place, row.ino, undefined);
      change.putInode(
        changedInode(placed, { links: 1, parent: above.ino, cookie: 0, flags: row.flags | INODE_HIDDEN }),
      );
    }
    if (!isNew && change.quotas.any && (isDirectory(row.mode) || row.links === 0)) {
      await this.#moveToQuota(row.ino, quota);
    }
  }

  putVersion(place: VersionPlace, ino: Ino, deleted: Time | undefined): void {
    if (this.dependencies.metadataStore.buckets.get(place.bucket)?.versioning === undefined) {
      inconsistent('a version is in no bucket with versioning');
    }
    this.reserveVersion(place.order);
    putVersion(this.change, { ...place, ino, deleted });
  }

  /** After a promotion, new versions must have higher ids than the received ones. */
  reserveVersion(id: number): void {
    const { change } = this;
    if (id < change.counters.nextIno) return;
    if (
      id > RAISED_COUNTER_MAX &&
      !requireReceivingMirror(this.dependencies.metadataStore, this.top).receipt.promotes
    ) {
      refuse('ERANGE', `the stream has the version id ${id}, which would use up the ids of this pool`);
    }
    change.counters = { ...change.counters, nextIno: id + 1 };
  }

  #addEntry(row: InodeRow, above: InodeRow, name: string): void {
    const { change } = this;
    const isDir = isDirectory(row.mode);
    if ((row.flags & INODE_HIDDEN) !== 0 || (!isDir && row.links >= LINKS_MAX)) {
      inconsistent('a file has too many links');
    }
    const cookie = above.nextCookie;
    const linked = draftInode(row);
    const grown = draftInode(above);
    if (!isDir) {
      if (linked.links > 0) linked.flags |= INODE_HAD_NAMES;
      linked.links++;
    }
    linked.parent = above.ino;
    linked.cookie = cookie;
    grown.size = above.size + 1;
    grown.links = above.links + Number(isDir);
    grown.nextCookie = cookie + 1;
    change.putDirent(above.ino, name, { ino: row.ino, type: fileType(row.mode), cookie });
    change.putInode(linked);
    change.putInode(grown);
  }

  async #checkMove(row: InodeRow, to: InodeRow): Promise<void> {
    const { change } = this;
    const { buckets } = this.dependencies.metadataStore;
    let ancestor = to;
    for (let depth = 1; ancestor.ino !== this.top; depth++) {
      if (ancestor.ino === row.ino || depth > DIRECTORY_DEPTH_MAX) inconsistent('it moves a directory into itself');
      ancestor = await this.directory(ancestor.parent);
    }
    if (
      buckets.size > 0 &&
      (await bucketAround(change, buckets, to.ino)) &&
      (await bucketWithin(change, buckets, row.ino))
    ) {
      inconsistent('it moves a bucket into another');
    }
  }

  async #moveToQuota(ino: Ino, quota: number): Promise<void> {
    await moveToQuota(this.change, ino, quota).catch((error: unknown) => {
      if (!isErrno(error, 'EXDEV')) throw error;
      throw new OperatingError('EXDEV', 'the stream moves a large directory from one quota to another', {
        hint: 'Clear the quotas inside the mirror, and send again.',
      });
    });
  }

  /** Keeps an inode that `remove` has left without a link. */
  async hold(row: InodeRow, isGone: boolean, now: Time): Promise<void> {
    if (this.holding === 0) {
      const made = allocateInode(this.change, S_IFDIR | 0o700, 0, now);
      const place = { kind: 'name', parent: this.top, name: holdingName(made.ino) } as const;
      if ((await this.occupant(place)) !== undefined) inconsistent('it uses a reserved name');
      await this.add(made, place, true);
      this.holding = made.ino;
    }
    this.#addEntry(row, await this.directory(this.holding), isGone ? goneName(row.ino) : String(row.ino));
  }

  /** Takes an inode out of the holding directory if it is there, and returns its row for `add`. */
  async release(row: InodeRow): Promise<InodeRow> {
    const name = row.parent === this.holding && this.holding !== 0 ? await findEntryName(this.change, row) : undefined;
    if (name !== undefined) return this.remove(row, { kind: 'name', parent: this.holding, name });
    return isDirectory(row.mode) ? inconsistent('it gives a directory a second name') : row;
  }

  /** Makes the row of a file point to one of its names, unless it does. */
  async remind(row: InodeRow, place: LocalPlace): Promise<void> {
    const { change } = this;
    if (place.kind !== 'name' || (await findEntryName(change, row)) !== undefined) return;
    change.putInode(
      changedInode(row, { parent: place.parent, cookie: (await change.dirent(place.parent, place.name))?.cookie }),
    );
  }
}

/** Returns the name of the holding directory, where an inode waits between losing one link and getting the next. */
export const holdingName = (ino: Ino): string => `.ostraka-receiving-${ino}`;
/** The name in the holding directory of a directory that gets no new link. */
export const goneName = (ino: Ino): string => `${ino}-removed`;
