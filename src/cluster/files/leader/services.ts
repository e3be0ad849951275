/** What all connections of a partition's mounts share. */
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { Namespace } from '../../../engine/namespace/api/namespace.js';
import type { Describe } from '../../../frontend/api/mount.js';
import type { MountHello } from '../protocol.js';
import type { BucketLayouts } from './bucket-calls.js';
import type { ChangeWatch } from './change-watch.js';
import type { InodeQueues } from './inode-queues.js';
import type { RemovedDirectories } from './removed-directories.js';
import type { MountSessions, SessionsOptions } from './sessions.js';

export interface FileServerOptions extends SessionsOptions {
  /** The Unix socket. */
  readonly path: string;
  /** The name of this node. */
  readonly self: string;
  readonly namespace: PoolNamespace;
  /** Adds `/.ostraka` to the namespace. */
  readonly namespaceFor: (hello: MountHello) => Namespace;
  readonly describe: Describe;
  /** The keys of an encrypted cluster. */
  readonly keys?: PoolKeys | undefined;
  readonly layouts: BucketLayouts;
  /** Resolves if this process led at some moment after the call. */
  readonly confirm: () => Promise<void>;
}

export interface FileServices extends FileServerOptions {
  readonly sessions: MountSessions;
  readonly watch: ChangeWatch;
  readonly queues: InodeQueues;
  readonly removed: RemovedDirectories;
}
