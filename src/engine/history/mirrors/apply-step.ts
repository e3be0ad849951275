/**
 * Applies records to the live rows of a mirror, inside one transaction. It trusts none of them. An id leads to an inode
 * only through a binding, and only an inode that lies in the mirror gets one, so no record can reach another file.
 */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import { type Extent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { type ApplyCursor, bindingKey } from '../../../metadata/index/schema/mirror-rows.js';
import { xattrRange } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { decodePosixAcl, isAcl } from '../../namespace/api/acl.js';
import type { ChangeRecord } from '../../namespace/api/change-codec.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { fileType, isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { NamePlace, NodeAttributes, NodeId, ShareChange, VersionPlace } from '../../namespace/api/tree-changes.js';
import { slices } from '../../namespace/content/saved-ranges.js';
import { allocateInode, withExtents, withXattr } from '../../namespace/inodes/inode-writer.js';
import { XATTR_ROW_BYTES, XATTRS_BYTES_MAX } from '../../namespace/limits.js';
import { deleteVersion, olderVersion } from '../../objects/history.js';
import { type Extents, PRESENT, SavedState } from '../snapshots/saved-state.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { checkXattr } from '../../namespace/tree/xattrs.js';
import type { IdSet } from '../../../base/data/id-set.js';
import { withAttributes } from './node-attributes.js';
import { inconsistent, type ReceiverDependencies } from './receipts.js';
import { type LocalPlace, MirrorLinks } from './mirror-links.js';
import { checkLockKept, type KeptLocks } from './mirror-locks.js';
import { findLinkedInode } from './saved-tree.js';
import { SPOOL_NODE, spoolRow } from './spool.js';

/**
 * `keep`, `share` and `lost` add any number of bytes at no cost. The pool's totals must stay exact, also after the
 * changes are undone.
 */
const COUNTED_BYTES_MAX = 2 ** 51;

/** Describes one list of records. */
export interface ApplyPlan {
  readonly directory: Ino;
  /** The state in which `locate` and `keep` find their nodes. It is undefined if the records build the whole tree. */
  readonly base: SavedState | undefined;
  /** The snapshot to which the records lead back, if any. Then `keep` takes the content that the node has there. */
  readonly origin?: SavedState | undefined;
  /** The spool of the data. */
  readonly data: Ino;
  /** The new nodes that a `share` refers to. */
  readonly sources?: Pick<IdSet, 'has'> | undefined;
  readonly locks: KeptLocks;
  readonly note: (text: string) => void;
}

type RecordOf<Kind> = Extract<ChangeRecord, { readonly kind: Kind }>;
type ContentRecord = Extract<ChangeRecord, { readonly offset: number }>;

export class ApplyStep {
  readonly links: MirrorLinks;
  readonly #cursor: { -readonly [Field in keyof ApplyCursor]: ApplyCursor[Field] };
  readonly #directories = new Map<NodeId, Ino>();
  /** The extents of the spool that were read last. Those of a small file are usually among them. */
  #spooled: Extents = { extents: [], end: 0 };

  constructor(
    private readonly dependencies: ReceiverDependencies,
    private readonly plan: ApplyPlan,
    readonly change: MetadataTransaction,
    private readonly now: Time,
    cursor: ApplyCursor,
  ) {
    this.#cursor = { ...cursor };
    this.links = new MirrorLinks(dependencies, change, plan.directory, cursor.holding);
  }

  get cursor(): ApplyCursor {
    return { ...this.#cursor, holding: this.links.holding };
  }

  /** Moves the cursor past a record. */
  pass(bytes: number): void {
    this.#cursor.record += bytes;
  }

  /** Returns false if the record is applied only in part, and must be applied again. */
  async apply(record: Exclude<ChangeRecord, { kind: 'bucket' }>): Promise<boolean> {
    if ('offset' in record) return this.#content(record);
    if (record.kind !== 'xattr') Object.assign(this.#cursor, { node: 0, base: 0, offset: 0, xattrBytes: 0 });
    if (record.kind === 'locate') {
      await this.#locate(record);
    } else if (record.kind === 'unlink') {
      await this.#unlink(record);
    } else if (record.kind === 'node') {
      await this.#node(record);
    } else if (record.kind === 'update') {
      await this.#update(await this.links.row(await this.inoOf(record.id)), record.attributes);
    } else if (record.kind === 'xattr') {
      await this.#xattr(record);
    } else if (record.kind === 'link') {
      await this.#link(record);
    } else {
      await this.#marker(record);
    }
    return true;
  }

  async #bound(id: NodeId, when: 'base' | 'now'): Promise<Ino | undefined> {
    const value = await this.change.get(bindingKey(id, when));
    return value && decodeNumber(value);
  }

  #bind(id: NodeId, when: 'base' | 'now', ino: Ino): void {
    this.#directories.delete(id);
    this.change.put(bindingKey(id, when), encodeNumber(ino));
  }

  async inoOf(id: NodeId): Promise<Ino> {
    return (
      (await this.#bound(id, 'now')) ??
      (await this.#bound(id, 'base')) ??
      inconsistent(`it uses the unknown node ${id}`)
    );
  }

  async #local(place: NamePlace | VersionPlace): Promise<LocalPlace> {
    const id = place.kind === 'name' ? place.parent : place.bucket;
    let ino = this.#directories.get(id);
    if (ino === undefined) {
      ino = await this.inoOf(id);
      this.#directories.set(id, ino);
    }
    return place.kind === 'name' ? { ...place, parent: ino } : { ...place, bucket: ino };
  }

  async #locate({ id, place }: RecordOf<'locate'>): Promise<void> {
    const base = this.plan.base ?? inconsistent('it has no base, but refers to one');
    if (place.kind === 'top') return this.#bind(id, 'base', this.plan.directory);
    const local = await this.#local(place);
    const found =
      local.kind === 'name'
        ? await base.dirent(local.parent, local.name)
        : await olderVersion(base, local.bucket, local.key, local.version);
    this.#bind(id, 'base', found?.ino || inconsistent('the base lacks a file'));
  }

  async #unlink({ place, isGone }: RecordOf<'unlink'>): Promise<void> {
    const { links } = this;
    const local = await this.#local(place);
    const ino = (await links.occupant(local)) ?? inconsistent('it removes a name that does not exist');
    if (ino === 0 && local.kind === 'version') {
      const bucket = this.dependencies.metadataStore.buckets.get(local.bucket);
      if (bucket !== undefined) this.change.reports?.markerRemoved({ ...local, bucket });
      return deleteVersion(this.change, { ...local, ino, deleted: undefined });
    }
    const row = await links.row(ino);
    const left = await links.remove(row, local);
    if (isDirectory(row.mode) || (left.links === 0 && !isGone)) await links.hold(left, isGone, this.now);
    else await this.drop(row, left);
  }

  /** Writes the row `left` of an inode that has lost a link, or destroys the inode if that was its last. */
  async drop(row: InodeRow, left: InodeRow, locks = this.plan.locks): Promise<void> {
    const { activeInodes } = this.dependencies;
    if (!isDirectory(row.mode) && left.links > 0) return this.change.putInode(left);
    checkLockKept(locks, row, undefined, this.change.clockWatch.trustedMs);
    if (isDirectory(row.mode)) await activeInodes.remove(this.change, left);
    else await activeInodes.unlinked(this.change, left);
  }

  /** Frees a place that holds the inode which an id has in the base. Returns true if the place holds `ino` instead. */
  async #vacate(id: NodeId, place: LocalPlace, ino: Ino): Promise<boolean> {
    const occupant = await this.links.occupant(place);
    if (occupant === undefined || occupant === ino) return occupant === ino;
    const row = occupant === (await this.#bound(id, 'base')) ? await this.links.row(occupant) : undefined;
    if (row === undefined || isDirectory(row.mode)) inconsistent('it adds a name that exists');
    // The publication compares a retained file with its replacement.
    await this.drop(
      row,
      await this.links.remove(row, place),
      this.plan.locks === 'compliance' ? 'none' : this.plan.locks,
    );
    return false;
  }

  async #node({ id, place, attributes, base, hasLinks }: RecordOf<'node'>): Promise<void> {
    const { links, plan } = this;
    if (place.kind === 'top') {
      if (plan.base !== undefined || this.#cursor.record > 0) inconsistent('it replaces the top directory');
      this.#bind(id, 'now', plan.directory);
      return this.#update(await links.row(plan.directory), attributes);
    }
    const local = await this.#local(place);
    const row = await this.#withAttributes(
      allocateInode(this.change, attributes.mode, attributes.size, this.now),
      attributes,
    );
    await this.#vacate(id, local, row.ino);
    await links.add(row, local, true);
    if (hasLinks || isDirectory(row.mode) || plan.sources?.has(id) === true) this.#bind(id, 'now', row.ino);
    this.#cursor.node = row.ino;
    if (plan.origin !== undefined) {
      this.#cursor.base = id;
    } else if (base !== 0) {
      this.#cursor.base = (await this.#bound(base, 'base')) ?? inconsistent(`it uses the unknown node ${base}`);
    }
  }

  /**
   * The top directory keeps its class. A file gets that class too, unless this pool has one with the name of the
   * file's.
   */
  async #withAttributes(row: InodeRow, attributes: NodeAttributes): Promise<InodeRow> {
    const { change, plan } = this;
    const { storageClass: name, version } = attributes;
    const named = name === '' ? undefined : change.classes.numberOf(name);
    if (name !== '' && named === undefined) {
      plan.note(`This pool has no storage class "${name}", so those files have the class of the directory.`);
    }
    const inherited = change.classes.areUsed ? inodeStorageClass(await this.links.row(plan.directory)) : 0;
    this.links.reserveVersion(version);
    return withAttributes(change, row, attributes, row.ino === plan.directory ? inherited : (named ?? inherited));
  }

  async #update(row: InodeRow, attributes: NodeAttributes): Promise<void> {
    const keepsContent =
      isDirectory(row.mode) || (row.size === attributes.size && sameTime(row.mtime, attributes.mtime));
    if (fileType(row.mode) !== fileType(attributes.mode) || !keepsContent) {
      inconsistent('it changes the type or content of a file in place');
    }
    const changed = await this.#withAttributes(row, attributes);
    checkLockKept(this.plan.locks, row, changed, this.change.clockWatch.trustedMs);
    this.change.putInode(changed);
    Object.assign(this.#cursor, { node: row.ino, offset: row.size });
    if ((row.flags & INODE_HAS_XATTRS) === 0) return;
    this.dependencies.xattrs.changedBy(this.change, row.ino);
    for await (const rows of pages(this.change, xattrRange(row.ino))) {
      for (const { value } of rows) this.#cursor.xattrBytes += value.length + XATTR_ROW_BYTES;
    }
  }

  async #xattr({ name, value }: RecordOf<'xattr'>): Promise<void> {
    const { change } = this;
    const row = await this.links.row(this.#cursor.node || inconsistent('an extended attribute belongs to no file'));
    checkXattr(name);
    if (value !== undefined && isAcl(name)) decodePosixAcl(value);
    this.dependencies.xattrs.changedBy(change, row.ino);
    if (value !== undefined) {
      // The sum also counts the values that are being replaced. The way back to a snapshot must not be refused.
      this.#cursor.xattrBytes += value.length + XATTR_ROW_BYTES;
      if (this.#cursor.xattrBytes > 3 * XATTRS_BYTES_MAX && this.plan.origin === undefined) {
        inconsistent('a file has too many extended attributes');
      }
    }
    change.putInode(await withXattr(change, row, name, value && encodeBytes(value)));
  }

  async #link({ id, place }: RecordOf<'link'>): Promise<void> {
    const { links } = this;
    const ino = await this.inoOf(id);
    const local = await this.#local(place);
    if (await this.#vacate(id, local, ino)) return links.remind(await links.row(ino), local);
    await links.add(await links.release(await links.row(ino)), local, false);
  }

  async #marker({ place, deleted }: RecordOf<'marker'>): Promise<void> {
    const local = await this.#local(place);
    if (local.kind !== 'version' || (await this.links.occupant(local)) !== undefined) {
      inconsistent('it adds a version that exists');
    }
    this.links.putVersion(local, 0, deleted);
  }

  async #content(record: ContentRecord): Promise<boolean> {
    const cursor = this.#cursor;
    const row = await this.links.row(cursor.node || inconsistent('data belongs to no file'));
    const start = record.offset + cursor.within;
    const end = record.offset + record.bytes;
    if (!isRegular(row.mode) || start < cursor.offset || end > row.size) {
      inconsistent('data overlaps, or lies past the end of its file');
    }
    const found =
      record.kind === 'share' ? await this.#shared(record, start) : await this.#extentsFor(record.kind, start, end);
    this.#append(row, found.extents);
    if (record.kind === 'data') cursor.data += found.end - start;
    cursor.offset = found.end;
    cursor.within = found.end < end ? found.end - record.offset : 0;
    return found.end === end;
  }

  /** The extents of a lost range are shared like any others. */
  async #shared({ node, from, offset, bytes, inBase }: ShareChange, start: number): Promise<Extents> {
    const { plan, change } = this;
    const state = inBase === undefined ? new SavedState(change, PRESENT, this.dependencies.clock) : plan.base;
    const row =
      inBase === undefined
        ? await change.inode(node === SPOOL_NODE ? plan.data : ((await this.#bound(node, 'now')) ?? 0))
        : await state?.linkedInode(await findLinkedInode(state, plan.directory, inBase));
    if (
      state === undefined ||
      row === undefined ||
      !isRegular(row.mode) ||
      from + bytes > (row.ino === this.#cursor.node ? offset : row.size)
    ) {
      inconsistent('it shares data that it has not brought');
    }
    const shift = offset - from;
    const { extents, end } = await state.extents(row, { start: start - shift, end: from + bytes });
    if (extents.reduce((sum, each) => sum + each.bytes, 0) < end + shift - start && node === SPOOL_NODE) {
      refuse('EIO', 'a part of the received data is missing');
    }
    return { extents: extents.map((extent) => ({ ...extent, offset: extent.offset + shift })), end: end + shift };
  }

  async #extentsFor(kind: Exclude<ContentRecord['kind'], 'share'>, start: number, end: number): Promise<Extents> {
    const { plan, dependencies } = this;
    if (kind === 'lost') {
      return { extents: [{ kind: 'blob', offset: start, bytes: end - start, blob: GIVEN_UP, blobOffset: 0 }], end };
    }
    if (kind === 'keep') {
      const state = plan.origin ?? plan.base;
      const row = await state?.linkedInode(this.#cursor.base);
      if (state === undefined || row === undefined || !isRegular(row.mode) || end > row.size) {
        inconsistent('it keeps data that the base lacks');
      }
      return state.extents(row, { start, end });
    }
    const from = this.#cursor.data;
    if (from >= this.#spooled.end) {
      const spool = await spoolRow(this.change, plan.data);
      if (from >= spool.size) refuse('EIO', 'the received data ends early');
      this.#spooled = await new SavedState(dependencies.metadataStore.index, PRESENT, dependencies.clock).extents(
        spool,
        {
          start: from,
          end: spool.size,
        },
      );
    }
    const to = Math.min(this.#spooled.end, from + end - start);
    const extents = slices(this.#spooled.extents, [{ start: from, end: to }]);
    if (extents.reduce((sum, { bytes }) => sum + bytes, 0) < to - from) {
      refuse('EIO', 'a part of the received data is missing');
    }
    return {
      extents: extents.map((extent) => ({ ...extent, offset: extent.offset - from + start })),
      end: start + to - from,
    };
  }

  #append(row: InodeRow, extents: readonly Extent[]): void {
    const { change } = this;
    const bytes = extents.reduce((sum, extent) => sum + extent.bytes, 0);
    const { savedBytes } = this.dependencies.snapshots;
    if (this.plan.origin === undefined && change.counters.usedBytes + savedBytes + bytes > COUNTED_BYTES_MAX) {
      refuse('EFBIG', 'the files of the stream are larger than a pool can count');
    }
    change.putInode(withExtents(change, row, extents, this.dependencies.packer));
  }
}
