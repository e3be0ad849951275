/** What the services of a node share. The options of a service pick those that it needs. */
import type { Log } from '../../../base/log.js';
import type { KeyValueStore } from '../../api/key-value.js';
import type { Peers } from '../../peers/peers.js';
import type { WatchedCluster } from '../../registry/watch-cluster.js';
import type { ClusterSettings } from '../../../pool/config/cluster-settings.js';
import type { Folders } from '../../../pool/config/folders.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';

export interface NodeDependencies {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly cluster: ClusterSettings;
  readonly kv: KeyValueStore;
  readonly view: WatchedCluster;
  readonly peers: Peers;
  readonly log: Log;
}
