/**
 * Connects the store of a worker with a pool's store in one process. Messages are serialised, and memory is shared, as
 * between processes.
 */
import type { Clock } from '../../../src/base/async/clock.js';
import { OwnCounts } from '../../../src/base/data/counts.js';
import type { OtherPartitions } from '../../../src/frontend/s3/api/partition.js';
import { WorkerChannel } from '../../../src/frontend/s3/remote/channel.js';
import { SLAB_BYTES } from '../../../src/frontend/s3/remote/limits.js';
import type { StoreCalls, StoreNotices } from '../../../src/frontend/s3/remote/protocol.js';
import { RemoteStore } from '../../../src/frontend/s3/remote/remote-store.js';
import type { Slabs } from '../../../src/frontend/s3/remote/shared-memory.js';
import { StoreServer } from '../../../src/frontend/s3/remote/store-server.js';
import type { ObjectStore } from '../../../src/engine/namespace/api/object-store.js';
import { CALLS_PER_TICK } from '../../../src/frontend/s3/workers/worker-process.js';

export class LinkedStore {
  readonly remote: RemoteStore;
  readonly host: StoreServer;
  readonly counts = {
    uploadBytes: new OwnCounts(),
    uploads: new OwnCounts(),
    pieces: new OwnCounts(),
    directPieces: new OwnCounts(),
  };
  /** The messages to the worker wait here while this is set. */
  held: Buffer[] | undefined;
  /** Is called before the owner receives a message, and drops it by returning false. */
  beforeMessage: (() => boolean) | undefined;
  /** Is set by `kill`. */
  killed: Promise<void> | undefined;
  /** The worker's end. */
  readonly channel: WorkerChannel<StoreCalls>;
  readonly #watches: readonly (() => void)[];

  constructor(store: ObjectStore, clock: Clock, others?: OtherPartitions) {
    const memory: ArrayBuffer[] = [];
    const slabs: Slabs = {
      slab: (number) => (memory[number] ??= new ArrayBuffer(SLAB_BYTES)),
      free: (range) => range.fill(0xee),
    };
    const toWorker = (message: Buffer): void => {
      if (this.killed === undefined) this.channel.receive(message);
    };
    const owner = new WorkerChannel<StoreNotices>({
      send: (message) => (this.held === undefined ? toWorker(message) : this.held.push(message)),
      clock,
      callsPerTick: CALLS_PER_TICK,
    });
    const toOwner = (message: Buffer): void => {
      if (this.killed === undefined && this.beforeMessage?.() !== false) owner.receive(message);
    };
    const channel = new WorkerChannel<StoreCalls>({ send: toOwner, clock });
    this.channel = channel;
    let changes = 0;
    let commits = 0;
    const generation = (): number => changes;
    this.remote = new RemoteStore({
      channel,
      slabs,
      blobBytesMax: store.blobBytesMax,
      uploadMemoryBytes: store.uploadMemoryBytes,
      clock,
      counts: (kind) => this.counts[kind],
      generation,
      commits: others === undefined ? () => commits : undefined,
    });
    this.host = new StoreServer({ store, others, channel: owner, slabs, generation });
    this.#watches = [
      store.watch('commits', () => commits++),
      store.watch('settings', () => {
        changes++;
        this.host.settingsChanged();
      }),
    ];
  }

  /** Delivers the messages that were held. */
  release(): void {
    const held = this.held ?? [];
    this.held = undefined;
    for (const message of held) this.channel.receive(message);
  }

  /**
   * Ends the worker, and resolves when the owner has released what it held. Only then do the worker's calls fail with
   * ECONNRESET, because a dead process reuses no buffer.
   */
  kill(): Promise<void> {
    this.killed ??= this.host.close().then(() => {
      for (const cancel of this.#watches) cancel();
      this.remote.close();
      return this.channel.close();
    });
    return this.killed;
  }
}
