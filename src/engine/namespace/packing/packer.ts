/**
 * The packer moves small data out of the index. Inline extents, which every voter's log and replica holds in full,
 * become ranges of erasure-coded blobs called packs. It packs in inode order, which keeps files together that were
 * created together.
 *
 * Files that were just committed are packed from memory (fresh-files.ts), before the durable replicas ever see their
 * inline rows. All others are found through a queue in the index (pack-queue.ts). Every few minutes it lets the
 * defragmenter and the repacker run.
 *
 * While disks are offline, small data stays in the index: every voter has a copy, which protects it better than a blob
 * that lacks shards. `BlobWriter.inlineBytesMax` bounds that data.
 */
import { BACKGROUND_INTERVAL_MS, INDEX_WAITERS_MAX, MiB } from '../../../base/limits.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { Mutex } from '../../../base/async/mutex.js';
import { decodeExtent } from '../../../metadata/index/schema/extent-row.js';
import { extentKey } from '../../../metadata/index/schema/tables.js';
import { FreshFiles, type FreshFile } from './fresh-files.js';
import { PackStore, type Packed } from './pack-store.js';
import { type Defragmented, Defragmenter } from './defragmenter.js';
import type { Repacker } from './repacker.js';
import { SmallExtents } from './small-extents.js';
import type { PoolSpace } from '../content/space.js';
import { PACK_BYTES_MAX, PACK_EXTENTS_MAX } from '../limits.js';
import type { RewriterOptions } from './blob-rewriter.js';
import { PackQueue, type Pack } from './pack-queue.js';
import { SavedQueue } from './saved-queue.js';

/** After this many packs the packer checks what else it has to do. */
const PACKS_AT_A_TIME_MAX = 256;
/** The packer starts when this much data waits, or when nothing was written for PACK_IDLE_MS. */
const PACK_WAITING_BYTES_MIN = 2 * MiB;
export const PACK_IDLE_MS = 2000;
/** The time between two passes that defragment files and repack the blobs that are at most half in use. */
const REPACK_INTERVAL_MS = 300_000;
/** The time between two passes that defragment and repack, while small writes never pause, as with a database. */
const REPACK_BUSY_INTERVAL_MS = 1_800_000;

export interface PackerOptions extends RewriterOptions {
  readonly tasks: Supervisor;
  readonly space: PoolSpace;
  readonly repacker: Repacker;
}

/** What a pass has defragmented and repacked. */
export interface Repacked extends Defragmented {
  /** The sparse blobs that were rewritten. */
  readonly sparsePacks: number;
}

export class Packer {
  readonly #options: PackerOptions;
  readonly #packs: PackStore;
  readonly #queue: PackQueue;
  readonly #savedQueue: SavedQueue;
  readonly #defragmenter: Defragmenter;
  readonly #packBytesMax: number;
  readonly #fresh = new FreshFiles();
  readonly #small = new SmallExtents();
  /**
   * An estimate of the bytes committed since the last round. It starts at 1, so that the queue is searched once after a
   * start.
   */
  #waitingBytes = 1;
  #lastMs: number;
  #repackedMs: number;
  readonly #mutex = new Mutex(INDEX_WAITERS_MAX);
  #running = false;
  readonly #packing: Task;
  readonly #repacking: Task;

  constructor(options: PackerOptions) {
    this.#options = options;
    this.#packBytesMax = Math.min(PACK_BYTES_MAX, options.storage.blobBytesMax);
    this.#lastMs = options.clock.monotonicMs();
    this.#repackedMs = this.#lastMs;
    // A file that was packed through the queue must not be packed from memory too.
    this.#packs = new PackStore({ ...options, onPacked: (ino) => this.#fresh.forget(ino) });
    this.#queue = new PackQueue({ ...options, onSkipped: () => (this.#waitingBytes ||= 1) }, this.#small);
    const packBytesMin = options.storage.smallBytesMax;
    this.#savedQueue = new SavedQueue({
      ...options,
      stopped: () => this.#stopped,
      packBytesMin,
      packBytesMax: this.#packBytesMax,
    });
    options.metadataStore.snapshots.onPackable = (key, bytes) => {
      this.#savedQueue.note(key);
      this.#waitingBytes += bytes;
    };
    this.#defragmenter = new Defragmenter({
      ...options,
      packs: this.#packs,
      stopped: () => this.#stopped || !options.storage.storesInFull,
      between: () => this.#keepUp(),
    });
    const { tasks } = options;
    const effect = 'writes';
    const everyMs = BACKGROUND_INTERVAL_MS;
    const retry = { firstMs: REPACK_INTERVAL_MS, maxMs: REPACK_BUSY_INTERVAL_MS };
    this.#packing = tasks.add({
      name: 'packing',
      what: 'packing of small files',
      effect,
      everyMs,
      step: (isRetry) => this.#pack(isRetry),
    });
    this.#repacking = tasks.add({ name: 'repacking', what: 'repacking', effect, retry, step: () => this.repackAll() });
    options.metadataStore.onContent = (ino) => {
      this.#waitingBytes += this.#fresh.forget(ino);
    };
  }

  start(): void {
    this.#packing.start();
  }

  get #stopped(): boolean {
    return this.#packing.stopped;
  }

  /** True if no small data was written recently. */
  get #isIdle(): boolean {
    return this.#options.clock.monotonicMs() - this.#lastMs >= PACK_IDLE_MS;
  }

  async #pack(isRetry: boolean): Promise<void> {
    if (isRetry) return this.packAll();
    if (this.#running) return;
    const bytesMin = this.#isIdle ? this.#options.storage.smallBytesMax : this.#packBytesMax;
    if (this.#fresh.bytes >= bytesMin) {
      await this.#alone(() => this.#packWaiting(bytesMin));
    } else if (
      this.#waitingBytes >= (this.#isIdle ? 1 : PACK_WAITING_BYTES_MIN) &&
      this.#options.storage.storesInFull
    ) {
      await this.packAll();
    } else if (this.#repackDue()) {
      this.#repacking.run();
    }
  }

  /** Records committed inline bytes that could be packed. With `file`, the caller must be an `onCommit` effect. */
  note(bytes: number, file?: FreshFile): void {
    this.#lastMs = this.#options.clock.monotonicMs();
    // With small blobs, one commit may hold more than fits in a pack.
    const isFresh = file !== undefined && file.bytes <= this.#packBytesMax && this.#fresh.add(file);
    if (!isFresh) this.#waitingBytes += bytes;
    if (this.#running || this.#stopped) return;
    // Packing starts at once, because the durable replicas never see rows that are replaced soon enough.
    if (this.#fresh.bytes >= this.#packBytesMax || this.#waitingBytes >= PACK_WAITING_BYTES_MIN) this.#packing.run();
  }

  /** Records the offsets at which a commit wrote inline extents. The caller must be an `onCommit` effect. */
  noteExtents(ino: number, offsets: Iterable<number>): void {
    this.#small.note(ino, offsets);
  }

  /** Records inline bytes that were copied from another file and could be packed. */
  noteCopied(ino: number, bytes: number): void {
    this.#small.forget(ino);
    this.note(bytes);
  }

  /** Runs one round at a time. Closing the namespace waits for it. */
  #alone<T>(work: () => Promise<T>): Promise<T> {
    const running = this.#mutex.enqueue(() => {
      this.#running = true;
      return work().finally(() => (this.#running = false));
    });
    this.#options.tasks.track(running);
    return running;
  }

  /** Packs from memory while at least `bytesMin` wait there. What cannot be packed now is left to the queue. */
  async #packWaiting(bytesMin: number): Promise<void> {
    const fresh = this.#fresh;
    while (!this.#stopped && fresh.bytes >= bytesMin) {
      if (!this.#options.storage.storesInFull) {
        this.#waitingBytes += fresh.clear();
        return;
      }
      const files = fresh.take(this.#packBytesMax, PACK_EXTENTS_MAX);
      let stored = false;
      try {
        const extents = await this.#extentsOf(files);
        stored = extents.length > 0 && (await this.#packs.store(extents));
      } finally {
        if (!stored) {
          for (const { bytes } of files) this.#waitingBytes += bytes;
        }
        fresh.done(files);
      }
      await this.#options.clock.yield();
    }
  }

  /** Returns the extents of taken files. A file that has changed is left to the queue. */
  async #extentsOf(files: readonly FreshFile[]): Promise<Packed[]> {
    const extents: Packed[] = [];
    let blobOffset = 0;
    for (const file of files) {
      const same = (): boolean => this.#fresh.holds(file);
      for (const { offset } of file.extents) {
        const key = extentKey(file.ino, file.generation, offset);
        const got = this.#options.metadataStore.index.get(key);
        const value = got instanceof Promise ? await got : got;
        const extent = value !== undefined && same() ? decodeExtent(offset, value) : undefined;
        if (extent?.kind !== 'inline') break;
        extents.push({ key, data: extent.data, blobOffset, same, last: offset === file.extents.at(-1)?.offset });
        blobOffset += extent.bytes;
      }
    }
    return extents;
  }

  /** Packs everything that is worth packing. */
  packAll(): Promise<void> {
    return this.#alone(() => this.#packAll());
  }

  async #packAll(): Promise<void> {
    const { storage } = this.#options;
    if (!storage.storesInFull) {
      this.#waitingBytes += this.#fresh.clear();
      return;
    }
    this.#waitingBytes = 0;
    await this.#packWaiting(storage.smallBytesMax);
    await this.#packFiles();
    if (!this.#options.metadataStore.features.has('snapshots')) return;
    if (!(await this.#savedQueue.packAll((extents) => this.#packs.store(extents)))) {
      this.#waitingBytes ||= 1;
    }
  }

  async #packFiles(): Promise<void> {
    const { storage } = this.#options;
    let from: Buffer | undefined;
    for (let packs = 0; !this.#stopped; packs++) {
      // Data that is rewritten during packing would keep this loop running forever.
      if (packs === PACKS_AT_A_TIME_MAX) {
        this.#waitingBytes += PACK_WAITING_BYTES_MIN;
        return;
      }
      const pack = await this.#queue.collect(from, this.#packBytesMax);
      const worthIt = pack.bytes >= storage.smallBytesMax;
      if (worthIt) {
        if (!(await this.#storeFound(pack))) return;
      } else if (pack.extents.length === 0) {
        await this.#queue.remove(pack.files);
      }
      // A smaller blob costs more than it saves, so these extents wait for more.
      else {
        this.#queue.putBack(pack.extents);
      }
      if (pack.next === undefined) return;
      from = worthIt || pack.extents.length === 0 ? pack.next : keyAfter(pack.next);
      await this.#options.clock.yield();
    }
  }

  /**
   * Packs between the steps of a repack, which may take minutes. Otherwise a database's writes would pile up in the
   * index.
   */
  async #keepUp(): Promise<void> {
    if (this.#waitingBytes >= PACK_WAITING_BYTES_MIN) await this.#packAll();
    else await this.#packWaiting(this.#packBytesMax);
  }

  /** Returns false if disks went offline. */
  async #storeFound({ extents, files, bytes }: Pack): Promise<boolean> {
    let stored = false;
    try {
      stored = await this.#packs.store(extents, () => this.#queue.remove(files));
    } finally {
      if (!stored) this.#queue.putBack(extents);
    }
    if (!stored) this.#waitingBytes += bytes;
    return stored;
  }

  #repackDue(): boolean {
    const { clock, storage } = this.#options;
    const intervalMs = this.#isIdle ? REPACK_INTERVAL_MS : REPACK_BUSY_INTERVAL_MS;
    return storage.storesInFull && clock.monotonicMs() - this.#repackedMs >= intervalMs;
  }

  /** Rewrites fragmented files, and the blobs that are at most half in use. */
  repackAll(): Promise<Repacked> {
    return this.#alone(async () => {
      const { repacker, meter, clock } = this.#options;
      let sinceMs = clock.monotonicMs();
      // The pause leaves half of the time to other work.
      const pause = async (): Promise<void> => {
        await clock.sleep(clock.monotonicMs() - sinceMs);
        await this.#keepUp();
        sinceMs = clock.monotonicMs();
      };
      try {
        // The defragmenter cannot tell shared data without the back references.
        await meter.survey.complete(pause);
        const defragmented = await this.#defragmenter.run();
        sinceMs = clock.monotonicMs();
        return { ...defragmented, sparsePacks: await repacker.repackSparse(pause) };
      } finally {
        this.#repackedMs = clock.monotonicMs();
      }
    });
  }
}
