/**
 * Finds the ranges of packs that some trees need. If they do not fit in memory, it divides the packs among several
 * passes.
 */
import { Buffer } from 'node:buffer';
import { inParallel } from '../../../base/async/in-parallel.js';
import { isErrno } from '../../../base/errors.js';
import { MARKS_MAX, METADATA_COPIES, REQUESTS_MAX, VISITED_MAX } from '../limits.js';
import type { RepositoryDependencies } from './dependencies.js';
import {
  addRange,
  type PackExtent,
  firstPackId,
  listPacks,
  type PackId,
  type PackRanges,
  packRunNumber,
} from './packs/pack-format.js';
import { ACCOUNTS, decodePiece, rowNodeId, rowKind, ROW } from './rows.js';
import { nodeExtent, type NodeRef, type TreeNode } from './tree.js';

/** What a marked pack costs, in ranges. */
const PACK_MARKS = 8;

export interface MarkOptions {
  /** Gets the failure to read a node. If it returns, marking continues without what lies below that node. */
  readonly onFailure?: (thrown: unknown) => undefined;
  /** Leaves out the packs up to this run. Their nodes refer to no later pack, and are not read. */
  readonly afterRun?: number;
  readonly marksMax?: number | undefined;
  /** Further metadata that is needed. */
  readonly extents?: readonly PackExtent[] | undefined;
}

/**
 * One pass of the mark phase of garbage collection. A pass knows all needed ranges of the packs from `from` up to `to`,
 * and nothing about the other packs.
 */
export class Marks {
  readonly #packs = new Map<PackId, number[]>();
  readonly #withMetadata = new Set<PackId>();
  /** A tree has a range that its sender could not read. */
  hasLostRanges = false;
  #to: PackId | undefined;
  #count = 0;

  private constructor(
    private readonly from: PackId,
    private readonly marksMax: number,
  ) {}

  static async *passes(
    store: RepositoryDependencies,
    roots: readonly NodeRef[],
    options: MarkOptions = {},
  ): AsyncGenerator<Marks, void, undefined> {
    for (let from: PackId | undefined = firstPackId((options.afterRun ?? -1) + 1); from !== undefined;) {
      const marks: Marks = new Marks(from, options.marksMax ?? MARKS_MAX);
      await marks.#walk(store, roots, new Set(), options);
      for (const extent of options.extents ?? []) marks.#mark(extent, true);
      yield marks;
      from = marks.#to;
    }
  }

  /** The packs of this pass that are needed. */
  get packs(): ReadonlyMap<PackId, PackRanges> {
    return this.#packs;
  }

  /** Returns the number of generations that a needed pack should have. */
  copiesOf(id: PackId): number {
    return this.#withMetadata.has(id) ? METADATA_COPIES : 1;
  }

  isInPass(id: PackId): boolean {
    return id >= this.from && (this.#to === undefined || id < this.#to);
  }

  async #walk(
    store: RepositoryDependencies,
    refs: readonly NodeRef[],
    visited: Set<NodeRef>,
    options: MarkOptions,
  ): Promise<void> {
    const read = (ref: NodeRef): Promise<TreeNode | undefined> => store.trees.node(ref).catch(options.onFailure);
    const unknown = refs.filter(
      (ref) => ref !== '' && !visited.has(ref) && packRunNumber(nodeExtent(ref).pack) > (options.afterRun ?? -1),
    );
    for (let at = 0; at < unknown.length; at += REQUESTS_MAX) {
      await store.pause();
      const some = unknown.slice(at, at + REQUESTS_MAX);
      const nodes = await inParallel(some, REQUESTS_MAX, read);
      for (const [index, node] of nodes.entries()) {
        const ref = some[index] ?? '';
        this.#mark(nodeExtent(ref), true);
        if (node === undefined) continue;
        if (visited.size < (node.height === 0 ? VISITED_MAX / 2 : VISITED_MAX)) visited.add(detachNodeRef(ref));
        if (node.height > 0) {
          await this.#walk(store, node.values, visited, options);
        } else {
          node.keys.forEach((key, row) => {
            if (rowKind(key) !== ROW.content) return;
            const { extent } = decodePiece(key, node.values[row] ?? '');
            this.#mark(extent, rowNodeId(key) === ACCOUNTS);
          });
        }
      }
    }
  }

  #mark(extent: PackExtent | undefined, isMetadata: boolean): void {
    this.hasLostRanges ||= extent === undefined;
    if (extent === undefined || !this.isInPass(extent.pack)) return;
    if (isMetadata) this.#withMetadata.add(extent.pack);
    let ranges = this.#packs.get(extent.pack);
    if (ranges === undefined) {
      ranges = [];
      this.#packs.set(extent.pack, ranges);
      this.#count += PACK_MARKS;
    }
    this.#count -= ranges.length / 2;
    addRange(ranges, extent.offset, extent.offset + extent.bytes);
    this.#count += ranges.length / 2;
    if (this.#count <= this.marksMax || this.#packs.size === 1) return;

    const later = [...this.#packs.keys()].sort().slice(Math.ceil(this.#packs.size / 2));
    this.#to = later[0];
    for (const id of later) {
      this.#count -= PACK_MARKS + (this.#packs.get(id)?.length ?? 0) / 2;
      this.#packs.delete(id);
      this.#withMetadata.delete(id);
    }
  }
}

/** Whether a tree can be read, and all the packs that it needs exist. */
export async function isTreeComplete(store: RepositoryDependencies, root: NodeRef): Promise<boolean> {
  try {
    for await (const marks of Marks.passes(store, [root])) {
      let found = 0;
      for await (const page of listPacks(store.objects)) found += page.filter(({ id }) => marks.packs.has(id)).length;
      if (found < marks.packs.size) return false;
    }
    return true;
  } catch (thrown) {
    if (!isErrno(store.failureOf(thrown), 'EBADMSG')) throw thrown;
    return false;
  }
}

/**
 * Returns a copy of a reference that shares no memory with it. A slice of a string would keep its whole node in memory.
 */
export const detachNodeRef = (ref: NodeRef): NodeRef => Buffer.from(ref, 'latin1').toString('latin1');
