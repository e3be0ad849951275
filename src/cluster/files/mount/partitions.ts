/** Connects a mount with the partitions that it shows, each when it is first used. */
import type { Clock } from '../../../base/async/clock.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { BLOB_BYTES_MAX, FUSE_IO_BYTES_MAX } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { DirectStores } from '../../../data/storage/direct/direct-stores.js';
import type { FileCaller, Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { KernelNotifier } from '../../../frontend/api/shared-files.js';
import { FILE_CALLS_MAX, UNSAVED_BYTES_MAX } from '../limits.js';
import { DirectData } from './direct-data.js';
import { PARTITION_INODES, partitionOfInode } from './inode-numbers.js';
import { KernelCaches } from './kernel-caches.js';
import { LeaderLink, type LeaderLinkOptions, type LinkUser } from './leader-link.js';
import type { MountRecord } from './mount-record.js';
import { hasWriter, OpenInodes } from './open-inodes.js';
import { RemotePartition } from './remote-partition.js';
import { WriteJournal } from './write-journal.js';

export interface PartitionsOptions extends Pick<LeaderLinkOptions, 'peers'> {
  readonly hello: Omit<LeaderLinkOptions['hello'], 'mount'>;
  /** The partition whose root is that of the mount. */
  readonly partition: number;
  /** Is given for the mount of a whole cluster, and returns the number of its partitions. */
  readonly countPartitions?: (() => number) | undefined;
  readonly record: MountRecord;
  readonly stores?: Pick<DirectStores, 'send' | 'read'> | undefined;
  readonly log: Log;
}

const notCached = (): Promise<boolean> => Promise.resolve(false);
const NO_KERNEL: KernelNotifier = { dropInode: notCached, extend: notCached, dropName: notCached };

export class MountedPartitions {
  /** Is called when a leader reports that the locks of a file have changed. */
  onLocksChanged: (ino: Ino) => void = () => undefined;
  readonly clock: Clock;
  readonly record: MountRecord;
  readonly inodes: OpenInodes;
  readonly direct: DirectData;
  readonly #partitions = new Map<number, RemotePartition>();
  readonly #buffers: BufferPool;
  readonly #readBuffers: BufferPool;
  readonly #attached = Promise.withResolvers<void>();
  #kernel = NO_KERNEL;

  constructor(private readonly options: PartitionsOptions) {
    const { clock } = options.peers;
    this.clock = clock;
    this.record = options.record;
    // Before its first request, the kernel of a new mount has nothing.
    if (!this.record.isInherited) this.#attached.resolve();
    this.#readBuffers = new BufferPool(FUSE_IO_BYTES_MAX, { keepMax: FILE_CALLS_MAX, resting: { keepMax: 0, clock } });
    this.direct = new DirectData(options.stores, this.#readBuffers);
    this.#buffers = new BufferPool(BLOB_BYTES_MAX, {
      keepMax: UNSAVED_BYTES_MAX / BLOB_BYTES_MAX,
      resting: { keepMax: 0, clock },
    });
    const newChangeId = (): string => this.changeId('commit');
    const journal = new WriteJournal(this.record);
    const resources = { clock, direct: this.direct, buffers: this.#buffers, journal, newChangeId };
    this.inodes = new OpenInodes(resources, options.log);
  }

  attach(kernel: KernelNotifier): void {
    this.#kernel = kernel;
    this.#attached.resolve();
  }

  /** The number of partitions in the mount's tree. */
  get count(): number {
    return this.options.countPartitions?.() ?? 1;
  }

  get isWholeCluster(): boolean {
    return this.options.countPartitions !== undefined;
  }

  get root(): RemotePartition {
    return this.get(this.options.partition);
  }

  get used(): RemotePartition[] {
    return [...this.#partitions.values()];
  }

  of(ino: Ino): RemotePartition {
    return this.isWholeCluster ? this.get(partitionOfInode(ino)) : this.root;
  }

  get(number: number): RemotePartition {
    return this.#partitions.get(number) ?? this.#connect(number);
  }

  newHandle(): OpenHandle {
    return this.record.nextNumber();
  }

  /** Returns the id of a change. That of a request is the same if the kernel sends it to the next process again. */
  changeId(call: string, caller?: FileCaller): string {
    const request = caller?.number?.();
    return request === undefined ? `${this.record.nextNumber()}` : `${call} ${request}`;
  }

  async close(): Promise<void> {
    await Promise.all(this.used.map(({ link }) => link.close()));
    this.#buffers.close();
    this.#readBuffers.close();
  }

  #connect(number: number): RemotePartition {
    const { peers, hello, record } = this.options;
    const { inodes, clock } = this;
    const openInodes = (): Ino[] => inodes.all.filter((each) => each.partition === partition).map(({ ino }) => ino);
    const kernel = new KernelCaches({
      clock,
      kernel: {
        dropInode: (ino, pages) => this.#attached.promise.then(() => this.#kernel.dropInode(ino, pages)),
        extend: (ino, size) => this.#kernel.extend(ino, size),
        dropName: (parent, name) => this.#kernel.dropName(parent, name),
      },
      isOpen: (ino) => inodes.inode(ino) !== undefined,
      openInodes,
    });
    const linkOptions = { peers, partition: number, hello: { ...hello, mount: record.id }, record };
    const dropped = this.#attached.promise.then(() => (record.isInherited ? partition.dropCache() : undefined));
    const user = this.#userOf(() => partition);
    const link = new LeaderLink(linkOptions, user, dropped);
    const partition: RemotePartition = new RemotePartition(
      link,
      kernel,
      this.isWholeCluster ? number * PARTITION_INODES : 0,
    );
    this.#partitions.set(number, partition);
    return partition;
  }

  #userOf(partition: () => RemotePartition): LinkUser {
    const { inodes } = this;
    return {
      calls: {
        ...this.direct.calls,
        recall: (recall) => partition().recall(recall),
        save: (ino) => this.#save(partition().mountIno(ino)),
        retryLocks: (ino) => this.onLocksChanged(partition().mountIno(ino)),
      },
      openFiles: () => inodes.listOpen(partition()),
      dropCache: () => partition().dropCache(),
      hasLocks: () => inodes.all.some((inode) => inode.hasLocks && inode.partition === partition()),
      hasWriters: () => inodes.all.some((inode) => inode.partition === partition() && hasWriter(inode)),
      onSessionLost: () => inodes.loseSession(partition()),
      onResumed: (lockedInodes) => {
        const locked = new Set(lockedInodes.map((ino) => partition().mountIno(ino)));
        for (const inode of inodes.all) {
          if (inode.partition === partition()) inode.hasLocks = locked.has(inode.ino);
        }
      },
    };
  }

  /** The kernel first sends the pages that programs have changed through a mapping. */
  async #save(ino: Ino): Promise<void> {
    await this.#kernel.dropInode(ino, true);
    await this.inodes.inode(ino)?.writer.save();
  }
}
