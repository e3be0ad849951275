/** Serves a local pool to mounts as a partition's leader does, but without etcd. */
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { FileServer } from '../../../src/cluster/files/leader/file-server.js';
import type { FileServerOptions } from '../../../src/cluster/files/leader/services.js';
import { MountRecord } from '../../../src/cluster/files/mount/mount-record.js';
import type { PartitionsOptions } from '../../../src/cluster/files/mount/partitions.js';
import { RemoteNamespace } from '../../../src/cluster/files/mount/remote-namespace.js';
import { connectLocally } from '../../../src/cluster/peers/wire.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';

const nothing = async (): Promise<undefined> => undefined;

export function openFileServer(namespace: PoolNamespace, options: Partial<FileServerOptions>): Promise<FileServer> {
  return FileServer.open({
    path: '',
    self: 'a',
    namespace,
    namespaceFor: () => namespace,
    describe: nothing,
    layouts: { partition: 0, find: nothing },
    confirm: nothing,
    clock: systemClock,
    random: systemRandom,
    log: () => undefined,
    ...options,
  });
}

export async function leadLocally(
  namespace: PoolNamespace,
  path: string,
  options: Partial<FileServerOptions> = {},
): Promise<FileServer> {
  const server = await openFileServer(namespace, { ...options, path });
  await server.listen();
  return server;
}

export function connectMount(path: string, options: Partial<PartitionsOptions> = {}): RemoteNamespace {
  return new RemoteNamespace({
    peers: { clock: systemClock, attempt: () => connectLocally(path) },
    partition: 0,
    hello: { node: 'b', readOnly: false, setId: false, devices: false },
    record: new MountRecord(systemRandom),
    log: () => undefined,
    ...options,
  });
}
