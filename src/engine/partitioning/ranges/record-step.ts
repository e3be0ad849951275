/**
 * Writes the records of a move, inside one transaction. A file is an orphan until it is complete, so no snapshot shows
 * a part of one.
 */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { movedLinkKey } from '../../../metadata/index/schema/bucket-rows.js';
import { withClass } from '../../../metadata/index/schema/class-rows.js';
import { encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import {
  changedInode,
  hasName,
  INODE_HAS_XATTRS,
  INODE_HIDDEN,
  UNCHARGED,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import {
  encodePart,
  encodeUpload,
  partKey,
  uploadPartsId,
  uploadKey,
  type UploadRow,
} from '../../../metadata/index/schema/object-rows.js';
import { replicationKey } from '../../../metadata/index/schema/outbox-rows.js';
import { orphanKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket, FileOwner } from '../../namespace/api/object-store.js';
import type { NamePlace } from '../../namespace/api/tree-changes.js';
import { allocateInode, withExtents, withXattr } from '../../namespace/inodes/inode-writer.js';
import { putVersion } from '../../objects/history.js';
import { quotaOfKey, walk } from '../../objects/key-lookup.js';
import { makeDirectories } from '../../objects/key-tree.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath, keyToPath, toText } from '../../objects/keys.js';
import { readReplication } from '../../objects/outbox/emitter.js';
import type { QueueChange } from '../../objects/outbox/queues.js';
import { withAttributes } from '../../history/mirrors/node-attributes.js';
import { MirrorLinks } from '../../history/mirrors/mirror-links.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { isOrdinaryPath, madePrivate } from '../../namespace/tree/private-paths.js';
import { writeQuota } from '../../namespace/tree/quota-keeper.js';
import { classNamed, type RangeDependencies } from './dependencies.js';
import { PRESENT_GENERATION, type MovedInode, type MovedRecord } from './records.js';

type RecordOf<Kind> = Extract<MovedRecord, { readonly kind: Kind }>;

/** What one transaction leaves for the next. */
export interface MoveCursor {
  /** The inode to which attributes and extents belong, or 0 if they are to be ignored. */
  ino: Ino;
  /** The file that has an orphan row, or 0. */
  orphan: Ino;
  upload?: UploadRow;
}

function inTheWay(names: readonly string[]): never {
  const path = toText(names.join('/'));
  return refuse('EEXIST', `the other partition has a file in the way of ${JSON.stringify(path)}`);
}

export class RecordStep {
  readonly #links: MirrorLinks;
  readonly #queues: QueueChange;

  constructor(
    private readonly dependencies: RangeDependencies,
    private readonly move: { readonly bucket: Bucket; readonly from: number },
    private readonly change: MetadataTransaction,
    private readonly now: Time,
    private readonly cursor: MoveCursor,
  ) {
    this.#links = new MirrorLinks(dependencies, change, this.#top, 0);
    this.#queues = dependencies.outbox.queuesIn(change);
  }

  get #top(): Ino {
    return this.move.bucket.directory;
  }

  async apply(record: MovedRecord): Promise<void> {
    if (record.kind === 'directory') await this.#directory(record);
    else if (record.kind === 'file') this.#file(record);
    else if (record.kind === 'xattr') await this.#xattr(record);
    else if (record.kind === 'extent') await this.#extent(record.extent);
    else if (record.kind === 'name') await this.#name(record);
    else if (record.kind === 'version') await this.#version(record);
    else if (record.kind === 'upload') this.#upload(record);
    else if (record.kind === 'part') await this.#part(record);
    else await this.#replication(record);
  }

  async end(): Promise<MoveCursor> {
    const { change, cursor } = this;
    this.#queues.finish();
    if ((await change.inode(cursor.ino))?.links === 0) {
      cursor.orphan = cursor.ino;
      change.put(orphanKey(cursor.orphan), encodeNumber(this.dependencies.epoch));
    }
    return cursor;
  }

  /** The deletion of one of this partition's keys can remove an empty directory. */
  async #current(): Promise<InodeRow> {
    return (
      (await this.change.inode(this.cursor.ino)) ?? refuse('EAGAIN', 'a directory was removed while it was being moved')
    );
  }

  async #described(row: InodeRow, inode: MovedInode): Promise<InodeRow> {
    const { change } = this;
    const described = await withAttributes(change, row, inode, classNamed(change.classes, inode.storageClass));
    return changedInode(described, { writer: change.ownerQuotas.writerOf(inode.writer) });
  }

  /** Returns the place of a path, and makes its directories. */
  async #placeOf(names: readonly string[], owner: FileOwner): Promise<NamePlace> {
    const { change, now } = this;
    const path = await walk(change, this.#top, names);
    if (path.entry !== undefined && path.parents.length < names.length) {
      await this.#displace(names.slice(0, path.parents.length));
    }
    const parent = await makeDirectories(
      { change, now, bucket: this.move.bucket, key: '' },
      path,
      names.length - 1,
      owner,
    );
    return { kind: 'name', parent, name: must(names.at(-1), 'a path has a name') };
  }

  /** One partition may have had the key "a", and the other "a/b". The directory then gets the path. */
  async #displace(names: readonly string[]): Promise<void> {
    const place = await this.#placeOf(names, { uid: 0, gid: 0 });
    const row = await this.#links.row((await this.#links.occupant(place)) ?? 0);
    await this.#linkEscaped(await this.#links.remove(row, place), names, place.parent);
    this.change.onCommit(() => void this.dependencies.metadataStore.splitBuckets.displacements++);
  }

  async #linkEscaped(row: InodeRow, names: readonly string[], parent: Ino): Promise<void> {
    if (names[0] === ESCAPED_KEYS_DIRECTORY) inTheWay(names);
    const place = await this.#placeOf(escapedKeyPath(names.join('/')), row);
    if ((await this.#links.occupant(place)) !== undefined) inTheWay(names);
    const isOrdinary = await isOrdinaryPath(this.change, parent, this.#top);
    await this.#links.add(isOrdinary ? row : await madePrivate(this.change, row), place, row.links === 0);
  }

  /** Returns the directory to describe, or undefined if it keeps its attributes. */
  async #directoryAt({ path, inode, isInSpan }: RecordOf<'directory'>): Promise<Ino | undefined> {
    if (path === '') {
      return this.dependencies.metadataStore.splitBuckets.ownSpans(this.#top).length === 0 ? this.#top : undefined;
    }
    const names = path.split('/').slice(0, -1);
    const place = await this.#placeOf(names, inode);
    const entry = await this.change.dirent(place.parent, place.name);
    if (entry?.type === S_IFDIR) return isInSpan ? entry.ino : undefined;
    if (entry !== undefined) await this.#displace(names);
    const made = allocateInode(this.change, inode.mode, 0, this.now);
    await this.#links.add(made, place, true);
    return made.ino;
  }

  async #directory(record: RecordOf<'directory'>): Promise<void> {
    const { change, dependencies } = this;
    const ino = (await this.#directoryAt(record)) ?? 0;
    this.cursor.ino = ino;
    if (ino === 0) return;
    const row = await this.#described(await this.#current(), record.inode);
    if ((row.flags & INODE_HAS_XATTRS) !== 0) {
      for await (const rows of pages(change, xattrRange(ino))) {
        for (const { key, value } of rows) change.delete(key, value.length);
      }
    }
    dependencies.xattrs.changedBy(change, ino);
    change.putInode(changedInode(row, { flags: row.flags & ~INODE_HAS_XATTRS }));
    if (record.quota === undefined) return;
    if (!(await writeQuota(change, dependencies.metadataStore.quotas.size, ino, record.quota))) {
      refuse('EAGAIN', 'a quota is being cleared');
    }
    change.onCommit(() => dependencies.quotas.resume());
  }

  #file({ size, storageClass }: RecordOf<'file'>): void {
    const { change } = this;
    const row = changedInode(allocateInode(change, S_IFREG | 0o600, size, this.now), {
      writer: change.ownerQuotas.writerOf(UNCHARGED),
    });
    change.putInode(withClass(row, classNamed(change.classes, storageClass)));
    this.cursor.ino = row.ino;
  }

  async #xattr({ name, value }: RecordOf<'xattr'>): Promise<void> {
    if (this.cursor.ino === 0) return;
    const row = await this.#current();
    this.change.putInode(await withXattr(this.change, row, name, encodeBytes(value)));
    this.dependencies.xattrs.changedBy(this.change, row.ino);
  }

  async #extent(extent: Extent): Promise<void> {
    this.change.putInode(withExtents(this.change, await this.#current(), [extent], this.dependencies.packer));
  }

  /** Returns the complete file, to which the caller must give a link. */
  async #take(inode: MovedInode): Promise<InodeRow> {
    const { cursor } = this;
    const row = await this.#current();
    if (cursor.orphan !== 0) this.change.delete(orphanKey(cursor.orphan));
    cursor.orphan = 0;
    cursor.ino = 0;
    return this.#described(row, inode);
  }

  async #name({ path, inode, linked }: RecordOf<'name'>): Promise<void> {
    const names = path.split('/');
    const file = await this.#take(inode);
    const place = await this.#placeOf(names, inode);
    const row =
      linked === undefined || this.move.bucket.versioning !== undefined ? file : await this.#shared(file, linked);
    const entry = await this.change.dirent(place.parent, place.name);
    if (entry === undefined) await this.#links.add(row, place, row.links === 0);
    else if (entry.type === S_IFDIR) await this.#linkEscaped(row, names, place.parent);
    else inTheWay(names);
  }

  /** Returns the copy that another name of the file has brought, unless one of the two has changed since. */
  async #shared(file: InodeRow, linked: Ino): Promise<InodeRow> {
    const { change } = this;
    const key = movedLinkKey(this.#top, this.move.from, linked);
    const value = await change.get(key);
    const earlier = value && (await change.inode(decodeNumber(value)));
    if (
      earlier === undefined ||
      !hasName(earlier) ||
      earlier.etag !== file.etag ||
      !sameTime(earlier.ctime, file.ctime)
    ) {
      change.put(key, encodeNumber(file.ino));
      return file;
    }
    await this.dependencies.activeInodes.remove(change, file);
    return earlier;
  }

  async #hide(inode: MovedInode, key: string, parent: Ino): Promise<Ino> {
    const { change } = this;
    const row = await this.#take(inode);
    const quota = change.quotas.effective(await quotaOfKey(change, this.#top, key));
    change.putInode(changedInode(row, { links: 1, parent, quota, flags: row.flags | INODE_HIDDEN }));
    return row.ino;
  }

  async #version({ row, inode }: RecordOf<'version'>): Promise<void> {
    const { change } = this;
    const top = this.#top;
    if (this.move.bucket.versioning === undefined) {
      refuse('EINVAL', 'the keys have older versions, so the bucket needs versioning');
    }
    const { parents } = await walk(change, top, keyToPath(top, row.key) ?? escapedKeyPath(row.key));
    const ino = inode === undefined ? 0 : await this.#hide(inode, row.key, parents.at(-1) ?? top);
    putVersion(change, { ...row, bucket: top, ino });
  }

  #upload({ row, storageClass: name }: RecordOf<'upload'>): void {
    const { change } = this;
    const storageClass = name === undefined ? undefined : classNamed(change.classes, name);
    this.cursor.upload = { ...row, bucket: this.#top, storageClass, partsId: change.newIno() };
    change.put(uploadKey(this.#top, row.key, row.id), encodeUpload(this.cursor.upload));
  }

  async #part({ row, inode }: RecordOf<'part'>): Promise<void> {
    const upload = must(this.cursor.upload, 'an upload precedes its parts');
    const ino = await this.#hide({ ...inode, etag: '' }, upload.key, 0);
    this.change.put(partKey(uploadPartsId(upload), row.number), encodePart({ ...row, ino }));
  }

  async #replication({ key, version, row }: RecordOf<'replication'>): Promise<void> {
    const rowKey = replicationKey(this.#top, key, version);
    const copies = row.copies.map((copy) =>
      copy.generation === PRESENT_GENERATION
        ? { ...copy, generation: this.#queues.get(copy.target)?.target.generation ?? '' }
        : copy,
    );
    this.#queues.putReplication(rowKey, await readReplication(this.change, rowKey), { ...row, copies });
  }
}
