/** What a daemon is given, and what it leaves for the next one. */
import type { OperationTable } from '../admin/api/table.js';
import type { PartitionFront } from '../cluster/node/partition/front.js';
import type { PoolEnvironment } from '../pool/environment.js';
import type { MountSessionOptions } from './mount-session.js';
import type { S3ServiceOptions } from './s3-service.js';
import type { Templates } from '../cluster/partitions/new-partition.js';
import type { Pool } from '../pool/pool.js';

export interface DaemonOptions extends MountSessionOptions, Pick<S3ServiceOptions, 'sharedS3Settings' | 'listeners'> {
  /** Without a mount: the verb of the command for which the pool is opened. */
  readonly work?: string | undefined;
  /** Whether `start` fails if S3 is enabled and its server cannot start. */
  readonly needsS3?: boolean;
  /** The daemon is that of `ostraka server`, which waits for as long as commands keep the pool open. */
  readonly forServer?: boolean;
  /** The servers do not listen before the request `server-listen`. */
  readonly holdsPorts?: boolean;
  /** Called if the working replica fails. The next daemon builds a new one. */
  readonly workingFailed?: (() => void) | undefined;
  readonly progress: (text: string) => void;
  /** Called when the pool is open, before anything is mounted or served. */
  readonly opened?: () => void;
  /** Connects a partition with the rest of its cluster. */
  readonly front?: PartitionFront | undefined;
  /** Returns what copies a partition's settings to a new partition. It comes with `front`. */
  readonly templatesOf?: (pool: Pool) => Templates;
  /** The environment of a partition. The default is that of a pool on this machine. */
  readonly environment?: PoolEnvironment | undefined;
  /** The default is the table of all operations. */
  readonly table?: OperationTable;
}

/** A mount that waits for the next daemon. */
export interface HandedOver {
  /**
   * The FUSE connection, with no request in progress. Undefined if nothing is mounted; the next daemon then starts as
   * the first did.
   */
  readonly connection: number | undefined;
  /** The command that starts the next daemon: program, options and main module. */
  readonly command: readonly string[];
}
