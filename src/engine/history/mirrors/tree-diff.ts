/**
 * Lists the changes that turn a tree of one snapshot into that tree of another, which may be earlier or later. It reads
 * the rows that were saved between the two, and the directories that are new or gone. Only a changed file with several
 * names, or one whose row does not lead to a name, needs a walk of the whole tree. The same two snapshots always give
 * the same list. README.md describes its order.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import type { TablesWith } from '../../../metadata/index/schema/traits.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { isDirectory, isRegular, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { ClassNames } from '../../namespace/api/object-store.js';
import type { NamePlace, NodeLink, StructureChange, VersionPlace } from '../../namespace/api/tree-changes.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { findObject } from '../../objects/key-lookup.js';
import { changedKeys } from '../snapshots/changed-keys.js';
import type { RowSource } from '../snapshots/saved-state.js';
import { mayDiffer, type SentFile } from './content-pieces.js';
import { IdSet } from '../../../base/data/id-set.js';
import { readNodeAttributes, haveSameAttributes, scanXattrs } from './node-attributes.js';
import { Refiltered } from './refiltered.js';
import { linkDirectory, type SavedLink, linkOfRow, type SavedTree } from './saved-tree.js';

const LINKS: Record<TablesWith<'sent', 'link'>, number> = { dirent: TABLES.dirent, version: TABLES.version };

/**
 * A new file is compared with the one that it replaces if both have at least this size. A smaller one costs little to
 * send again.
 */
const COMPARED_BYTES_MIN = 16 * 1024;

/** Receives the changes of a tree as a diff finds them. */
export interface ChangeSink {
  add(change: StructureChange): Awaitable<void>;
  /** Follows the `node` and the extended attributes of a file that has data. */
  content(file: SentFile, base: SentFile | undefined, place: NamePlace | VersionPlace): Awaitable<void>;
}

export interface DiffDependencies {
  readonly index: RowSource;
  readonly clock: Pick<Clock, 'yield'>;
  readonly classes: Pick<ClassNames, 'nameOf'>;
}

interface FirstLink {
  readonly row: InodeRow;
  readonly place: NamePlace | VersionPlace;
  /** A file of the base with which it may share data. */
  readonly replaced?: InodeRow | undefined;
}

/** Lists a whole tree. */
export class TreeListing {
  /** The files that have got their `node`, as far as they can be met again. */
  protected readonly sent = new IdSet();

  constructor(
    protected readonly dependencies: DiffDependencies,
    protected readonly after: SavedTree,
    protected readonly sink: ChangeSink,
  ) {}

  /** @param only limits the top directory to one file */
  async whole(only?: SavedLink): Promise<void> {
    const row = await this.after.row(this.after.top);
    await this.node(row, { kind: 'top' });
    if (only === undefined) await this.below(row.ino);
    else await this.added(only);
  }

  protected async below(directory: Ino): Promise<void> {
    const bucket = this.after.buckets.get(directory);
    if (bucket !== undefined) await this.sink.add({ kind: 'bucket', id: directory, bucket });
    await this.after.eachLink(directory, (link) => this.added(link));
  }

  protected async added(link: SavedLink, replaced?: InodeRow): Promise<void> {
    const { place, ino, deleted } = link;
    if (place.kind === 'version' && deleted !== undefined) return this.sink.add({ kind: 'marker', place, deleted });
    if (this.sent.has(ino)) return this.sink.add({ kind: 'link', id: ino, place });
    return this.firstLink({ row: await this.after.row(ino), place, replaced });
  }

  protected async firstLink({ row, place }: FirstLink): Promise<void> {
    await this.node(row, place);
    if (isDirectory(row.mode)) await this.below(row.ino);
  }

  protected async node(row: InodeRow, place: NodeLink, base?: SentFile): Promise<void> {
    const { state } = this.after;
    const hasLinks = !isDirectory(row.mode) && row.links > 1;
    if (hasLinks || base !== undefined) this.sent.add(row.ino);
    const attributes = await readNodeAttributes(state, row, this.dependencies.classes);
    await this.sink.add({ kind: 'node', id: row.ino, place, attributes, base: base?.row.ino ?? 0, hasLinks });
    if ((row.flags & INODE_HAS_XATTRS) !== 0) {
      for await (const xattr of scanXattrs(state, row)) await this.sink.add({ kind: 'xattr', ...xattr });
    }
    if (place.kind !== 'top' && row.allocatedBytes > 0) await this.sink.content({ state, row }, base, place);
  }
}

export class TreeDiff extends TreeListing {
  readonly #located = new IdSet();
  /** The files of both trees that wait for the walk. */
  readonly #deferred = new IdSet();
  /** The files that have lost one of several names. The row of their copy must be made to point to another. */
  readonly #shared = new IdSet();
  #refiltered = new IdSet();

  /** @param missing the range of each file of the base that the receiver lacks */
  constructor(
    dependencies: DiffDependencies,
    private readonly before: SavedTree,
    after: SavedTree,
    sink: ChangeSink,
    private readonly missing: ReadonlyMap<Ino, OffsetSpan> = new Map(),
  ) {
    super(dependencies, after, sink);
  }

  async changes(): Promise<void> {
    this.#refiltered = await new Refiltered(this.before, this.after, (table) => this.#keys(table)).find();
    await this.#locateDirectory(this.before.top);
    await this.#eachChangedLink((old) => old && this.#emitRemoval(old));
    await this.#buckets();
    await this.#eachChangedLink(async (old, now) => {
      if (now === undefined) return;
      await this.#locateDirectory(linkDirectory(now.place));
      await this.added(now, await this.#replacedBy(now, old));
    });
    for await (const key of this.#keys(TABLES.inode)) await this.#inode(parseNumberKey(key));
    for (const ino of this.missing.keys()) await this.#inode(ino);
    for (const ino of this.#shared) await this.#remind(ino);
    if (!this.#deferred.isEmpty) await this.#search();
  }

  /**
   * Lists the changes that empty the tree instead. A bucket without versioning stays. The two trees must be the same.
   */
  async removal(): Promise<void> {
    const { before, sink } = this;
    const id = before.top;
    await this.#locateDirectory(id);
    await before.eachLink(id, (link) => this.#emitRemoval(link, true));
    if (before.buckets.get(id)?.versioning !== undefined) await sink.add({ kind: 'bucket', id, bucket: undefined });
    const row = await before.row(id);
    await sink.add({
      kind: 'update',
      id,
      attributes: await readNodeAttributes(before.state, row, this.dependencies.classes),
    });
    for await (const { name } of scanXattrs(before.state, row)) {
      await sink.add({ kind: 'xattr', name, value: undefined });
    }
  }

  #base(row: InodeRow): SentFile {
    return { state: this.before.state, row, missing: this.missing.get(row.ino) };
  }

  #keys(table: number): AsyncGenerator<Buffer, void, undefined> {
    const ids = [this.before.state.id, this.after.state.id];
    return changedKeys(this.dependencies.index, this.dependencies.clock, Math.min(...ids), Math.max(...ids), table);
  }

  async #survives(directory: Ino): Promise<boolean> {
    return (await this.before.contains(directory)) && this.after.contains(directory);
  }

  /** Visits the names and versions that differ, in the directories that both trees have. */
  async #eachChangedLink(
    visit: (old: SavedLink | undefined, now: SavedLink | undefined) => Promise<void> | undefined,
  ): Promise<void> {
    const linkAt = async (tree: SavedTree, key: Buffer): Promise<SavedLink | undefined> => {
      const value = await tree.state.get(key);
      return value && linkOfRow({ key, value });
    };
    const admitted = async (tree: SavedTree, link: SavedLink | undefined): Promise<SavedLink | undefined> =>
      link !== undefined && (await tree.admits(link)) ? link : undefined;
    for (const table of Object.values(LINKS)) {
      for await (const key of this.#keys(table)) {
        if (!(await this.#survives(new KeyReader(key).number()))) continue;
        const old = await linkAt(this.before, key);
        const current = await linkAt(this.after, key);
        if (old?.ino !== current?.ino || (table === TABLES.version && !isDeepStrictEqual(old, current))) {
          await visit(await admitted(this.before, old), await admitted(this.after, current));
        }
      }
    }

    const { before, after } = this;
    for (const directory of this.#refiltered) {
      if (!(await this.#survives(directory))) continue;
      await after.eachStoredLink(directory, async (link) => {
        const wasAdmitted = await before.admits(link);
        const isAdmitted = await after.admits(link);
        if (wasAdmitted === isAdmitted || !(await before.stores(link))) return;
        await (isAdmitted ? visit(undefined, link) : visit(link, undefined));
      });
    }
  }

  async #locateDirectory(ino: Ino): Promise<void> {
    if (!this.#located.has(ino) && (await this.before.contains(ino))) {
      await this.#locateAt(ino, await this.before.placeOfDirectory(ino));
    }
  }

  async #locateAt(id: Ino, place: NodeLink): Promise<void> {
    if (this.#located.has(id)) return;
    if (place.kind !== 'top') await this.#locateDirectory(linkDirectory(place));
    this.#located.add(id);
    await this.sink.add({ kind: 'locate', id, place });
  }

  /** Returns false if that needs a walk. */
  async #locateFile(old: InodeRow): Promise<boolean> {
    const place = this.#located.has(old.ino) ? undefined : await this.before.placeOf(old);
    if (place !== undefined) await this.#locateAt(old.ino, place);
    return this.#located.has(old.ino);
  }

  async #emitRemoval({ place, ino, type }: SavedLink, all = false): Promise<void> {
    const isGone = all || ino === 0 || (await this.after.member(ino)) === undefined;
    await this.#locateDirectory(linkDirectory(place));
    if (!isGone || type === S_IFDIR) await this.#locateAt(ino, place);
    await this.sink.add({ kind: 'unlink', id: ino, place, isGone });
    if (type === S_IFDIR && isGone) await this.before.eachLink(ino, (link) => this.#emitRemoval(link, all));
    else if (type !== S_IFDIR && !isGone && (await this.before.row(ino)).links > 1) this.#shared.add(ino);
  }

  /** A bucket ends before any other begins, because that may take its name or lie inside its directory. */
  async #buckets(): Promise<void> {
    const { before, after } = this;
    for (const [id, { name }] of before.buckets) {
      if (after.buckets.get(id)?.name !== name && (await this.#survives(id))) {
        await this.#locateDirectory(id);
        await this.sink.add({ kind: 'bucket', id, bucket: undefined });
      }
    }
    for (const [id, bucket] of after.buckets) {
      if (!isDeepStrictEqual(before.buckets.get(id), bucket) && (await this.#survives(id))) {
        await this.#locateDirectory(id);
        await this.sink.add({ kind: 'bucket', id, bucket });
      }
    }
  }

  /**
   * Returns the file with which a new link may share data: the one that had its name, or the current version of its
   * key.
   */
  async #replacedBy({ place, ino }: SavedLink, old: SavedLink | undefined): Promise<InodeRow | undefined> {
    const { state } = this.before;
    if (place.kind === 'name') return old && state.inode(old.ino);
    return ino === 0 ? undefined : (await findObject(state, place.bucket, place.key))?.row;
  }

  protected override async firstLink({ row, place, replaced }: FirstLink): Promise<void> {
    const id = row.ino;
    const old = await this.before.member(id);
    if (old === undefined) {
      const isCompared = [row, replaced].every(
        (file) => file !== undefined && isRegular(file.mode) && file.size >= COMPARED_BYTES_MIN,
      );
      if (replaced === undefined || !isCompared || !(await this.#locateFile(replaced))) {
        return super.firstLink({ row, place });
      }
      return this.node(row, place, this.#base(replaced));
    }
    // A directory that has moved was located when it was unlinked.
    if (isDirectory(row.mode)) return this.sink.add({ kind: 'link', id, place });
    const isNew = await this.#needsNode(old, row);
    if ((isNew && row.links > 1) || !(await this.#locateFile(old))) return this.#deferred.add(id);
    return isNew ? this.node(row, place, this.#base(old)) : this.sink.add({ kind: 'link', id, place });
  }

  /**
   * The receiver gives such a file a new inode, so that its open handles and the kernel's cache keep showing the old
   * content.
   */
  async #needsNode(old: InodeRow, row: InodeRow): Promise<boolean> {
    if (isDirectory(row.mode)) return false;
    if (this.missing.has(row.ino)) return true;
    return !sameTime(old.mtime, row.mtime) || mayDiffer(this.#base(old), { state: this.after.state, row });
  }

  async #inode(ino: Ino): Promise<void> {
    const { before, after } = this;
    if (this.sent.has(ino) || this.#deferred.has(ino)) return;
    const old = await before.linkedInode(ino);
    const row = old && (await after.linkedInode(ino));
    if (old === undefined || row === undefined || !(await before.has(old)) || !(await after.has(row))) return;
    if (!(await this.#needsNode(old, row))) return this.#update(old, row);
    const place = row.links === 1 ? await after.placeOf(row) : undefined;
    if (place === undefined || !(await this.#locateFile(old))) return this.#deferred.add(ino);
    await this.#locateDirectory(linkDirectory(place));
    await this.node(row, place, this.#base(old));
  }

  async #update(old: InodeRow, row: InodeRow): Promise<void> {
    const { before, after, sink, dependencies } = this;
    const attributes = await readNodeAttributes(after.state, row, dependencies.classes);
    const xattrs = this.#changedXattrs(old, row);
    let next = await xattrs.next();
    if (
      next.done === true &&
      haveSameAttributes(await readNodeAttributes(before.state, old, dependencies.classes), attributes)
    ) {
      return;
    }
    if (isDirectory(row.mode)) await this.#locateDirectory(row.ino);
    else if (!(await this.#locateFile(old))) return this.#deferred.add(row.ino);
    await sink.add({ kind: 'update', id: row.ino, attributes });
    while (next.done !== true) {
      await sink.add(next.value);
      next = await xattrs.next();
    }
  }

  async *#changedXattrs(old: InodeRow, row: InodeRow): AsyncGenerator<StructureChange, undefined> {
    const olds = scanXattrs(this.before.state, old);
    let other = (await olds.next()).value;
    for await (const { name, value } of scanXattrs(this.after.state, row)) {
      while (other !== undefined && other.name < name) {
        yield { kind: 'xattr', name: other.name, value: undefined };
        other = (await olds.next()).value;
      }
      if (other?.name !== name || !other.value.equals(value)) yield { kind: 'xattr', name, value };
      if (other?.name === name) other = (await olds.next()).value;
    }
    while (other !== undefined) {
      yield { kind: 'xattr', name: other.name, value: undefined };
      other = (await olds.next()).value;
    }
  }

  /** Repeats one of the links that a file has. */
  async #remind(id: Ino): Promise<void> {
    await this.after.pause();
    if (this.sent.has(id) || this.#deferred.has(id)) return;
    const place = await this.after.placeOf(await this.after.row(id));
    if (place === undefined) return this.#deferred.add(id);
    await this.#locateDirectory(linkDirectory(place));
    await this.sink.add({ kind: 'link', id, place });
  }

  async #search(): Promise<void> {
    const { before, after } = this;
    for (const id of this.#deferred) {
      await before.pause();
      if (await this.#locateFile(await before.row(id))) continue;
      await before.walk(({ ino, place }) => (this.#deferred.has(ino) ? this.#locateAt(ino, place) : undefined));
    }
    await after.walk(async ({ ino: id, place }) => {
      if (!this.#deferred.has(id)) return;
      await this.#locateDirectory(linkDirectory(place));
      if (this.sent.has(id)) return this.sink.add({ kind: 'link', id, place });
      const old = await before.row(id);
      const row = await after.row(id);
      if (await this.#needsNode(old, row)) return this.node(row, place, this.#base(old));
      this.sent.add(id);
      await this.sink.add({ kind: 'link', id, place });
      await this.#update(old, row);
    });
  }
}
