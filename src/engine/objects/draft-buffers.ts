/**
 * The buffers in which uploads collect their next blob. With many uploads at once the buffers get smaller, so the
 * memory stays bounded and no upload has to wait for a slow client of another.
 */
import { BufferPool, type BufferMemory, type BufferRest } from '../../base/data/buffers.js';
import { OwnCounts, type Counts } from '../../base/data/counts.js';
import { refuse } from '../../base/errors.js';
import { must } from '../../base/assert.js';
import type { DraftSizes } from '../namespace/api/draft-sizes.js';
import { DRAFTS_MAX } from '../namespace/limits.js';

/**
 * The buffers of uploads may always take as much memory as this many full blobs. Beyond their limit, each upload gets
 * an eighth of a blob.
 */
const DRAFT_BLOBS_IN_MEMORY = 12;
/** Each size is this fraction of a full blob. */
const FRACTIONS = [8, 4, 2, 1];
/** Each pool of smaller buffers keeps free buffers for this many full blobs. */
const BLOBS_KEPT = 2;

export class DraftBuffers {
  /** In ascending order of size. */
  readonly #pools: readonly BufferPool[];
  readonly #bytesMax: number;

  /** The worker processes of a server give `taken` and `users` that they share, and memory that the daemon can read. */
  constructor(
    { blobBytesMax, uploadMemoryBytes }: DraftSizes,
    rest: Omit<BufferRest, 'keepMax'>,
    private readonly taken: Counts = new OwnCounts(),
    private readonly users: Counts = new OwnCounts(),
    memory?: BufferMemory,
  ) {
    this.#bytesMax = Math.max(DRAFT_BLOBS_IN_MEMORY * blobBytesMax, uploadMemoryBytes);
    // Several uploads often end together, and new pages cost as much as hashing them.
    const fullKept = Math.floor(this.#bytesMax / blobBytesMax / 3);
    const resting = { ...rest, keepMax: 0 };
    this.#pools = FRACTIONS.map(
      (fraction) =>
        new BufferPool(Math.ceil(blobBytesMax / fraction), {
          keepMax: fraction === 1 ? fullKept : BLOBS_KEPT * fraction,
          resting,
          memory,
        }),
    );
  }

  /** True if an upload may fill its next buffer while the last one is being stored. */
  get plenty(): boolean {
    return this.taken.get('') <= this.#bytesMax / 3;
  }

  /** True if an upload should keep its full buffers until they make a run, because others would come between them. */
  get allowsRuns(): boolean {
    return this.users.get('') > 1 && this.taken.get('') <= this.#bytesMax / 4;
  }

  /** Counts an upload that will take buffers. @throws OperatingError EAGAIN */
  join(): void {
    if (this.users.get('') >= DRAFTS_MAX) refuse('EAGAIN', `${DRAFTS_MAX} large uploads are in progress`);
    this.users.add('', 1);
  }

  leave(): void {
    this.users.add('', -1);
  }

  /** Returns a buffer for `wanted` bytes, or a smaller one if memory is short. */
  take(wanted: number): Buffer {
    const allowed = Math.min(this.#bytesMax / this.users.get(''), this.#bytesMax - this.taken.get(''));
    const possible = this.#pools.filter(({ bytes }, at) => at === 0 || bytes <= allowed);
    const pool = must(
      possible.find(({ bytes }) => bytes >= wanted) ?? possible.at(-1),
      'the smallest is always possible',
    );
    this.taken.add('', pool.bytes);
    return pool.take();
  }

  give(buffer: Buffer): void {
    this.taken.add('', -buffer.length);
    this.#pools.find(({ bytes }) => bytes === buffer.length)?.give(buffer);
  }

  close(): void {
    for (const pool of this.#pools) pool.close();
  }
}
