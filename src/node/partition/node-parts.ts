/** What the services of a node share. The options of a service pick those that it needs. */
import type { Log } from '../../base/log.js';
import type { KeyValueStore } from '../../cluster/api/key-value.js';
import type { Peers } from '../../cluster/peers/peers.js';
import type { WatchedCluster } from '../../cluster/registry/watch-cluster.js';
import type { ClusterSettings } from '../../config/cluster-settings.js';
import type { Folders } from '../../config/folders.js';
import type { PoolDefinition } from '../../config/pool-definition.js';

export interface NodeParts {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly cluster: ClusterSettings;
  readonly kv: KeyValueStore;
  readonly view: WatchedCluster;
  readonly peers: Peers;
  readonly log: Log;
}
