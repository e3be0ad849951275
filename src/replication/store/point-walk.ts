/** Lists a point, or a part of it, as the changes that build it. It reads only the tree, and always gives the same order. */
import { Buffer } from 'node:buffer';
import { inParallel } from '../../base/async/in-parallel.js';
import { DecodeError } from '../../base/data/bytes.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { NodeId, Place, StructureChange } from '../../namespace/api/tree-changes.js';
import { IdSet } from '../../namespace/replicas/id-set.js';
import { ENTRIES_AT_ONCE, REQUESTS_MAX, TREE_NODE_BYTES } from '../limits.js';
import type { Tree } from './log.js';
import type { StoreParts } from './parts.js';
import * as rows from './rows.js';
import { type Link, type Piece, ROW, rowKey } from './rows.js';
import type { NodeRef, Page } from './tree.js';

export type Step = StructureChange | (Piece & { readonly kind: 'piece' });

/** A directory, with all its entries or with only one. */
export interface Selection {
  readonly root: NodeRef;
  readonly top: NodeId;
  readonly only?: Link | undefined;
}

const ownRows = (store: StoreParts, root: NodeRef, id: NodeId, from = rowKey(id, ROW.attributes)): Promise<Page> =>
  store.trees.page(root, from, rowKey(id, ROW.name));

/** @throws OperatingError ENOENT or ENOTDIR */
export async function select(store: StoreParts, { root, top }: Tree, path: readonly string[]): Promise<Selection> {
  let selection: Selection = { root, top };
  for (const [depth, name] of path.entries()) {
    const shown = (names: number): string => JSON.stringify(Buffer.from(path.slice(0, names).join('/'), 'latin1').toString());
    if (selection.only !== undefined) throw store.objects.failure('ENOTDIR', `${shown(depth)} is not a directory in this point in time`);
    const key = rows.nameKey(selection.top, name);
    const [value] = (await store.trees.page(root, key, `${key}\0`)).values;
    const found = value === undefined ? undefined : rows.decodeLink(key, value);
    if (found === undefined)
      throw store.objects.failure('ENOENT', `this point in time has no ${shown(depth + 1)}`, 'Give a path from the top of the backup.');
    const { mode } = rows.decodeAttributes((await ownRows(store, root, found.id)).values[0] ?? '');
    selection = isDirectory(mode) ? { root, top: found.id } : { ...selection, only: found };
  }
  return selection;
}

/** Its methods throw a DecodeError for a tree that is inconsistent. */
export class PointWalk {
  /** The directories, and the files that may have several links. */
  readonly #seen = new IdSet();

  constructor(
    private readonly store: StoreParts,
    private readonly selection: Selection,
  ) {}

  /** Yields the steps of one leaf at a time. */
  async *steps(): AsyncGenerator<readonly Step[], void, undefined> {
    const { store } = this;
    const { root, top, only } = this.selection;
    yield* this.#node(top, { kind: 'top' }, await ownRows(store, root, top), []);
    if (only !== undefined) return yield* this.#node(only.id, only.place, await ownRows(store, root, only.id), []);
    const stack: { readonly id: NodeId; from?: string }[] = [{ id: top }];
    for (let directory = stack.pop(); directory !== undefined; directory = stack.pop()) {
      await store.pause();
      const links: Link[] = [];
      let from: string | undefined = directory.from ?? rowKey(directory.id, ROW.name);
      while (from !== undefined && links.length < ENTRIES_AT_ONCE) {
        const page: Page = await store.trees.page(root, from, rowKey(directory.id, ROW.end));
        links.push(...page.keys.map((key, at) => rows.decodeLink(key, page.values[at] ?? '')));
        from = page.next;
      }
      if (from !== undefined) stack.push({ id: directory.id, from });
      const pages = await this.#firstPages(links);
      const directories: NodeId[] = [];
      for (const { id, place, deleted } of links) {
        if (id !== 0) yield* this.#node(id, place, pages.get(id) ?? (await ownRows(store, root, id)), directories);
        else if (place.kind === 'version' && deleted !== undefined) yield [{ kind: 'marker', place, deleted }];
        else throw new DecodeError('a name has no file');
      }
      stack.push(...directories.reverse().map((id) => ({ id })));
    }
  }

  /** Reads the nodes in the order of the tree, however their names are sorted. It leaves out those that are too large to keep. */
  async #firstPages(links: readonly Link[]): Promise<Map<NodeId, Page>> {
    const pages = new Map<NodeId, Page>();
    await inParallel(
      links.map(({ id }) => id).sort((a, b) => a - b),
      REQUESTS_MAX,
      async (id) => {
        if (id === 0) return;
        const page = await ownRows(this.store, this.selection.root, id);
        if (page.values.every((value) => value.length <= TREE_NODE_BYTES)) pages.set(id, page);
        if (pages.size % 64 === 0) await this.store.pause();
      },
    );
    return pages;
  }

  /** @param directories gets the node if it is one */
  async *#node(id: NodeId, place: Place, first: Page, directories: NodeId[]): AsyncGenerator<readonly Step[], void, undefined> {
    const { root, only } = this.selection;
    let page = first;
    // The row that says whether the node has several links may begin the next leaf.
    if (page.keys.length < 2 && page.next !== undefined) {
      const { keys, values, next } = await ownRows(this.store, root, id, page.next);
      page = { keys: [...page.keys, ...keys], values: [...page.values, ...values], next };
    }
    if (page.keys[0] !== rowKey(id, ROW.attributes)) throw new DecodeError('a link has no file');
    const attributes = rows.decodeAttributes(page.values[0] ?? '');
    const isFolder = isDirectory(attributes.mode);
    const hasLinks = !isFolder && only === undefined && rows.kindOf(page.keys[1] ?? '') === ROW.linked;
    if (!isFolder && place.kind === 'top') throw new DecodeError('the top is no directory');
    if (this.#seen.has(id)) {
      if (isFolder || place.kind === 'top') throw new DecodeError('a directory has two links');
      return yield [{ kind: 'link', id, place }];
    }
    if (isFolder || hasLinks) this.#seen.add(id);
    if (isFolder) directories.push(id);
    let end = 0;
    for (let steps: Step[] = [{ kind: 'node', id, place, attributes, base: 0, hasLinks }]; ; steps = []) {
      for (const [at, key] of page.keys.entries()) {
        const [kind, value = ''] = [rows.kindOf(key), page.values[at]];
        if (kind === ROW.xattr) steps.push({ kind: 'xattr', name: rows.xattrName(key), value: Buffer.from(value, 'latin1') });
        else if (kind === ROW.bucket && only === undefined) steps.push({ kind: 'bucket', id, bucket: rows.decodeBucket(value) });
        else if (kind === ROW.content) {
          const piece = rows.decodePiece(key, value);
          if (piece.offset < end || (end = piece.offset + piece.bytes) > attributes.size) throw new DecodeError('invalid range of a file');
          steps.push({ kind: 'piece', ...piece });
        }
      }
      yield steps;
      await this.store.pause();
      if (page.next === undefined) return;
      page = await ownRows(this.store, root, id, page.next);
    }
  }
}
