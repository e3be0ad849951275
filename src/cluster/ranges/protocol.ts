/**
 * The calls between the partitions of a split bucket, and what their implementations share. A bucket goes by its name.
 */
import type { Clock } from '../../base/async/clock.js';
import type { KeySpan } from '../../base/data/bucket-layout.js';
import type { Log } from '../../base/log.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import type { WithTerms } from '../../frontend/s3/api/store.js';
import type * as api from '../../engine/namespace/api/object-store.js';
import { ObjectError } from '../../engine/namespace/api/object-store.js';
import type { EventRow } from '../../engine/namespace/api/outbox.js';
import type { Undo } from '../../engine/namespace/api/undo.js';
import type { BackupScope, BucketBackup } from '../../engine/partitioning/ranges/bucket-backups.js';
import type { BucketCopies } from '../../engine/partitioning/ranges/bucket-copies.js';
import type { MovedDraft } from '../../engine/partitioning/ranges/moved-drafts.js';
import type { RangeDependencies } from '../../engine/partitioning/ranges/dependencies.js';
import type { MovedRecord, SharedBucket } from '../../engine/partitioning/ranges/records.js';
import type { QuotaCount } from '../../engine/namespace/transactions/quotas.js';
import type { SourceMethods } from '../partitions/remote-source.js';
import type { Layouts } from './layouts.js';
import { BACKOFF } from './limits.js';

/**
 * Identifies one attempt to send a span of keys, by the bucket's name and the revision of its entry in the bucket map.
 */
export interface RangeTransfer {
  readonly name: string;
  readonly revision: number;
}

/** The calls with which partitions move a bucket's keys, and keep its settings the same. */
export interface MoveCalls {
  admit(wanted: { readonly name: string; readonly classes: readonly string[]; readonly isNew: boolean }): Promise<void>;
  backups(name: string): Promise<BucketBackup[]>;
  mayBeRetained(range: { readonly name: string; readonly span: KeySpan }): Promise<boolean>;
  /** The caller reports the usage of its copy's quota, and learns that of all others. */
  describe(caller: {
    readonly name: string;
    readonly partition: number;
    readonly usage: QuotaCount;
  }): Promise<
    | (SharedBucket & { readonly elsewhere: QuotaCount; readonly generation: number; readonly isUndecided: boolean })
    | undefined
  >;
  /** Makes the partition read the layout, and copy the primary's settings. */
  follow(name: string): Promise<void>;
  /** @throws ObjectError InvalidBucketState if the partition's files cannot have versions */
  checkVersioning(name: string): Promise<void>;
  middle(range: { readonly name: string; readonly span: KeySpan }): Promise<{ count: number; key: string | undefined }>;
  /** Makes the owner of the move's next keys send one step of them. */
  handOver(name: string): Promise<void>;
  begin(sender: {
    readonly name: string;
    readonly from: number;
    readonly generation: number;
    readonly features: readonly OptionalFeature[];
  }): Promise<RangeTransfer>;
  add(batch: RangeTransfer & { readonly records: readonly MovedRecord[]; readonly nextId: number }): Promise<void>;
  /** Resolves when the rows and their loans would survive the loss of etcd. */
  finish(transfer: RangeTransfer): Promise<void>;
  /**
   * Deletes the rows of other partitions' keys. At the end of a move, a partition that does not need the bucket also
   * removes it.
   */
  tidy(wanted: { readonly name: string; readonly isLast: boolean }): Promise<void>;
  /** Resolves with the leader's epoch once a checkpoint has all that is committed. */
  checkpoint(nothing: undefined): Promise<number>;
  newestSnapshot(nothing: undefined): Promise<{ readonly name: string; readonly ageMs: number } | undefined>;
}

/** The part of a call that names its bucket. */
export interface OnBucket {
  readonly bucket: Pick<api.Bucket, 'name' | 'owner' | 'requester'>;
}
type OnKey = OnBucket & { readonly key: string };
/** The content of an object that is not published yet, as the partition `from` sends it to the owner of the key. */
export type SentDraft = MovedDraft & { readonly from: number; readonly epoch: number };

/**
 * The calls that read and change the objects of a split bucket. Each is answered by the partition itself, and fails
 * with KeyMoved if that does not own the keys.
 */
export interface KeyCalls extends SourceMethods {
  list(wanted: OnBucket & api.ObjectListOptions): Promise<api.ObjectListing>;
  listVersions(wanted: OnBucket & Parameters<api.BucketVersions['list']>[1]): Promise<api.VersionListing>;
  listUploads(wanted: OnBucket & Parameters<api.MultipartUploads['list']>[1]): Promise<api.UploadListing>;
  versionsOf(
    wanted: OnKey & { readonly limit: number; readonly after: number | undefined },
  ): Promise<api.ListedVersion[]>;
  restore(wanted: OnKey & { readonly version: number }): Promise<api.ObjectSummary | undefined>;
  /** See `SnapshotStore.keepKey`. */
  keep(wanted: OnKey & { readonly earlier: string | undefined }): Promise<Undo | undefined>;
  delete(wanted: OnKey & { readonly options: WithTerms<api.DeleteOptions> }): Promise<api.Deleted>;
  put(
    wanted: OnKey & { readonly draft: SentDraft; readonly options: WithTerms<api.PutOptions> },
  ): Promise<api.ObjectSummary>;
  upload(wanted: OnBucket & api.UploadName): Promise<api.MultipartUpload>;
  usage(wanted: OnBucket & api.UploadName): Promise<api.UploadUsage>;
  abort(wanted: OnBucket & api.UploadName): Promise<void>;
  putPart(
    wanted: OnBucket &
      api.UploadName & { readonly draft: SentDraft; readonly part: Pick<api.Part, 'number' | 'etag' | 'checksum'> },
  ): Promise<api.Part>;
  uploadTotals(wanted: OnBucket): Promise<api.UploadTotals | undefined>;
  /** Starts to collect the bucket's events, and returns the id with which `events` fetches them. */
  listen(wanted: OnBucket): Promise<string>;
  /** @throws OperatingError ESTALE if some were missed */
  events(id: string): Promise<EventRow[]>;
  configure(wanted: OnBucket & { readonly setting: string; readonly value: string | undefined }): Promise<void>;
}

/** All calls between the partitions of a split bucket. */
export type RangeCalls = MoveCalls & KeyCalls;

/** Calls the leader of a partition, which may be the caller. */
export type RangeCall = <Name extends keyof RangeCalls>(
  partition: number,
  name: Name,
  argument: Parameters<RangeCalls[Name]>[0],
) => Promise<Awaited<ReturnType<RangeCalls[Name]>>>;

/** What the parts of this folder share in the leader of one partition. */
export interface RangeContext {
  readonly partition: number;
  readonly dependencies: RangeDependencies;
  readonly copies: BucketCopies;
  readonly layouts: Layouts;
  readonly call: RangeCall;
  /** Returns all backups of this partition. */
  readonly backups: () => Promise<BackupScope[]>;
  readonly clock: Clock;
  readonly log: Log;
  readonly stepFiles: number;
  /** @throws OperatingError once the leader is stopping */
  readonly checkRunning: () => void;
}

/** Returns this partition's copy of a bucket. @throws ObjectError KeyMoved */
export function localBucket({ dependencies }: RangeContext, name: string): api.Bucket {
  const bucket = dependencies.objects.buckets.get(name);
  if (bucket === undefined) throw new ObjectError('KeyMoved', `the partition does not have the bucket "${name}"`);
  return bucket;
}

/** Resolves with false if the condition does not hold within the time. */
export async function awaitCondition(
  { clock, checkRunning }: RangeContext,
  limitMs: number,
  holds: () => boolean,
): Promise<boolean> {
  const endMs = clock.monotonicMs() + limitMs;
  for (let failures = 1; !holds(); failures++) {
    if (clock.monotonicMs() >= endMs) return false;
    checkRunning();
    await clock.sleep(backoffMs(BACKOFF, failures));
  }
  return true;
}
