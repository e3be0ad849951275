/**
 * A copy-on-write B-tree whose nodes are extents of packs. Keys and values have one character for each byte. An item of
 * a branch is the first key of a child, with the child's extent as its value. A merge drops empty nodes and joins
 * changed neighbours, and leaves every other node as it is, however small.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { inParallel } from '../../../base/async/in-parallel.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { countBelow, rank } from '../../../base/data/sorted.js';
import { NODE_CACHE_BYTES, TREE_NODE_BYTES } from '../limits.js';
import { type PackExtent, getExtent, putPackExtent } from './packs/pack-format.js';
import { ignoreDamage, type PackReader } from './packs/pack-reader.js';
import type { PackWriter } from './packs/pack-writer.js';

/** The children of one branch that are updated at a time. */
const MERGE_WIDTH = 8;

/** The encoded extent of a node. It is empty for the empty tree. */
export type NodeRef = string;

/** Sorted keys, and the value of each at the same position. */
export interface Items {
  readonly keys: string[];
  readonly values: string[];
}

export interface TreeNode extends Items {
  /** The node's height in the tree, which is 0 for a leaf. */
  readonly height: number;
}

/** Rows of one leaf, and the key from which more may follow. */
export interface TreePage extends Items {
  readonly next: string | undefined;
  /** The rows up to `next` cannot be read. */
  readonly isDamaged?: boolean;
}

/** A batch of changes of rows that waits to be merged into a tree. */
export class Edits {
  /** Undefined deletes the row. */
  readonly rows = new Map<string, string | undefined>();
  /** The end of each range that is emptied before `rows` apply, by its start. The ranges must not overlap. */
  readonly cleared = new Map<string, string>();
  bytes = 0;

  set(key: string, value: string | undefined): void {
    this.rows.set(key, value);
    this.bytes += key.length + (value?.length ?? 0);
  }
}

const ITEM_HEAD_BYTES = 5;
/** Even with the longest keys, each level has fewer nodes than the one below. */
const BRANCH_ITEMS_MIN = 4;

export const nodeExtent = (ref: NodeRef): PackExtent => getExtent(new ByteReader(Buffer.from(ref, 'latin1')));
const isSame = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((each, at) => each === b[at]);

/** Encodes the two lengths in two and three bytes, the lowest byte first. */
function itemHead(keyBytes: number, valueBytes: number): string {
  return String.fromCharCode(
    keyBytes & 0xff,
    keyBytes >> 8,
    valueBytes & 0xff,
    (valueBytes >> 8) & 0xff,
    valueBytes >> 16,
  );
}

/** @throws DecodeError */
function decodeNode(content: Buffer): TreeNode {
  const reader = new ByteReader(content);
  const text = content.toString('latin1');
  const node: TreeNode = { height: reader.u8(), keys: [], values: [] };
  for (let at = 1; at < content.length;) {
    const start = at + ITEM_HEAD_BYTES;
    const middle = start > content.length ? Infinity : start + content.readUInt16LE(at);
    const end = middle > content.length ? Infinity : middle + content.readUIntLE(at + 2, 3);
    const key = text.slice(start, middle);
    if (end > content.length || key <= (node.keys.at(-1) ?? '')) throw new DecodeError('invalid node of a tree');
    node.keys.push(key);
    at = end;
    node.values.push(text.slice(middle, at));
  }
  return node;
}

/** Reads any tree of a repository. Its methods throw a DecodeError for a node that is authentic but invalid. */
export class Trees {
  readonly #nodes = new LRUCache<NodeRef, TreeNode>({ maxSize: NODE_CACHE_BYTES });

  constructor(private readonly packs: PackReader) {}

  async node(ref: NodeRef): Promise<TreeNode> {
    let node = this.#nodes.get(ref);
    if (node !== undefined) return node;
    if (ref === '') return { height: 0, keys: [], values: [] };
    const content = await this.packs.readCached(nodeExtent(ref));
    node = this.#nodes.get(ref) ?? decodeNode(content);
    this.#nodes.set(ref, node, { size: Math.max(content.length, TREE_NODE_BYTES / 4) });
    return node;
  }

  /** Returns undefined if the node's pack is damaged. */
  readableNode(ref: NodeRef): Promise<TreeNode | undefined> {
    return this.node(ref).catch(ignoreDamage);
  }

  /**
   * Returns the first rows from `from` up to `to`. There may be none although more follow.
   * @param skipsDamage returns a damaged page for a node that cannot be read
   */
  async page(root: NodeRef, from: string, to: string, skipsDamage = false): Promise<TreePage> {
    let next: string | undefined;
    for (let ref = root, height = -1; ;) {
      let node = this.#nodes.get(ref);
      node ??= skipsDamage ? await this.readableNode(ref) : await this.node(ref);
      if (node === undefined) return { keys: [], values: [], next, isDamaged: true };
      if (height >= 0 && node.height !== height) throw new DecodeError('invalid height in a tree');
      if (node.height === 0) {
        const start = countBelow(node.keys, from);
        const end = countBelow(node.keys, to);
        return { keys: node.keys.slice(start, end), values: node.values.slice(start, end), next };
      }

      const at = Math.max(1, rank(node.keys, from));
      if ((node.keys[at] ?? to) < to) next = node.keys[at];
      ref = node.values[at - 1] ?? '';
      height = node.height - 1;
    }
  }

  /** Yields all pages of a range, also the damaged ones. */
  async *readablePages(root: NodeRef, from = '', to = '\xff'): AsyncGenerator<TreePage, void, undefined> {
    for (let next: string | undefined = from; next !== undefined;) {
      const page: TreePage = await this.page(root, next, to, true);
      yield page;
      next = page.next;
    }
  }

  async *rows(
    root: NodeRef,
    from: string,
    to: string,
  ): AsyncGenerator<readonly [key: string, value: string], void, undefined> {
    for (let next: string | undefined = from; next !== undefined;) {
      const page: TreePage = await this.page(root, next, to);
      for (const [at, key] of page.keys.entries()) yield [key, page.values[at] ?? ''];
      next = page.next;
    }
  }
}

/** Applies one batch of edits to a tree. The new nodes can be read once the writer has been flushed. */
export class TreeMerge {
  readonly #keys: string[];
  readonly #starts: string[];
  readonly #scratch = new ByteWriter();

  /** @param onRow is called with 1 for each row that is added, and with -1 for each that is replaced or removed */
  constructor(
    private readonly store: { readonly trees: Trees; pause(): Promise<void> },
    private readonly writer: PackWriter,
    private readonly edits: Edits,
    private readonly onRow: (key: string, value: string, sign: 1 | -1) => void,
  ) {
    this.#keys = [...edits.rows.keys()].sort();
    this.#starts = [...edits.cleared.keys()].sort();
  }

  async into(root: NodeRef): Promise<NodeRef> {
    const node = await this.store.trees.node(root);
    let items = await this.#merge(node, '', undefined);
    if (items === undefined) return root;
    for (let { height } = node; items.keys.length > 0; height++) {
      if (height > 0 && items.keys.length === 1) return items.values[0] ?? '';
      const above: Items = { keys: [], values: [] };
      await this.#write(items, height, above);
      items = above;
    }
    return '';
  }

  #isCleared(key: string): boolean {
    const start = this.#starts[rank(this.#starts, key) - 1];
    return start !== undefined && key < (this.edits.cleared.get(start) ?? '');
  }

  #touches(from: string, to: string | undefined): boolean {
    const has = (keys: readonly string[]): boolean => countBelow(keys, from) < countBelow(keys, to);
    return has(this.#keys) || has(this.#starts) || this.#isCleared(from);
  }

  /** Returns the new items of a node that is responsible for these keys, or undefined if they stay the same. */
  async #merge(node: TreeNode, from: string, to: string | undefined): Promise<Items | undefined> {
    const items = node.height === 0 ? this.#mergeLeaf(node, from, to) : await this.#mergeBranch(node, from, to);
    return isSame(items.keys, node.keys) && isSame(items.values, node.values) ? undefined : items;
  }

  #mergeLeaf({ keys, values }: TreeNode, from: string, to: string | undefined): Items {
    const items: Items = { keys: [], values: [] };
    const end = countBelow(this.#keys, to);
    for (let old = 0, edit = countBelow(this.#keys, from); old < keys.length || edit < end;) {
      const oldKey = keys[old];
      const editKey = edit < end ? this.#keys[edit] : undefined;
      const key = oldKey === undefined || (editKey !== undefined && editKey < oldKey) ? (editKey ?? '') : oldKey;
      const before = key === oldKey ? values[old] : undefined;
      if (key === oldKey) old++;
      if (key === editKey) edit++;

      let after = before;
      if (key === editKey) after = this.edits.rows.get(key);
      else if (this.#isCleared(key)) after = undefined;
      if (before !== undefined && before !== after) this.onRow(key, before, -1);
      if (after === undefined) continue;
      if (before !== after) this.onRow(key, after, 1);
      items.keys.push(key);
      items.values.push(after);
    }
    return items;
  }

  async #mergeBranch({ height, keys, values }: TreeNode, from: string, to: string | undefined): Promise<Items> {
    const children = values.map((ref, at) => ({
      ref,
      at,
      from: at === 0 ? from : (keys[at] ?? ''),
      to: keys[at + 1] ?? to,
    }));
    const merged = new Map<number, Items | undefined>();
    const touched = children.filter((child) => this.#touches(child.from, child.to));
    await inParallel(touched, MERGE_WIDTH, async (child) => {
      const node = await this.store.trees.node(child.ref);
      const changed = await this.#merge(node, child.from, child.to);
      merged.set(child.at, changed);
    });

    const items: Items = { keys: [], values: [] };
    const neighbours: Items[] = [];
    const writeNeighbours = (): Promise<void> => {
      const all = neighbours.splice(0);
      return this.#write(
        { keys: all.flatMap((each) => each.keys), values: all.flatMap((each) => each.values) },
        height - 1,
        items,
      );
    };
    for (const { ref, at } of children) {
      const changed = merged.get(at);
      if (changed !== undefined) {
        neighbours.push(changed);
      } else {
        if (neighbours.length > 0) await writeNeighbours();
        items.keys.push(keys[at] ?? '');
        items.values.push(ref);
      }
    }
    await writeNeighbours();
    return items;
  }

  /** Writes the items as nodes of about equal size, and adds those to `above`. */
  async #write({ keys, values }: Items, height: number, above: Items): Promise<void> {
    const bytesOf = (at: number): number => ITEM_HEAD_BYTES + (keys[at]?.length ?? 0) + (values[at]?.length ?? 0);
    const total = keys.reduce((sum, _, at) => sum + bytesOf(at), 0);
    const aim = total / Math.ceil(total / TREE_NODE_BYTES);
    for (let at = 0; at < keys.length;) {
      const first = at;
      const parts = [String.fromCharCode(height)];
      const itemsMin = height === 0 ? 1 : BRANCH_ITEMS_MIN;
      let bytes = 0;
      while (at < keys.length) {
        const isFull = bytes >= aim || bytesOf(at) > TREE_NODE_BYTES;
        if (isFull && at - first >= itemsMin) break;
        const key = keys[at] ?? '';
        const value = values[at] ?? '';
        parts.push(itemHead(key.length, value.length), key, value);
        bytes += bytesOf(at);
        at++;
      }

      above.keys.push(keys[first] ?? '');
      const extent = this.writer.append(Buffer.from(parts.join(''), 'latin1'));
      const ref = putPackExtent(this.#scratch.reset(), extent).view().toString('latin1');
      above.values.push(ref);
      await this.writer.room();
      await this.store.pause();
    }
  }
}
