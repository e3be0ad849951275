/**
 * Divides a file's content into the ranges that a base file has too, and the extents that must be read. It reads no
 * data.
 */
import { type Extent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { findSavedSpans, slices, type OffsetSpan, subtractSpans } from '../../namespace/content/saved-ranges.js';
import type { SavedState, RowSource } from '../snapshots/saved-state.js';

/** A file as it is in one state of the tree. */
export interface SentFile {
  readonly state: SavedState;
  readonly row: InodeRow;
  /** The range of a base that the receiver lacks, and so cannot keep. */
  readonly missing?: OffsetSpan | undefined;
}

/** A range of a file to send: an extent that must be read, or a range that the receiver keeps from the base. */
export type ContentPiece = Extent | { readonly kind: 'keep'; readonly offset: number; readonly bytes: number };

/** The pieces of a file's content, in order. The list is complete up to `end`. */
export interface Pieces {
  readonly pieces: readonly ContentPiece[];
  readonly end: number;
}

const keep = ({ start, end }: OffsetSpan): ContentPiece => ({ kind: 'keep', offset: start, bytes: end - start });
const spanOf = ({ offset, bytes }: Extent): OffsetSpan => ({ start: offset, end: offset + bytes });
const isSameContent = ({ row: a }: SentFile, { row: b }: SentFile): boolean =>
  a.ino === b.ino && a.generation === b.generation;

/** Returns true if a file of two states may have other bytes in them. A program can set the time back after a write. */
export async function mayDiffer(a: SentFile, b: SentFile): Promise<boolean> {
  if (a.row.size !== b.row.size || !isSameContent(a, b)) return true;
  return (await a.state.firstSaving(a.row, Math.min(a.state.id, b.state.id))) < Math.max(a.state.id, b.state.id);
}

/**
 * Returns an offset up to which a content was not written between two states. Every byte that was written has a saved
 * range.
 */
async function unwrittenUpTo(
  index: RowSource,
  { state, row }: SentFile,
  base: SentFile,
  start: number,
): Promise<number> {
  let end = Math.min(
    row.size,
    base.row.size,
    base.missing !== undefined && start < base.missing.end ? base.missing.start : Infinity,
  );
  const last = Math.max(state.id, base.state.id);
  for (let id = Math.min(state.id, base.state.id); start < end; id++) {
    id = await state.firstSaving(row, id);
    if (id >= last) break;
    end = (await findSavedSpans(index, row, id, { start, end })).spans[0]?.start ?? end;
  }
  return end;
}

/** Both extents cover the same range. */
function isSame(a: Extent, b: Extent | undefined): boolean {
  if (a.kind === 'inline') return b?.kind === 'inline' && a.data.equals(b.data);
  return b?.kind === 'blob' && a.blob === b.blob && a.blobOffset === b.blobOffset && a.blob !== GIVEN_UP;
}

/** Returns the first pieces from `start` on. The caller holds the lock of the `MetadataStore`. */
export async function readContentPieces(
  index: RowSource,
  file: SentFile,
  base: SentFile | undefined,
  start: number,
): Promise<Pieces> {
  // Most small files have one extent, which a lookup finds without a scan.
  const whole = base === undefined && start === 0 ? await file.state.wholeExtent(file.row) : undefined;
  if (whole?.bytes === file.row.size) return { pieces: [whole], end: whole.bytes };
  const unwritten =
    base !== undefined && isSameContent(file, base) ? await unwrittenUpTo(index, file, base, start) : start;
  if (unwritten > start) return { pieces: [keep({ start, end: unwritten })], end: unwritten };
  const current = await file.state.extents(file.row, { start, end: file.row.size });
  const compared = Math.min(current.end, base?.row.size ?? 0);
  if (base === undefined || start >= compared) return { pieces: current.extents, end: current.end };
  const old = await base.state.extents(base.row, { start, end: compared });
  const end = old.end < compared ? old.end : current.end;
  const kept = slices(
    current.extents,
    subtractSpans(old.extents.map(spanOf), base.missing === undefined ? [] : [base.missing]),
  )
    .filter((extent) => isSame(extent, slices(old.extents, [spanOf(extent)])[0]))
    .map(spanOf);
  const pieces = [...kept.map(keep), ...slices(current.extents, subtractSpans([{ start, end }], kept))];
  return { pieces: pieces.sort((a, b) => a.offset - b.offset), end };
}
