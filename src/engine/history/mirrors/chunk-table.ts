/** Maps the hashes of the chunks in a spool to their offsets, in 16 bytes for each. A hash only proposes a chunk. */
import { checksum } from '../../../base/native/checksums.js';
import { DEDUP_REFERENCES_MAX } from '../../namespace/limits.js';
import { isWorthRemembering } from './sent-ranges.js';

/**
 * The chunks that a receiver remembers, at 16 bytes each. They describe 4 TiB of large files, or two million small
 * ones.
 */
const SPOOLED_CHUNKS_MAX = 2 ** 22;
/** A full table has chains of 16 chunks. */
const CHAINS = SPOOLED_CHUNKS_MAX / 16;
const CHAIN_STEPS_MAX = 64;
/**
 * An entry is the rest of the hash, the next entry of its chain, the number of its blob, and its offset in that. Entry
 * 0 ends a chain.
 */
const FIELDS = 4;
const BLOCK_ENTRIES = 4096;
export const HASH_BYTES = 6;

export const hashChunk = (chunk: Buffer): number => checksum(chunk).readUIntLE(0, HASH_BYTES);

export class ChunkTable {
  readonly #chains = new Uint32Array(CHAINS);
  readonly #blocks: Uint32Array[] = [];
  #size = 0;
  /** Where each blob begins in the spool, and at most how many extents will refer to it. */
  readonly #starts: number[] = [];
  readonly #uses: number[] = [];

  constructor(private readonly usesMax = DEDUP_REFERENCES_MAX) {}

  /**
   * Chunks must come in the order of the spool.
   * @param blobStart the offset in the spool at which the chunk's blob begins
   */
  add(hash: number, blobStart: number, offset: number, bytes: number): void {
    if (!isWorthRemembering(bytes, this.#size / SPOOLED_CHUNKS_MAX)) return;
    if (this.#starts.at(-1) !== blobStart) this.#starts.push(blobStart);
    this.#size++;
    const entry = this.#size;
    const chain = hash % CHAINS;
    const blob = this.#starts.length - 1;
    const blockIndex = Math.floor(entry / BLOCK_ENTRIES);
    this.#blocks[blockIndex] ??= new Uint32Array(BLOCK_ENTRIES * FIELDS);
    const block = this.#blocks[blockIndex];
    block.set(
      [Math.floor(hash / CHAINS), this.#chains[chain] ?? 0, blob, offset - blobStart],
      (entry % BLOCK_ENTRIES) * FIELDS,
    );
    this.#chains[chain] = entry;
    this.#uses[blob] = (this.#uses[blob] ?? 0) + 1;
  }

  /**
   * Returns the offset of the last chunk with this hash, and counts a use of its blob. A blob that has too many is not
   * proposed.
   */
  take(hash: number): number | undefined {
    // A sender can choose chunks that all fall into one chain.
    for (let entry = this.#chains[hash % CHAINS] ?? 0, steps = 0; entry !== 0 && steps < CHAIN_STEPS_MAX; steps++) {
      const at = (entry % BLOCK_ENTRIES) * FIELDS;
      const [rest, next = 0, blob = 0, offset = 0] =
        this.#blocks[Math.floor(entry / BLOCK_ENTRIES)]?.subarray(at, at + FIELDS) ?? [];
      if (rest === Math.floor(hash / CHAINS)) {
        const uses = (this.#uses[blob] ?? 0) + 1;
        this.#uses[blob] = uses;
        return uses > this.usesMax ? undefined : (this.#starts[blob] ?? 0) + offset;
      }
      entry = next;
    }
    return undefined;
  }
}
