/** What the S3 server needs if its pool is a partition of a cluster. `node/partition/` supplies it. */
import { OperatingError, type ErrnoName, type ErrorDetail } from '../../../base/errors.js';
import { effectiveOwner } from '../../../engine/namespace/api/held-access.js';
import type { Bucket, BucketVersions } from '../../../engine/namespace/api/object-store.js';
import type { ServedStore } from './store.js';

/** The error for a request whose bucket or key belongs to another partition. Nothing was changed. */
export class Misdirected extends OperatingError {
  constructor(
    bucket: string,
    readonly partition: number,
  ) {
    super('EEXIST', `the bucket "${bucket}" exists in partition ${partition}`);
  }
}

/** A failure of the cluster itself, whose cause an S3 client should learn. */
export class ClusterError extends OperatingError {
  /** The cause in words that name no address, path or user. */
  readonly summary: string;

  constructor(code: ErrnoName, message: string, detail: ErrorDetail & { readonly summary: string }) {
    super(code, message, detail);
    this.summary = detail.summary;
  }
}

/** Returns the summary of the `ClusterError` that has caused an error, if one has. */
export function findClusterSummary(thrown: unknown): string | undefined {
  if (thrown instanceof ClusterError) return thrown.summary;
  return thrown instanceof Error ? findClusterSummary(thrown.cause) : undefined;
}

export type BucketSummary = Pick<Bucket, 'name' | 'owner' | 'createdSeconds'>;

/** A held bucket is not among those of a user who only has the name of its owner. */
export function summariseBucket(bucket: Bucket): BucketSummary {
  return { name: bucket.name, owner: effectiveOwner(bucket), createdSeconds: bucket.createdSeconds };
}

/** What a copy reads of its source. */
export interface SourceStore extends Pick<ServedStore, 'head' | 'open'> {
  readonly versions: Pick<BucketVersions, 'marker' | 'bySourceId'>;
}

/**
 * Access to the buckets of the cluster's other partitions. The methods fail with ENOTCONN if a partition that they need
 * cannot be reached.
 */
export interface OtherPartitions {
  /** Resolves with false while the cluster has one partition. */
  exist(): Promise<boolean>;
  buckets(): Promise<BucketSummary[]>;
  /** Returns undefined unless another partition has the bucket. */
  source(name: string): Promise<{ readonly bucket: Bucket; readonly store: SourceStore } | undefined>;
}

/**
 * The options of a partition's server. With them, the server listens only on a Unix socket, and its clients are routers
 * (../http/hop.ts).
 */
export interface PartitionServing {
  readonly socket: string;
  /** The URL that the server reports as its own. */
  readonly url: string;
  /** Precedes the authentication of a request, and brings the accounts up to date. @throws Misdirected */
  prepare(bucket: string, key?: string): Promise<void>;
  /**
   * Precedes every response. It resolves once all that is visible now is durable, and this process is known to be the
   * leader.
   */
  confirm(): Promise<void>;
  /** Returns why the partition was opened read-only, if it was. */
  readonly refusal?: (() => OperatingError | undefined) | undefined;
}
