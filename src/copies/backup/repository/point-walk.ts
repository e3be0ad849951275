/**
 * Lists a point, or a part of it, as the changes that build it. It reads only the tree, and always gives the same
 * order. A node of the tree that cannot be read costs only the files that have rows in it.
 */
import { Buffer } from 'node:buffer';
import { inParallel } from '../../../base/async/in-parallel.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { type MissingFile, MissingList } from '../../../engine/namespace/api/missing-files.js';
import type { BrowseScope } from '../../../engine/namespace/api/mirrors.js';
import { isDirectory, isRegular, S_IFDIR } from '../../../engine/namespace/api/modes.js';
import type { NodeAttributes, NodeId, NodeLink, StructureChange } from '../../../engine/namespace/api/tree-changes.js';
import { IdSet } from '../../../base/data/id-set.js';
import { nameFromStored } from '../../../base/printable.js';
import { type Included, includedNames } from '../../../engine/namespace/api/included-paths.js';
import { REQUESTS_MAX, TREE_NODE_BYTES } from '../limits.js';
import type { TreeReference } from './log.js';
import type { RepositoryDependencies } from './dependencies.js';
import * as rows from './rows.js';
import { type BackupLink, type BackupFilePiece, ROW, rowKey } from './rows.js';
import { nodeExtent, type NodeRef, type TreePage } from './tree.js';

/** The entries of a directory whose nodes are fetched together. */
const ENTRIES_AT_ONCE = 4096;

/** One item of a walk: a change of the tree's structure, or a range of a file with its extent. */
export type PointWalkStep = StructureChange | (BackupFilePiece & { readonly kind: 'piece' });

/** A directory, with all its entries or with only one. */
export interface PointSelection {
  readonly root: NodeRef;
  readonly top: NodeId;
  readonly only?: BackupLink | undefined;
  readonly isPart?: boolean;
  readonly included?: Included;
}

const ownRows = (
  store: RepositoryDependencies,
  root: NodeRef,
  id: NodeId,
  from = rowKey(id, ROW.attributes),
): Promise<TreePage> => store.trees.page(root, from, rowKey(id, ROW.name), true);

/**
 * Looks a path up in a point's tree, and returns the part of the tree that it names.
 * @throws OperatingError ENOENT or ENOTDIR
 */
export async function select(
  store: RepositoryDependencies,
  { root, top }: TreeReference,
  path: readonly string[],
): Promise<PointSelection> {
  let selection: PointSelection = { root, top };
  for (const [depth, name] of path.entries()) {
    const shown = (names: number): string => `"${nameFromStored(path.slice(0, names).join('/'))}"`;
    if (selection.only !== undefined) {
      throw store.objects.failure('ENOTDIR', `${shown(depth)} is not a directory in this point in time`);
    }

    const key = rows.nameKey(selection.top, name);
    const [value] = (await store.trees.page(root, key, `${key}\0`)).values;
    const found = value === undefined ? undefined : rows.decodeLinkRow(key, value);
    if (found === undefined) {
      throw store.objects.failure(
        'ENOENT',
        `this point in time has no ${shown(depth + 1)}`,
        'Give a path from the top of the backup.',
      );
    }

    const page = await store.trees.page(root, rowKey(found.id, ROW.attributes), rowKey(found.id, ROW.linked));
    const { mode } = rows.decodeAttributes(page.values[0] ?? '');
    selection = isDirectory(mode) ? { root, top: found.id, isPart: true } : { ...selection, only: found };
  }
  return selection;
}

const NEVER = { seconds: 0, nanoseconds: 0 };
const NOTHING = Buffer.alloc(0);
/** Stands in for a directory whose attributes cannot be read. Only root may enter it. */
const CLOSED_DIRECTORY: NodeAttributes = {
  mode: S_IFDIR | 0o700,
  uid: 0,
  gid: 0,
  rdev: 0,
  size: 0,
  flags: 0,
  lockedUntilMs: 0,
  version: 0,
  etag: '',
  storageClass: '',
  atime: NEVER,
  mtime: NEVER,
  ctime: NEVER,
  btime: undefined,
  target: NOTHING,
  object: NOTHING,
  parts: NOTHING,
};
/** The directory of the files whose names cannot be read. No inode has this number. */
const NAMELESS: NodeId = 2 ** 40;

interface Directory {
  readonly id: NodeId;
  readonly path: readonly string[];
  isBucket?: boolean;
  /** The key from which its entries are still to be listed. */
  readonly from?: string;
}

type Steps = AsyncGenerator<readonly PointWalkStep[], void, undefined>;

/**
 * Lists a point, or a part of it, as the changes that build it. Its methods throw a DecodeError for a tree that is
 * inconsistent.
 */
export class PointWalk {
  /** The files with rows that cannot be read. */
  readonly missing = new MissingList();
  /** The directories, and the files that may have several links. */
  readonly #seen = new IdSet();
  readonly #damaged = new IdSet();
  /** The link whose steps were yielded last, and the path of its directory. */
  #place: NodeLink = { kind: 'top' };
  #above: readonly string[] = [];

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly selection: PointSelection,
    private readonly scope?: BrowseScope,
  ) {}

  /** Adds the file whose steps were yielded last to `missing`. */
  noteMissing(range?: MissingFile['range']): void {
    const place = this.#place;
    const path = this.#path;
    if (place.kind === 'version') this.missing.add({ path, version: { key: place.key, id: place.version }, range });
    else this.missing.add({ path, range });
  }

  get #path(): readonly string[] {
    return this.#place.kind === 'name' ? [...this.#above, this.#place.name] : this.#above;
  }

  /** Yields the steps of one leaf at a time. */
  async *steps(): Steps {
    const { store } = this;
    const { root, top, only, included, isPart = included !== undefined } = this.selection;
    const stack: Directory[] = [];
    yield* this.#node(top, { kind: 'top' }, await ownRows(store, root, top), stack);
    if (only !== undefined) return yield* this.#node(only.id, only.place, await ownRows(store, root, only.id), []);
    yield* this.#below(stack);
    if (!isPart && this.scope === undefined && !this.#damaged.isEmpty) yield* this.#nameless();
  }

  async *#below(stack: Directory[]): Steps {
    const { store, scope } = this;
    const { root } = this.selection;
    const endKind = scope === undefined ? ROW.end : ROW.version;
    for (let directory = stack.pop(); directory !== undefined; directory = stack.pop()) {
      if (scope?.enters(directory.id, directory.path.length) === false) continue;
      await store.pause();
      const names = includedNames(this.selection.included, directory.path);
      const isKept = ({ place }: BackupLink): boolean =>
        names === undefined || (place.kind === 'name' && names.has(place.name));
      const links: BackupLink[] = [];
      let from: string | undefined = directory.from ?? this.#firstKey(directory);
      this.#above = directory.path;
      this.#place = { kind: 'top' };
      while (from !== undefined && links.length < ENTRIES_AT_ONCE) {
        const page: TreePage = await store.trees.page(root, from, rowKey(directory.id, endKind), true);
        if (page.isDamaged) this.#noteDamage(directory.id);
        const found = page.keys.map((key, at) => rows.decodeLinkRow(key, page.values[at] ?? ''));
        links.push(...found.filter(isKept));
        from = page.next;
      }

      if (from !== undefined) stack.push({ ...directory, from });
      const pages = await this.#firstPages(links);
      const directories: Directory[] = [];
      for (const { id, place, deleted } of links) {
        this.#place = place;
        if (place.kind === 'version' && directory.isBucket !== true) this.noteMissing();
        else if (id !== 0) yield* this.#node(id, place, pages.get(id) ?? (await ownRows(store, root, id)), directories);
        else if (place.kind === 'version' && deleted !== undefined) yield [{ kind: 'marker', place, deleted }];
        else throw new DecodeError('a name has no file');
      }
      stack.push(...directories.reverse());
    }
  }

  #firstKey({ id, path }: Directory): string {
    const after = path.length === 0 ? this.scope?.after : undefined;
    return rows.nameKey(id, after === undefined ? '' : `${after}\0`);
  }

  #noteDamage(id: NodeId): void {
    if (!this.#damaged.has(id)) this.noteMissing();
    this.#damaged.add(id);
  }

  /** Yields the files to which no readable name leads, under their ids in a directory of their own. */
  async *#nameless(): Steps {
    const { store } = this;
    const { root, top } = this.selection;
    const all = new IdSet();
    const named = new IdSet();
    const name = `lost+found-${nodeExtent(root).pack.slice(-8)}`;
    for await (const { keys, values } of store.trees.readablePages(root, rowKey(rows.ACCOUNTS + 1, 0))) {
      await store.pause();
      for (const [at, key] of keys.entries()) {
        if (rows.rowKind(key) >= ROW.name) named.add(rows.decodeLinkRow(key, values[at] ?? '').id);
        if (rows.rowKind(key) === ROW.name || rows.rowKind(key) === ROW.attributes) all.add(rows.rowNodeId(key));
      }
    }

    for (const id of all) {
      if (id === top || named.has(id)) continue;
      const place = { kind: 'name', parent: top, name } as const;
      const stack: Directory[] = [];
      if (!this.#seen.has(NAMELESS)) {
        yield [{ kind: 'node', id: NAMELESS, place, attributes: CLOSED_DIRECTORY, base: 0, hasLinks: false }];
      }
      this.#seen.add(NAMELESS);
      this.#above = [name];
      const firstPage = await ownRows(store, root, id);
      yield* this.#node(id, { kind: 'name', parent: NAMELESS, name: String(id) }, firstPage, stack);
      yield* this.#below(stack);
    }
  }

  /**
   * Reads the nodes in the order of the tree, however their names are sorted. It leaves out those that are too large to
   * keep.
   */
  async #firstPages(links: readonly BackupLink[]): Promise<Map<NodeId, TreePage>> {
    const pages = new Map<NodeId, TreePage>();
    const ids = links.map(({ id }) => id).sort((a, b) => a - b);
    await inParallel(ids, REQUESTS_MAX, async (id) => {
      if (id === 0) return;
      const page = await ownRows(this.store, this.selection.root, id);
      if (page.values.every((value) => value.length <= TREE_NODE_BYTES)) pages.set(id, page);
      if (pages.size % 64 === 0) await this.store.pause();
    });
    return pages;
  }

  /** A node whose attributes cannot be read is left out, unless it has entries. */
  async #attributesOf(id: NodeId, { keys, values, next, isDamaged }: TreePage): Promise<NodeAttributes | undefined> {
    if (keys[0] === rowKey(id, ROW.attributes)) {
      const attributes = rows.decodeAttributes(values[0] ?? '');
      if (next === undefined || rows.rowKind(next) > ROW.xattr) return attributes;
      // Without its ACL, the mode would let more users in.
      for await (const page of this.store.trees.readablePages(this.selection.root, next, rowKey(id, ROW.content))) {
        if (page.isDamaged) return { ...attributes, mode: attributes.mode & ~0o077 };
      }
      return attributes;
    }

    if (!isDamaged) throw new DecodeError('a link has no file');
    this.noteMissing();
    this.#damaged.add(id);
    const entryPages = this.store.trees.readablePages(this.selection.root, rowKey(id, ROW.name), rowKey(id, ROW.end));
    for await (const page of entryPages) {
      if (page.keys.length > 0) return CLOSED_DIRECTORY;
    }
    return id === this.selection.top ? CLOSED_DIRECTORY : undefined;
  }

  /** @param directories gets the node if it is one */
  async *#node(id: NodeId, place: NodeLink, first: TreePage, directories: Directory[]): Steps {
    const { root, only, included } = this.selection;
    this.#place = place;
    const attributes = await this.#attributesOf(id, first);
    if (attributes === undefined) return;

    const isFolder = isDirectory(attributes.mode);
    const mayHaveLinks = !isFolder && only === undefined && this.scope === undefined;
    // The row that says whether the node has several links may begin the next leaf.
    const hasLinks = mayHaveLinks && rows.rowKind(first.keys[1] ?? first.next ?? '') === ROW.linked;
    if (!isFolder && place.kind === 'top') throw new DecodeError('the top is no directory');
    if (this.#seen.has(id)) {
      if (isFolder || place.kind === 'top') throw new DecodeError('a directory has two links');
      if (this.#damaged.has(id)) this.noteMissing();
      return yield [{ kind: 'link', id, place }];
    }
    if (isFolder || hasLinks) this.#seen.add(id);
    if (isFolder) directories.push({ id, path: this.#path });
    const node: PointWalkStep = { kind: 'node', id, place, attributes, base: 0, hasLinks };
    if (this.scope?.withContent === false) return yield [node];

    let page = first;
    let end = 0;
    let hasGap = false;
    for (let steps: PointWalkStep[] = [node]; ; steps = []) {
      // What a damaged page may have held must not read as a hole.
      const endGap = (offset: number): void => {
        if (hasGap && offset > end && isRegular(attributes.mode)) {
          steps.push({ kind: 'piece', offset: end, bytes: offset - end, extent: undefined });
        }
        hasGap = false;
      };
      hasGap ||= page.isDamaged === true;
      if (hasGap) this.#noteDamage(id);
      for (const [at, key] of page.keys.entries()) {
        const kind = rows.rowKind(key);
        const value = page.values[at] ?? '';
        if (kind === ROW.xattr) {
          steps.push({ kind: 'xattr', name: rows.xattrName(key), value: Buffer.from(value, 'latin1') });
        } else if (kind === ROW.bucket && only === undefined && includedNames(included, this.#path) === undefined) {
          steps.push({ kind: 'bucket', id, bucket: rows.decodeCarriedBucket(value) });
          const directory = directories.at(-1);
          if (directory !== undefined) directory.isBucket = true;
        } else if (kind === ROW.content) {
          const piece = rows.decodePiece(key, value);
          endGap(piece.offset);
          const pieceEnd = piece.offset + piece.bytes;
          if (piece.offset < end || pieceEnd > attributes.size) throw new DecodeError('invalid range of a file');
          end = pieceEnd;
          steps.push({ kind: 'piece', ...piece });
        }
      }

      if (page.next === undefined) endGap(attributes.size);
      yield steps;
      await this.store.pause();
      if (page.next === undefined) return;
      page = await ownRows(this.store, root, id, page.next);
    }
  }
}
