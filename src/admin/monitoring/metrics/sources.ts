/** What the metrics read from the daemon. */
import type { Clock } from '../../../base/async/clock.js';
import type { Mount } from '../../../frontend/api/mount.js';
import type { StatusReport } from '../api/status-report.js';
import type { Pool } from '../../../pool/pool.js';
import type { S3Counters } from './s3-meters.js';

/** Gives the counters of the mount and of the S3 server. */
export interface FrontEndSources {
  readonly clock: Clock;
  /** Returns undefined while the pool is not mounted. */
  readonly mount: () => Pick<Mount, 'operations' | 'traffic' | 'stats'> | undefined;
  /** Returns undefined while S3 is not enabled. */
  readonly s3Counters: () => S3Counters | undefined;
}

export interface MetricsSources extends FrontEndSources {
  readonly name: string;
  readonly pool: Pick<Pool, 'jobs' | 'backups' | 'traffic' | 'diskSet' | 'namespace'>;
  /** Returns the pool's status. It probes the disks, and so may be slow. */
  readonly status: () => Promise<StatusReport>;
}
