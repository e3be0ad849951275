/** A partition whose leader a test replaces, and its mounts. They use real sockets, and a clock that the test moves. */
import { mkdtemp, rm } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { MiB } from '../../../src/base/limits.js';
import type { FileServer } from '../../../src/cluster/files/leader/file-server.js';
import type { PartitionsOptions } from '../../../src/cluster/files/mount/partitions.js';
import type { RemoteNamespace } from '../../../src/cluster/files/mount/remote-namespace.js';
import { connectLocally } from '../../../src/cluster/peers/wire.js';
import type { LockRequest } from '../../../src/frontend/api/shared-files.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { O_RDONLY, O_RDWR, openPool, root, ROOT, type Pool } from '../../engine/namespace/fixture.js';
import { connectMount, leadLocally } from './local-leader.js';

export const O_APPEND = 0o2000;
export const O_EXCL = 0o200;
const STEP_MS = 50;

/** An inode and a handle. */
export type File = [number, number];

export class TestMount {
  readonly namespace: RemoteNamespace;
  /** The notifications that the kernel has received. */
  readonly dropped: string[] = [];
  #socket: Socket | undefined;
  #isCut = false;

  constructor(partition: Partition, options: Partial<PartitionsOptions>) {
    const attempt = async (): Promise<Socket> => {
      if (this.#isCut) throw new OperatingError('ENOTCONN', 'the link is cut');
      this.#socket = await connectLocally(partition.path);
      return this.#socket;
    };
    this.namespace = connectMount(partition.path, { ...options, peers: { clock: partition.clock, attempt } });
    this.namespace.shared.attach({
      dropInode: async (ino, pages) => this.dropped.push(`${pages ? 'pages' : 'attributes'} ${ino}`) > 0,
      extend: async (ino, size) => this.dropped.push(`size ${size} of ${ino}`),
      dropName: async (_parent, name) => this.dropped.push(`name ${name}`) > 0,
    });
  }

  get sentBytes(): number {
    return this.#socket?.bytesWritten ?? 0;
  }

  get isLeased(): boolean {
    return this.namespace.partitions.root.link.leaseLeftMs > 0;
  }

  disconnect(): void {
    this.#socket?.destroy();
  }

  /** Neither side learns of it. */
  cut(): void {
    this.#isCut = true;
    this.#socket?.cork();
  }

  heal(): void {
    this.#isCut = false;
    this.disconnect();
  }

  async create(name: string, flags = O_RDWR): Promise<File> {
    const { attributes, handle } = await this.namespace.create(ROOT, name, 0o644, flags, root);
    return [attributes.ino, handle];
  }

  async open(ino: number, flags = O_RDONLY): Promise<File> {
    return [ino, await this.namespace.open(ino, flags, root)];
  }

  write(file: File, offset: number | 'end', text: string): Promise<number> {
    const appends = offset === 'end';
    return this.namespace.write(...file, appends ? 0 : offset, Buffer.from(text), {
      ...root,
      appends,
      writesDirectly: appends,
    });
  }

  async read(file: File): Promise<string> {
    return Buffer.concat((await this.namespace.read(...file, 0, MiB)).pieces).toString('latin1');
  }

  lock([ino, handle]: File, lock: Partial<LockRequest> = {}, interrupted?: AbortSignal): Promise<void> {
    const whole = { owner: 1n, start: 0n, end: 2n ** 63n - 1n, pid: 1, isFlock: false, isExclusive: true };
    return this.namespace.shared.setLock(ino, { ...whole, handle, unlocks: false, ...lock }, interrupted);
  }
}

export class Partition {
  readonly clock = new ManualClock();
  confirm: () => Promise<void> = () => Promise.resolve();
  pool!: Pool;
  readonly #mounts: TestMount[] = [];
  #server: FileServer | undefined;
  readonly #entries: Pool['log']['entries'][number][] = [];
  #epoch = 0;
  #hanging: PromiseWithResolvers<void> | undefined;

  private constructor(
    private readonly t: Test,
    readonly path: string,
  ) {}

  static async create(t: Test): Promise<Partition> {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-files-'));
    const partition = new Partition(t, join(folder, 'files'));
    await partition.#lead();
    t.teardown(async () => {
      await partition.pass(Promise.all(partition.#mounts.map(({ namespace }) => namespace.close())));
      await partition.pass(partition.#stop());
      await rm(folder, { recursive: true });
    });
    return partition;
  }

  unconnectedMount(options: Partial<PartitionsOptions>): TestMount {
    const mount = new TestMount(this, options);
    this.#mounts.push(mount);
    return mount;
  }

  /** Resolves with a mount that has a lease. */
  async mount(options: Partial<PartitionsOptions> = {}): Promise<TestMount> {
    const mount = this.unconnectedMount(options);
    await mount.namespace.partitions.root.link.connection();
    while (!mount.isLeased) await systemClock.sleep(1);
    return mount;
  }

  /** Lets the leader make changes, but answer none. */
  hang(): void {
    const hanging = Promise.withResolvers<void>();
    hanging.promise.catch(() => undefined);
    this.#hanging = hanging;
    this.pool.index.durable = () => hanging.promise;
  }

  /** The next leader has all that the last one has committed. */
  async replaceLeader(): Promise<void> {
    await this.pass(this.#stop());
    await this.#lead();
  }

  /** Moves the clock until `work` has settled. */
  async pass<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    work.finally(() => (isSettled = true)).catch(() => undefined);
    const isPending = (): boolean => !isSettled;
    await this.clock.advance(0);
    while (isPending()) await this.advance(STEP_MS);
    return work;
  }

  async advance(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= STEP_MS) await this.clock.advance(STEP_MS);
  }

  async #stop(): Promise<void> {
    const closed = this.#server?.close();
    this.#hanging?.reject(new OperatingError('ESTALE', 'another node leads'));
    await closed;
    if (this.#hanging !== undefined) this.pool.index.durable = () => Promise.resolve();
    this.#hanging = undefined;
  }

  async #lead(): Promise<void> {
    const { clock } = this;
    if (this.#epoch > 0) this.#entries.push(...this.pool.log.entries);
    const earlier = this.#epoch === 0 ? {} : { storage: this.pool.storage, entries: this.#entries };
    this.#epoch++;
    this.pool = await openPool(this.t, { ...earlier, epoch: this.#epoch });
    const options = { clock, confirm: () => this.confirm() };
    this.#server = await leadLocally(this.pool.namespace, this.path, options);
  }
}
