/** Starts, asks and stops the two daemons of a host: its store, which is an ordinary pool, and its node. */
import { autoClose } from '../../../base/auto-close.js';
import { allAnswers } from '../../../admin/client/all-partitions.js';
import { waitForExit } from '../../../admin/client/pool-status.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import type { AnswerOf, DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { reachDaemon } from '../../../admin/socket/control-client.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { isErrno, refuse, asOperatingError } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { DAY_MS } from '../../../base/limits.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { storePool } from '../../../pool/config/partition-name.js';
import { DEFAULT_REGION } from '../../../pool/config/s3-settings.js';
import { listPages, withStore } from '../../log/checkpoint-objects.js';
import { type HostList, type HostRecord, presentHosts } from '../../registry/hosts.js';
import { changeDefinition, findDefinition } from '../../../pool/config/pool-definition.js';
import { launchDaemon, SERVE } from '../../../pool/process/launch.js';
import { STORE_BUCKET } from '../../registry/host-stores.js';
import type { HostConnection } from './connection.js';
import { type Host, servicePort, storeAddress } from './host.js';
import { SCRUB_DAYS } from './limits.js';
import { withDirectory } from '../../../data/disk/identity/disk-opener.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import { partitionAddress } from '../../node/partition/create-partition.js';

const STORE_USER = 'cluster';

async function reach({ folders }: Host, pool: string): Promise<DaemonClient | undefined> {
  const definition = await findDefinition(folders, pool);
  if (definition === undefined) return undefined;
  return reachDaemon(folders, definition);
}

export async function isPoolRunning(host: Host, pool: string): Promise<boolean> {
  const client = await reach(host, pool);
  client?.close();
  return client !== undefined;
}

async function connect(host: Host, pool: string): Promise<DaemonClient> {
  return (await reach(host, pool)) ?? refuse('ENOTCONN', `pool "${pool}" is not running`);
}

/** Asks the leaders through this host's node. @throws OperatingError unless all answer */
export function askPartitions<R extends ControlRequest>(host: Host, request: R): Promise<AnswerOf<R['verb']>[]> {
  return askPool(host, host.cluster, (node) => allAnswers(node, request));
}

/**
 * Runs `work` with a connection to the daemon of one of the host's pools.
 * @throws OperatingError ENOTCONN if the pool's daemon does not run
 */
export async function askPool<T>(host: Host, pool: string, work: (client: DaemonClient) => Promise<T>): Promise<T> {
  const client = await connect(host, pool);
  return work(client).finally(() => client.close());
}

/** Starts the daemon of one of the host's pools, unless it runs. The daemon's keeper starts it again after a crash. */
export async function startPool(host: Host, pool: string, unlock?: () => Promise<PoolKeys>): Promise<void> {
  const client = await reach(host, pool);
  if (client !== undefined) {
    const { opened_for: work } = await client.request({ verb: 'stop-progress' }).finally(() => client.close());
    if (work === 'serving' || work === 'mount') return;
    refuse('EBUSY', `a command has pool "${pool}" open`);
  }

  const keys = await unlock?.();
  await launchDaemon({
    keys,
    folders: host.folders,
    pool,
    mountpoint: undefined,
    work: SERVE,
    mountOptions: '',
    foreground: false,
    progress: () => undefined,
  });
}

export async function stopPool(host: Host, pool: string): Promise<void> {
  using client = autoClose(await reach(host, pool));
  try {
    const answer = await client?.request({ verb: 'stop', lazy: false });
    if (answer !== undefined) await waitForExit(answer.pid);
  } catch (thrown) {
    // A daemon that closes the connection is stopping already.
    if (!isErrno(thrown, 'ECONNRESET')) throw thrown;
  }
}

/** Makes the store listen on the host's address. */
export async function configureStore(host: Host): Promise<void> {
  const { folders, files, cluster } = host;
  const listening = { host: host.bind, port: servicePort(host, 'store'), tls: { cert: files.cert, key: files.key } };
  await changeDefinition(folders, storePool(cluster), (before) => {
    if (before.s3 !== undefined) return { ...before, s3: { ...before.s3, ...listening } };
    return {
      ...before,
      s3: { ...listening, region: DEFAULT_REGION, signatureV2: false },
      settings: { scrubIntervalMs: SCRUB_DAYS * DAY_MS, ...before.settings },
    };
  });
}

/** Returns those of the hosts whose shards a store has. */
export async function ownersOfShards<H extends Pick<HostRecord, 'id'>>(
  client: DaemonClient,
  hosts: readonly H[],
): Promise<H[]> {
  const owners: H[] = [];
  for (const each of hosts) {
    const found = await client
      .request({ verb: 'lock-show', path: `/${STORE_BUCKET}/${each.id}` })
      .catch(ignoreCodes('ENOENT'));
    if (found !== undefined) owners.push(each);
  }
  return owners;
}

/** Returns true if this host's store answers, and has no superblock of the partition. */
export function isStoreEmpty(host: Host, partition: number): Promise<boolean> {
  const address = partitionAddress(storeAddress(host.cluster, host), partition, 1);
  return withDirectory(objectOpener(connectS3), address, readSuperblock).then(
    () => false,
    (thrown: unknown) => asOperatingError(thrown).code === 'ENOENT',
  );
}

/** Deletes what the store holds for a removed host that had its disks. No partition refers to that. */
export async function freeRemovedShards(host: Host, list: HostList, isStopped: () => boolean): Promise<void> {
  const removed = list.hosts.filter(({ id, state }) => state === 'removed' && id !== host.id);
  if (removed.length === 0) return;
  const owners = await askPool(host, storePool(host.cluster), (client) => ownersOfShards(client, removed));
  const wholeBucket = storeAddress(host.cluster, { ...host, id: '' });
  for (const { id } of owners) {
    await withStore(connectS3, wholeBucket, async (client) => {
      for await (const { objects } of listPages(client, `${id}/`)) {
        if (isStopped()) return;
        await client.delete(objects.map(({ key }) => key));
      }
    });
  }
}

/** Gives the store its bucket, and a key for each host that has not been removed. */
export async function admitToStore(client: DaemonClient, list: HostList): Promise<void> {
  const known = new Set<string>();
  for (const { access_key: id, state } of await keysOfHosts(client)) {
    // A store with one disk loses its secrets with the system disk. The list has them too.
    const isLost = state === 'secret-lost' && list.hosts.some((each) => each.id === id);
    if (isLost) await client.request({ verb: 'key-delete', id });
    else known.add(id);
  }

  for (const { id, state } of list.hosts) {
    if (state === 'removed' && known.has(id)) await client.request({ verb: 'key-delete', id });
  }
  for (const { id, secret } of presentHosts(list)) {
    if (!known.has(id)) {
      await client.request({ verb: 'key-create', user: STORE_USER, admin: true, accessKey: id, secretKey: secret });
    }
  }

  await client.request({ verb: 'bucket-show', name: STORE_BUCKET }).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
    return client.request({ verb: 'bucket-create', name: STORE_BUCKET, owner: STORE_USER });
  });
}

/** Returns the store's access keys for hosts. Each has the id of its host. */
export async function keysOfHosts(client: DaemonClient): Promise<AnswerOf<'key-list'>['items']> {
  const pages: AnswerOf<'key-list'>[] = [];
  let after: string | null = '';
  while (after !== null) {
    const page: AnswerOf<'key-list'> = await client.request({ verb: 'key-list', after });
    pages.push(page);
    after = page.next;
  }
  return pages.flatMap(({ items }) => items.filter(({ user }) => user === STORE_USER));
}

/** Returns the status of each partition. */
export function partitionStates({ host }: HostConnection): Promise<StatusReport[]> {
  return askPartitions(host, { verb: 'status' });
}
