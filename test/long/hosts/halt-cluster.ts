/** Runs on a host, and halts the cluster `big` as a node does when it finds that etcd was rolled back. */
import { HostConnection } from '../../../src/cluster/hosts/machine/connection.js';
import { readHost } from '../../../src/cluster/hosts/machine/host.js';
import { haltOperations } from '../../../src/cluster/registry/rollback.js';
import { ownFolders } from '../../../src/pool/config/folders.js';

const connection = await HostConnection.open(await readHost(ownFolders(), 'big'));
await connection.kv.transact([], haltOperations({ partition: 0, source: 'node h1', position: 99, epoch: 1 }));
connection.close();
