/**
 * The interface of a repository: a prefix of an S3 bucket that holds points in time of a tree. README.md describes the
 * format.
 *
 * An address is that of a disk in a store (../../../data/disk/s3/address.ts). Key derivation blocks the thread, so the
 * work is divided. The daemon reads the header (`readRepositoryHeader`). The command makes or opens a key slot
 * (keys.ts), and gives the daemon only the master key, with which the daemon creates or opens the repository
 * (open-repository.ts).
 */
import * as v from 'valibot';
import type { Clock, Random } from '../../../base/async/clock.js';
import { KEY_SLOTS_MAX, keySlotSchema, macSchema } from '../../../base/crypto/key-slot-format.js';
import { count, flag, type Infer, integer, text, texts, uuid } from '../../../base/data/schemas.js';
import type { Uuid } from '../../../base/data/ids.js';
import type { StoreCredentials } from '../../../data/disk/s3/credentials.js';
import type { Risk } from '../../../data/disk/s3/versioned-client.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import type { TreeTransfer, TreeState } from '../../../metadata/index/schema/mirror-rows.js';
import type { FileRange, MissingFile, MissingFiles } from '../../../engine/namespace/api/missing-files.js';
import type { IncomingTransfer, OutgoingTransfer, FileRangeReader } from '../../../engine/namespace/api/mirrors.js';
import type { PrivateAncestors } from '../../../engine/namespace/api/restore-plan.js';
import type { ObjectOptions } from './packs/objects.js';

/**
 * The header of a repository, which is its only object that is not sealed. The header holds no secret. A repository
 * without key slots is not encrypted.
 */
export const repositoryHeaderSchema = v.object({
  format: v.literal('ostraka-backup'),
  version: integer(1),
  id: uuid,
  /** Shows whether a master key is this repository's, and whether the slots are those that were written. */
  keyCheck: macSchema,
  slots: v.pipe(v.array(keySlotSchema), v.maxLength(KEY_SLOTS_MAX)),
});
export type RepositoryHeader = Infer<typeof repositoryHeaderSchema>;

/** What opens a repository. `master` is secret, and is absent if the repository is not encrypted. */
export const repositoryKeySchema = v.object({
  store: uuid,
  master: v.optional(v.pipe(text, v.regex(/^[0-9a-f]{64}$/))),
  /** The slot of the key that the operator has given, from which a pool can write the header again. */
  slot: v.optional(keySlotSchema),
});
export type RepositoryKey = Infer<typeof repositoryKeySchema>;

export interface RepositoryOptions extends ObjectOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The parity of new packs, in percent. */
  readonly parityPercent?: number | undefined;
  /** The credentials for the store. By default they are found as for a disk. */
  readonly credentials?: StoreCredentials | undefined;
}

/** One state of the tree in a repository, which can be restored by itself. */
export interface RestorePoint {
  /** The point's number. It is unique in the repository, and higher for a point that was written later. */
  readonly number: number;
  readonly state: TreeState;
  /** The pool that sent the tree, and its path there. */
  readonly source: Uuid;
  readonly path: string;
  /** The directories of the pool that it holds. */
  readonly paths: readonly string[];
  /**
   * The start of an unconfirmed mass change: when the point was made, most files had changed since this time, and the
   * operator had not confirmed that.
   */
  readonly unconfirmedSince?: number | undefined;
  /** Identifies the exclusions. It is the same for the points that leave out the same files. */
  readonly exclusionsId?: string | undefined;
  readonly finishedSeconds: number;
  /** The nodes of the tree, and the sum of their sizes. */
  readonly nodes: number;
  readonly bytes: number;
  /** What the transfer added to the repository. */
  readonly addedBytes: number;
  readonly isFull: boolean;
  readonly hasAccounts: boolean;
}

/** What the checks of a pool have shown about the packs that a transfer may reuse. */
export interface PackEvidence {
  readonly suspects: readonly string[];
  /** The packs that other pools have written need not be read either. */
  readonly coversOthers: boolean;
}

export interface IncomingOptions {
  /** What checks have shown about the packs. Without it, a transfer reads each pack before it reuses a part of it. */
  readonly evidence?: PackEvidence | undefined;
  /** Is told while a point is read to learn its chunks. The last call has equal numbers. */
  readonly onScan?: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /** The directories of the pool that the tree holds, if that is not all of the transfer's path. */
  readonly paths?: string[] | undefined;
  readonly exclusionsId?: RestorePoint['exclusionsId'];
  readonly unconfirmedSince?: RestorePoint['unconfirmedSince'];
  /** Users, keys and policies, in any encoding. They are sealed like the files. */
  readonly accounts?: Buffer | undefined;
  /** Quotas, classes and the like, in any encoding. */
  readonly definitions?: Buffer | undefined;
  /** Takes the place of PREFIX_PACKS. */
  readonly prefixPacks?: number;
}

/** The result of removing points from a repository and freeing their space. */
export interface Expired {
  readonly removedPoints: number;
  /** The points that Object Lock still retains. They stay listed, and can be restored. */
  readonly retainedPoints: number;
  /** The points whose records someone else has deleted. `check` reports them until an expiry counts them here. */
  readonly vanishedPoints: number;
  readonly freedBytes: number;
  /** What was uploaded again to free sparse packs. */
  readonly rewrittenBytes: number;
  /** What nothing needs, but Object Lock still retains. A later call frees it. */
  readonly retainedBytes: number;
  /** The damage to a manifest or a tree that has prevented the sweep. */
  readonly obstacle?: string;
}

/** A point that an expiry may remove. A point whose manifest cannot be read has no state. */
export type Expiring = Pick<RestorePoint, 'number'> & Partial<Pick<RestorePoint, 'state'>>;

/** What one check hands to the next. */
export const findingsSchema = v.object({
  /** The inventory of the packs, their size, and the time of the one that was written last. */
  run: count,
  digest: count,
  bytes: count,
  modifiedMs: v.number(),
  /** The last pack that was read back. */
  cursor: text,
  /** The packs with damage that is not repaired, and the points that do not restore completely. */
  suspects: texts,
  damaged: v.array(count),
  /** False if another attempt may repair more. */
  isSettled: flag,
});
export type RepositoryFindings = Infer<typeof findingsSchema>;

export interface RepositoryCheckOptions {
  readonly known?: RepositoryFindings | undefined;
  /** Further packs that must be read. */
  readonly suspects?: readonly string[] | undefined;
  /**
   * Makes this the routine check of a run. It continues to read packs back, up to this share of all. At 1 it completes
   * that, and the next check begins again.
   */
  readonly share?: number | undefined;
  /**
   * Reads the files of some points from the pool, by the points' numbers. The check sends again what the repository has
   * lost of them.
   */
  readonly sources?: ReadonlyMap<number, FileRangeReader> | undefined;
  /** Leaves out the points before this number. */
  readonly onlyFrom?: number | undefined;
  /**
   * Whether the check reads file data. If not, it reads only the trees, and sees that the packs exist. The default is
   * true.
   */
  readonly readsData?: boolean | undefined;
  /** Counts the stored bytes, and an estimate for the trees. */
  readonly onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
}

export interface DamagedPoint {
  readonly number: number;
  /** Only the newest few have it. */
  readonly missing: MissingFiles | undefined;
}

/** The result of a check of a repository. */
export interface Checked {
  /** The points that were checked, and those of them that do not restore completely. */
  readonly points: number;
  readonly damagedPoints: readonly DamagedPoint[];
  readonly readBytes: number;
  /** The objects that were written again, and those for which that has failed. */
  readonly repaired: number;
  readonly unrepaired: number;
  /** The newest point restores, but needs a damaged pack that could not be written again. */
  readonly reliesOnDamage?: boolean;
  /** The store has refused to serve some of the damaged objects, and may still have them intact. */
  readonly mayReturn?: boolean;
  /** Names the objects that are still damaged. The list is bounded. */
  readonly problems: readonly string[];
}

/**
 * An open repository. The methods throw an OperatingError that names the cause: those of the S3 client (ENOSPC for a
 * full repository), EBADMSG for an altered or missing object, and EBUSY if another writer has changed the repository
 * meanwhile. `incoming` and `expire` are writers.
 */
export interface Repository {
  /** The bytes that this instance has sent and fetched. */
  readonly traffic: { readonly sentBytes: number; readonly fetchedBytes: number };
  /** The packs in which its reads have met damage, also if the parity has repaired that. */
  readonly suspects: ReadonlySet<string>;
  /** Returns the points, oldest first. It leaves out a point whose manifest is damaged, which `check` reports. */
  points(): Promise<RestorePoint[]>;
  /** Returns the numbers of the points that should exist, but whose manifests cannot be read. */
  unreadablePoints(): Promise<number[]>;
  /**
   * Returns the transfer that was interrupted last. `incoming` continues an equal one, and discards it for any other.
   */
  interrupted(): Promise<TreeTransfer | undefined>;
  /**
   * The transfer fails with ESTALE if it finds its base damaged.
   * @throws OperatingError ESTALE unless a point from the same pool has the base; EALREADY if one has the target
   */
  incoming(transfer: TreeTransfer, options?: IncomingOptions): Promise<IncomingTransfer<RestorePoint>>;
  /**
   * Sends a point without a base. `path` lies within the point's tree. For a file, the tree is its directory with that
   * entry alone.
   * @throws OperatingError ENOENT or ENOTDIR for the path
   */
  outgoing(point: RestorePoint, path?: readonly string[], included?: Included): Promise<OutgoingTransfer>;
  /** Returns undefined unless the point with this number has the file, and all of the range can be read. */
  readFile(point: number, file: MissingFile): Promise<FileRange | undefined>;
  accounts(point: RestorePoint): Promise<Buffer | undefined>;
  definitions(point: RestorePoint): Promise<Buffer | undefined>;
  /** Returns those above a path in the point, or undefined if they cannot be read. */
  privateAncestors(point: RestorePoint, path: readonly string[]): Promise<PrivateAncestors | undefined>;
  /**
   * Removes the points, and frees space once enough has gathered to be worth reading the trees. Call it after every
   * transfer, also with no points. With `isThorough`, it frees whatever it can.
   */
  expire(points: readonly Expiring[], options?: { readonly isThorough?: boolean | undefined }): Promise<Expired>;
  /** Whether a run has work even without changes: it must extend the retention of Object Lock, or free space. */
  needsUpkeep(): Promise<boolean>;
  /** Checks the repository, and repairs what it can. */
  check(options?: RepositoryCheckOptions): Promise<Checked>;
  /** Returns the findings of the last `check`, brought up to date with any `expire` since. */
  findings(): Promise<RepositoryFindings | undefined>;
  /** Examines what in the bucket's settings could destroy the backup, or make it unreadable. */
  risks(): Promise<readonly Risk[]>;
  /** Must follow the `close` of every `IncomingTransfer`. */
  close(): void;
}
