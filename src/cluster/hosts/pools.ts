/** Starts, asks and stops the two daemons of a host: its store, which is an ordinary pool, and its node. */
import { waitForExit } from '../../admin/client/pool-status.js';
import type { Client } from '../../admin/operations.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { isErrno, refuse } from '../../base/errors.js';
import { presentHosts, type HostList } from '../registry/hosts.js';
import { findDefinition } from '../../pool/config/pool-definition.js';
import { launchDaemon, SERVE } from '../../pool/process/launch.js';
import { STORE_BUCKET } from '../registry/host-stores.js';
import type { Host } from './host.js';

const STORE_USER = 'cluster';

async function reach({ folders }: Host, pool: string): Promise<Client | undefined> {
  const definition = await findDefinition(folders, pool);
  if (definition === undefined) return undefined;
  return reachDaemon(folders, definition);
}

/** @throws OperatingError ENOTCONN if the pool's daemon does not run */
export async function askPool<T>(host: Host, pool: string, work: (client: Client) => Promise<T>): Promise<T> {
  const client = await reach(host, pool);
  if (client === undefined) refuse('ENOTCONN', `pool "${pool}" is not running`);
  return work(client).finally(() => client.close());
}

/** The daemon's keeper starts it again after a crash. */
export async function startPool(host: Host, pool: string): Promise<void> {
  const client = await reach(host, pool);
  if (client !== undefined) {
    const { opened_for: work } = await client.request({ verb: 'stop-progress' }).finally(() => client.close());
    if (work === 'serving' || work === 'mount') return;
    refuse('EBUSY', `a command has pool "${pool}" open`);
  }

  await launchDaemon({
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
  const client = await reach(host, pool);
  try {
    const answer = await client?.request({ verb: 'stop', lazy: false });
    if (answer !== undefined) await waitForExit(answer.pid);
  } catch (thrown) {
    // A daemon that closes the connection is stopping already.
    if (!isErrno(thrown, 'ECONNRESET')) throw thrown;
  } finally {
    client?.close();
  }
}

/** Gives the store its bucket, and a key for each host that has not been removed. */
export async function admitToStore(client: Client, list: HostList): Promise<void> {
  const known = new Set<string>();
  let after: string | null = '';
  while (after !== null) {
    const page = await listKeys(client, after);
    for (const { access_key: id } of page.items) known.add(id);
    after = page.next;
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

const listKeys = (client: Client, after: string) => client.request({ verb: 'key-list', after });
