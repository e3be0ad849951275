/** Finds the points and the files that depend on what cannot be read. */
import { DecodeError } from '../../../base/data/bytes.js';
import type { MissingFiles } from '../../../engine/namespace/api/missing-files.js';
import { IdSet } from '../../../base/data/id-set.js';
import { DAMAGED_PACKS_MAX, VISITED_MAX } from '../limits.js';
import type { TreeReference } from './log.js';
import { detachNodeRef } from './marks.js';
import { type PackId, type PackRanges, subtract } from './packs/pack-format.js';
import type { RepositoryDependencies } from './dependencies.js';
import { PointWalk } from './point-walk.js';
import { decodePiece, rowKind, type BackupFilePiece, ROW } from './rows.js';
import type { NodeRef } from './tree.js';

export class DamagedPoints {
  readonly #lacking = new Map<PackId, PackRanges>();
  /** Points share most of their nodes. */
  readonly #verdicts = new Map<NodeRef, boolean>();

  constructor(private readonly store: RepositoryDependencies) {}

  /** Notes the ranges of a pack that cannot be read. Past the limit, all data counts as unreadable. */
  add(id: PackId, lacking: PackRanges): void {
    if (this.#lacking.size < DAMAGED_PACKS_MAX) this.#lacking.set(id, lacking);
  }

  /** Returns the range of the file that holds the unreadable bytes of a piece. */
  #gapOf({ offset, bytes, extent }: BackupFilePiece): { start: number; end: number } | undefined {
    if (extent === undefined || this.#lacking.size >= DAMAGED_PACKS_MAX) return { start: offset, end: offset + bytes };
    const lacking = this.#lacking.get(extent.pack);
    if (lacking === undefined) return undefined;
    const own = [extent.offset, extent.offset + bytes];
    const readable = subtract(own, lacking);
    const gaps = subtract(own, readable).map((bound) => bound - extent.offset + offset);
    return gaps.length === 0 ? undefined : { start: gaps[0] ?? 0, end: gaps.at(-1) ?? 0 };
  }

  /** Whether anything below a node cannot be read. */
  async isDamaged(ref: NodeRef): Promise<boolean> {
    let verdict = this.#verdicts.get(ref);
    if (verdict !== undefined) return verdict;
    await this.store.pause();
    const node = await this.store.trees.readableNode(ref);
    verdict = node === undefined;
    for (const [at, key] of node?.keys.entries() ?? []) {
      const value = node?.values[at] ?? '';
      if (node?.height !== 0) verdict = await this.isDamaged(value);
      else if (rowKind(key) === ROW.content) verdict = this.#gapOf(decodePiece(key, value)) !== undefined;
      if (verdict) break;
    }
    if (node?.height !== 0 && this.#verdicts.size < VISITED_MAX) this.#verdicts.set(detachNodeRef(ref), verdict);
    return verdict;
  }

  /** Walks a point as a restore does. @throws DecodeError if its tree is inconsistent */
  async filesOf(tree: TreeReference, onNode: () => void): Promise<MissingFiles> {
    const walk = new PointWalk(this.store, tree);
    const damaged = new IdSet();
    let nodes = 0;
    let id = 0;
    for await (const steps of walk.steps()) {
      for (const step of steps) {
        if (step.kind === 'node') {
          nodes++;
          id = step.id;
          onNode();
        } else if (step.kind === 'link' && damaged.has(step.id)) {
          walk.noteMissing({ start: 0, end: Number.MAX_SAFE_INTEGER });
        } else if (step.kind === 'piece') {
          const gap = this.#gapOf(step);
          if (gap === undefined) continue;
          walk.noteMissing(gap);
          damaged.add(id);
        }
      }
    }

    if (nodes !== tree.nodes && walk.missing.count === 0) {
      throw new DecodeError(`it has ${tree.nodes} files, but links to ${nodes}`);
    }
    return walk.missing;
  }
}
