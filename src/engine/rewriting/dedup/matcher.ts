/** Finds the ranges of a blob that are stored elsewhere too. A hash only proposes an original; the bytes decide. */
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { DuplicateRange } from '../../../metadata/index/schema/dedup-rows.js';
import { bytesOfSpans, subtractSpans } from '../../namespace/content/saved-ranges.js';
import type { RepackSource } from '../../namespace/packing/blob-rewriter.js';
import { sliceCopies, inOrder, storedSpan, withDuplicate } from './copies.js';
import type { ChunkPart, HashTable } from './hash-table.js';
import { hasSameBytes, type Originals } from './originals.js';
import type { DedupRun } from './dependencies.js';

/** A blob that was read and hashed. */
export interface Hashed extends RepackSource {
  readonly storageClass: number;
  readonly data: Buffer;
  readonly chunks: readonly ChunkPart[];
}

export class Matcher {
  constructor(
    private readonly table: HashTable,
    private readonly originals: Originals,
    private readonly run: DedupRun,
  ) {}

  /**
   * Returns ranges of the blob with their likely originals, in order. An original may be an earlier range of this blob,
   * which then has no original itself.
   * @param stays returns false for a copy that is about to be dropped
   */
  async propose(
    { blob, users, storageClass, chunks }: Hashed,
    stays: (copy: DuplicateRange) => boolean,
  ): Promise<DuplicateRange[]> {
    const proposed: DuplicateRange[] = [];
    const isFit = new Map([[blob, false]]);
    const own = new Map<string, DuplicateRange[]>();
    for (const [at, chunk] of chunks.entries()) {
      const name = chunk.key.toString('latin1');
      let known: DuplicateRange[] = [];
      for (const copy of own.get(name) ?? (await this.table.copiesOf(chunk.key))) {
        if (!isFit.has(copy.blob)) {
          isFit.set(copy.blob, await this.#isFit(copy.blob, storageClass, users.length, chunk));
        }
        if (own.has(name) || (isFit.get(copy.blob) === true && stays(copy))) known.push(copy);
      }
      const found = sliceCopies(known, chunk, chunk.blobOffset);
      proposed.push(...found);
      for (const part of unmatched([chunk], found)) known = withDuplicate(known, part);
      own.set(name, known);
      if ((at + 1) % CHANGE_STEP_ROWS === 0) await this.run.pause();
    }
    return proposed;
  }

  async #isFit(blob: BlobId, storageClass: number, references: number, chunk: DuplicateRange): Promise<boolean> {
    const verdict = await this.originals.judge(blob, storageClass, references);
    if (verdict === 'unhealthy') await this.#passOver(blob, [chunk]);
    return verdict === 'fit';
  }

  /** Returns the proposed copies that are intact and have the same bytes, in order. */
  async confirm({ blob, data, storageClass }: Hashed, proposed: readonly DuplicateRange[]): Promise<DuplicateRange[]> {
    const groups = Map.groupBy(proposed, (copy) => copy.blob);
    const confirmed: DuplicateRange[] = [];
    for (const [original, copies] of groups) {
      if (confirmed.length > 0) await this.run.pause();
      const same =
        original === blob
          ? copies.filter((copy) => hasSameBytes(copy, data, data))
          : await this.originals.compare(original, copies, data);
      if (same !== undefined) confirmed.push(...same);
      // An original that was deleted in the meantime is no sign of damage.
      else if ((await this.originals.judge(original, storageClass)) !== 'unfit') await this.#passOver(original, copies);
    }
    return inOrder(confirmed);
  }

  /**
   * The examined blob becomes the original instead. A later run then finds the duplicates in the other one, once that
   * is healed.
   */
  async #passOver(blob: BlobId, copies: readonly DuplicateRange[]): Promise<void> {
    this.run.totals.leftBytes.unhealthy += bytesOfSpans(copies);
    await this.table.record(blob, this.run.number);
  }
}

/** Returns what remains of the parts of chunks in a blob without some of its ranges. */
export function unmatched(chunks: readonly ChunkPart[], duplicates: readonly DuplicateRange[]): ChunkPart[] {
  return chunks.flatMap((chunk) => {
    const found = sliceCopies(duplicates, storedSpan(chunk), chunk.start);
    // Most chunks are matched entirely or not at all.
    if (found.length === 0) return chunk;
    if (bytesOfSpans(found) === chunk.end - chunk.start) return [];
    return subtractSpans([chunk], found).map((part) => ({
      ...part,
      blobOffset: chunk.blobOffset + part.start - chunk.start,
    }));
  });
}
