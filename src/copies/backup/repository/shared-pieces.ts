/**
 * Converts between `share` changes and pieces. In a repository, files that share data simply have rows with the same
 * extents.
 */
import { rank } from '../../../base/data/sorted.js';
import type { NodeId, ShareChange } from '../../../engine/namespace/api/tree-changes.js';
import { SentRanges } from '../../../engine/history/mirrors/sent-ranges.js';
import type { PackId } from './packs/pack-format.js';
import type { PointWalkStep } from './point-walk.js';
import { decodePiece, type BackupFilePiece, filePieceKey, ROW, rowKey, slicePiece } from './rows.js';
import type { NodeRef, Trees } from './tree.js';

export class SharedPieces {
  /** The pieces that no merge has taken yet, in order, and their ends. The limit on a batch of edits bounds them. */
  readonly #unmerged = new Map<NodeId, { readonly pieces: BackupFilePiece[]; readonly ends: number[] }>();

  /** @param merged resolves with the tree that has all other pieces of the transfer */
  constructor(
    private readonly trees: Trees,
    private readonly baseRoot: NodeRef,
    private readonly merged: () => Promise<NodeRef>,
  ) {}

  add(node: NodeId, piece: BackupFilePiece): void {
    const own = this.#unmerged.get(node);
    if (own === undefined) {
      this.#unmerged.set(node, { pieces: [piece], ends: [piece.offset + piece.bytes] });
      return;
    }
    own.pieces.push(piece);
    own.ends.push(piece.offset + piece.bytes);
  }

  /** Is called when a merge takes the pieces. */
  clear(): void {
    this.#unmerged.clear();
  }

  /** Returns the piece of the sharing file that begins at `start`, or undefined if the source has a hole there. */
  async at({ node, from, offset, bytes, inBase }: ShareChange, start: number): Promise<BackupFilePiece | undefined> {
    const at = from + start - offset;
    const own = inBase === undefined ? this.#unmerged.get(node) : undefined;
    let piece: BackupFilePiece | undefined;
    if (own !== undefined && at >= (own.pieces[0]?.offset ?? 0)) {
      piece = own.pieces[rank(own.ends, at)];
    } else {
      const root = inBase === undefined ? await this.merged() : this.baseRoot;
      piece = await this.#storedPiece(root, node, at);
    }
    if (piece === undefined || piece.offset > at) return undefined;
    return { ...slicePiece(piece, at, from + bytes), offset: start };
  }

  async #storedPiece(root: NodeRef, node: NodeId, at: number): Promise<BackupFilePiece | undefined> {
    const { value: row } = await this.trees
      .rows(root, filePieceKey(node, at + 1), rowKey(node, ROW.content + 1))
      .next();
    return row ? decodePiece(...row) : undefined;
  }
}

/**
 * Returns a function that takes all steps of a walk in order, and replaces the ranges that an earlier piece has had by
 * `share` changes.
 */
export function sharingSteps(): (step: PointWalkStep) => (PointWalkStep | ShareChange)[] {
  const sent = new SentRanges<PackId>();
  let node = 0;
  return (step) => {
    if (step.kind === 'node') node = step.id;
    if (step.kind !== 'piece' || step.extent === undefined) return [step];
    return sent
      .divide(step.extent.pack, step.extent.offset, node, step)
      .map(({ offset, bytes, source }) =>
        source === undefined
          ? { ...step, ...slicePiece(step, offset, offset + bytes) }
          : { kind: 'share', offset, bytes, ...source },
      );
  };
}

/** Returns what a `share` has from an offset of its file on. */
export function sliceShare(change: ShareChange, start: number): ShareChange[] {
  const { offset, bytes, from } = change;
  const skipped = Math.max(0, start - offset);
  return skipped < bytes ? [{ ...change, offset: offset + skipped, bytes: bytes - skipped, from: from + skipped }] : [];
}
