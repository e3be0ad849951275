/**
 * The mount of a partition on a node. It has a process of its own, which forwards every request to the leader
 * (../../cluster/files/). It therefore stays in place when the leader changes or the node restarts, and it needs no
 * key.
 */
import { closeSync } from 'node:fs';
import type { Socket } from 'node:net';
import * as v from 'valibot';
import type { NodeDependencies } from './partition/node-dependencies.js';
import { declaring, type OperationOn } from '../../admin/api/operation.js';
import { OperationTable } from '../../admin/api/table.js';
import { mountSocket } from '../../admin/client/node-mount-client.js';
import { ControlServer } from '../../admin/socket/control-server.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { text, flag, count } from '../../base/data/schemas.js';
import { createCipher } from '../../base/crypto/message-cipher.js';
import { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { retry, steady } from '../../base/tasks/backoff.js';
import { connectEtcd } from '../etcd/connect.js';
import { DirectStores } from '../../data/storage/direct/direct-stores.js';
import { connectWithPoolTimeout } from '../../data/disk/s3/connect.js';
import { nativeIo } from '../../base/native/native-io.js';
import { MountRecord } from '../files/mount/mount-record.js';
import { FILES_SERVICE } from '../files/protocol.js';
import { RemoteNamespace } from '../files/mount/remote-namespace.js';
import { Peers } from '../peers/peers.js';
import { watchCluster, type WatchedCluster } from '../registry/watch-cluster.js';
import { partitionFolders, serviceSocket } from '../../pool/config/cluster-settings.js';
import type { Takeover } from '../../pool/process/takeover.js';
import { MountTakeover } from '../files/mount/takeover.js';
import { MountMembership } from './mount-membership.js';
import { continueMount, openMountMemory, removeMountMemory, type MountMemory } from './mount-memory.js';
import { ensureFolder, type PoolIdentity } from '../../pool/config/folders.js';
import type { MountOptions } from '../../pool/config/mount-options.js';
import { mountSource, partitionName } from '../../pool/config/partition-name.js';
import type { Mount } from '../../frontend/api/mount.js';
import { mountWithBinding } from '../../frontend/bindings.js';
import { endTemporaryLock } from '../../frontend/fuse/mountpoint-lock.js';
import type { StrayFiles } from '../../frontend/fuse/stray-files.js';
import { closeAll, type Closing } from '../../pool/pool.js';
import { endMount, endsByAbort } from '../../pool/process/end-mount.js';
import { takeLocalLock } from './partition/local-lock.js';
import { ignoreInCleanup, ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** The wait between attempts to reach etcd and a leader, when no command waits for the mount. */
const RETRY_MS = 1000;

export interface NodeMountOptions extends Pick<NodeDependencies, 'folders' | 'cluster' | 'log'> {
  readonly pool: string;
  readonly poolId: string;
  readonly isEncrypted: boolean;
  /** The operator has named the cluster, and not one partition. `pool` is then that of partition 0. */
  readonly wholeCluster: boolean;
  readonly mountpoint: string;
  readonly mountOptions: MountOptions;
  /** A command waits for the mount, and can report a failure. */
  readonly attended: boolean;
  /** The mount that a process which has crashed has left to this one. */
  readonly takeover?: Takeover | undefined;
  /** Is called if that mount cannot be continued, so that its connection is no longer kept. */
  readonly mountLost?: () => void;
}

const mountOperation = declaring<NodeMount, object>({});
const answersWithMountpoint = {
  access: 'token',
  changes: false,
  request: {},
  answer: v.object({ mountpoint: v.nullable(text) }),
} as const;

/**
 * The process answers three of a daemon's operations, with the fields that concern a mount. Only its socket serves
 * them.
 */
const MOUNT_OPERATIONS = new OperationTable<OperationOn<NodeMount>>([
  mountOperation({
    name: 'status',
    summary: 'Say where the mount is',
    ...answersWithMountpoint,
    run: async (mount) => ({ mountpoint: await mount.place() }),
  }),
  mountOperation({
    name: 'writers',
    summary: 'Write dirty pages back',
    ...answersWithMountpoint,
    run: (mount) => mount.writeBack().then(() => ({ mountpoint: null })),
  }),
  mountOperation({
    name: 'stop',
    summary: 'Unmount',
    access: 'named',
    changes: true,
    request: { lazy: flag },
    answer: v.object({ pid: count, lost: v.optional(text) }),
    async run(mount, { lazy }) {
      const lost = await mount.stop(lazy);
      return { pid: process.pid, ...(lost !== undefined && { lost }) };
    },
  }),
]);

export class NodeMount {
  /** What the operator should know about the start. */
  readonly notices: string[] = [];
  readonly #options: NodeMountOptions;
  readonly #closers: Closing[] = [];
  #open: { readonly mount: Mount; readonly namespace: RemoteNamespace } | undefined;
  #isStopped = false;
  #stopping: Promise<string | undefined> | undefined;

  constructor(options: NodeMountOptions) {
    this.#options = options;
  }

  /**
   * Mounts the partition. `ended` resolves when the connection has ended and everything is closed.
   * @param beforeMount is called when the leader has answered
   * @throws OperatingError
   */
  async start(beforeMount: () => void): Promise<{ readonly ended: Promise<'unmounted' | 'aborted'> }> {
    try {
      const mount = await this.#mount(beforeMount);
      return { ended: this.#closeAfter(mount) };
    } catch (error) {
      await closeAll(this.#closers).catch(ignoreInCleanup);
      throw error;
    }
  }

  async #closeAfter(mount: Mount): Promise<'unmounted' | 'aborted'> {
    const isAborted = await endsByAbort(mount);
    await this.#stopping?.catch(ignoreReportedElsewhere);
    await closeAll(this.#closers);
    return isAborted && !this.#isStopped ? 'aborted' : 'unmounted';
  }

  /**
   * Resolves with the reason if writes were lost that no sync has reported.
   * @throws OperatingError EBUSY if the mount is in use and `lazy` is false
   */
  async stop(lazy: boolean): Promise<string | undefined> {
    if (lazy) await this.#stopping?.catch(ignoreReportedElsewhere);
    this.#stopping ??= this.#unmount(lazy).finally(() => (this.#stopping = undefined));
    return this.#stopping;
  }

  async #mount(beforeMount: () => void): Promise<Mount> {
    const { folders, pool, cluster, mountpoint, mountOptions, log } = this.#options;
    const { binding, readOnly, allowOther, noExec, noAtime, setId, devices, idMap, nonEmpty, salvage } = mountOptions;
    if (binding !== 'channel' || salvage) {
      const option = salvage ? 'salvage' : `binding=${binding}`;
      throw new OperatingError('EINVAL', `a partition of a cluster cannot be mounted with ${option}`);
    }

    const lock = await takeLocalLock(folders, pool, 'mount').catch((error: unknown) => {
      if (!isErrno(error, 'EBUSY')) throw error;
      throw new OperatingError('EBUSY', `pool "${pool}" is already mounted on this node`, {
        hint: `Run "ostraka unmount ${pool}" first.`,
      });
    });
    this.#closers.push(() => lock.close());

    const { memory, connection } = await this.#openMemory();
    const record = memory?.record ?? new MountRecord(systemRandom);
    const kv = await connectEtcd(cluster.etcd, cluster.name, { log });
    this.#closers.push(() => kv.close());
    const view = await this.#retryIfUnattended(() => watchCluster(kv, systemClock));
    this.#closers.push(() => view.close());
    const membership = new MountMembership(view, cluster);
    membership.check();
    const peers = this.#peersOf(view, membership);
    const attempt = (partition: number, service: string): Promise<Socket> => {
      membership.check();
      return peers.attempt(partition, service);
    };
    // A core dump would hold content and the keys of blobs (I13).
    if (this.#options.isEncrypted) nativeIo().forbidCoreDumps();
    const stores = new DirectStores({ connect: connectWithPoolTimeout, clock: systemClock, random: systemRandom, log });
    const namespace = new RemoteNamespace({
      peers: { clock: peers.clock, attempt },
      partition: cluster.partition,
      countPartitions: this.#options.wholeCluster ? () => view.partitions : undefined,
      hello: { node: cluster.node.name, readOnly, setId, devices },
      record,
      stores,
      log,
    });
    this.#closers.push(() => stores.close());
    this.#closers.push(() => peers.close());
    this.#closers.push(() => namespace.close());
    const takeover = new MountTakeover(namespace.partitions, record);
    if (record.isInherited) await takeover.reopen(memory?.state.inherited().files ?? [], 1000 * process.uptime());
    // A trial connection fails sooner than a call of the mount would, and says why.
    await this.#retryIfUnattended(async () => {
      const socket = await peers.connect(cluster.partition, FILES_SERVICE);
      socket.destroy();
    });
    const { session } = await this.#retryIfUnattended(() => namespace.partitions.root.link.connection());

    if (memory !== undefined) {
      const keys = session.journalKey && new PoolKeys(session.journalKey);
      const cipher = createCipher('mount-journal', { keys, random: systemRandom });
      namespace.partitions.inodes.journal.place = { folder: memory.journalFolder, cipher };
    }
    if (record.isInherited) await takeover.restoreWrites();

    beforeMount();
    const describe = namespace.describe.bind(namespace);
    await ensureFolder(folders.run, true);
    const control = await ControlServer.open(mountSocket(folders, pool), MOUNT_OPERATIONS, (call) =>
      call.operation.run(this, call.request, call),
    );
    this.#closers.push(() => control.close());

    const onStrayFiles = async ({ message }: StrayFiles): Promise<void> => {
      log('warn', message);
      this.notices.push(message);
    };
    // Every request waits for the network, so polling for the next one would only take time from the leader.
    const options = {
      readOnly,
      noExec,
      noAtime,
      setId,
      devices,
      idMap,
      ...(allowOther !== undefined && { allowOther }),
      mountpoint,
      namespace,
      describe,
      source: mountSource(cluster, this.#options.wholeCluster),
      shared: namespace.shared,
      losses: namespace.partitions.inodes.losses,
      spinMicroseconds: 0,
      log,
    };
    const mount =
      memory === undefined || connection === undefined
        ? await mountWithBinding(binding, {
            ...options,
            ...(memory !== undefined && { state: memory.state }),
            onStrayFiles: nonEmpty ? undefined : onStrayFiles,
          })
        : await continueMount(connection, options, memory.state, takeover);
    this.#closers.push(() => removeMountMemory(folders, this.#identity));
    this.#open = { mount, namespace };
    this.#closers.push(() => endTemporaryLock(mount.mountpoint));
    log('info', connection === undefined ? 'mounted' : 'took over the mount of the previous process', {
      mountpoint: mount.mountpoint,
    });
    return mount;
  }

  /** The FUSE connection, if another process could take over the mount after a crash of this one. */
  get connection(): number | undefined {
    return this.#open?.mount.connectionToKeep();
  }

  get #identity(): PoolIdentity {
    return { name: this.#options.pool, poolId: this.#options.poolId };
  }

  /** Returns the shared memory, and the connection of an inherited mount if that can be continued. */
  async #openMemory(): Promise<{ memory: MountMemory | undefined; connection?: number }> {
    const { folders, takeover, mountLost, log } = this.#options;
    const open = (isInherited: boolean): Promise<MountMemory | undefined> =>
      openMountMemory(folders, this.#identity, isInherited).catch((error: unknown) => {
        log('warn', `this mount will end with its process: ${asOperatingError(error).message}`);
        return undefined;
      });
    if (takeover !== undefined) {
      const memory = await open(true);
      if (memory?.state.complete === true && memory.record.isInherited) {
        return { memory, connection: takeover.connection };
      }
      log('error', 'the mount of the previous process cannot be taken over, so it is mounted again');
      closeSync(takeover.connection);
      mountLost?.();
    }
    return { memory: await open(false) };
  }

  #peersOf(view: WatchedCluster, membership: MountMembership): Peers {
    const { folders, cluster } = this.#options;
    return new Peers({
      view,
      self: cluster.node.name,
      socketOf: (partition, service) =>
        serviceSocket(partitionFolders(folders), partitionName(cluster.name, partition), service),
      get secret() {
        return membership.secret;
      },
    });
  }

  #retryIfUnattended<T>(attempt: () => Promise<T>): Promise<T> {
    const mayPass = (error: unknown): boolean =>
      !this.#options.attended && (isErrno(error, 'ENOTCONN') || isErrno(error, 'EIO'));
    return retry(systemClock, steady(RETRY_MS), attempt, mayPass);
  }

  async place(): Promise<string | null> {
    return (await this.#open?.mount.place()) ?? null;
  }

  /**
   * Saves all writes, also those that programs have made through a mapping.
   * @throws OperatingError if writes were lost since the last call
   */
  async writeBack(): Promise<void> {
    if (this.#open === undefined) return;
    const { mount, namespace } = this.#open;
    for (const ino of namespace.writers()) mount.forget(ino);
    await mount.forgotten();
    await namespace.syncAll();
    const loss = namespace.partitions.inodes.losses.takeUnreported();
    if (loss !== undefined) throw loss;
  }

  async #unmount(lazy: boolean): Promise<string | undefined> {
    if (this.#open === undefined) {
      throw new OperatingError('EBUSY', 'the mount is starting', { hint: 'Try again in a moment.' });
    }
    const { mount, namespace } = this.#open;
    const { losses } = namespace.partitions.inodes;
    const files = { losses, writers: () => namespace.writers(), syncAll: () => namespace.syncAll() };
    await endMount(mount, lazy, files, this.#options.log);
    this.#isStopped = true;
    // The writes that still wait for a leader fail, and are counted before their files are released.
    await namespace.close();
    await mount.closed;
    return losses.takeUnreported()?.message;
  }
}
