/**
 * Loans let the extents of one partition refer to blobs that another one stores. partitioning/loans/README.md has the
 * design.
 */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { BlobSource } from '../../../data/storage/api/direct.js';

/** Temporary references that keep blobs from being freed while a move or copy is under way. A crash releases them. */
export interface HeldBlobs {
  /** Releases the references. It never fails: a release that is refused is repeated in the background. */
  close(): Promise<void>;
}

/**
 * Blobs that were just borrowed, with their ids in this partition. Until `close`, the caller may write extents with the
 * local ids.
 */
export interface Borrowed extends HeldBlobs {
  readonly local: ReadonlyMap<BlobId, BlobId>;
  /** The other partitions that store the blobs. */
  readonly lenders: ReadonlySet<number>;
}

/** Borrows blobs from other partitions. */
export interface Loans {
  /**
   * Resolves when the loans are durable at their lenders.
   * @param blobs ids of partition `from`, which must refer to them during the call
   * @throws OperatingError
   */
  borrow(from: number, blobs: readonly BlobId[]): Promise<Borrowed>;
}

/** Identifies a blob that a partition asks to borrow, by its id in the lender and its last known encoded location. */
export interface Claim {
  readonly blob: BlobId;
  readonly hint: Uint8Array;
}

/** The partition from which a blob must be borrowed, with the blob's id there and its storage class. */
export interface BlobOrigin extends Claim {
  readonly lender: number;
  readonly className: string;
  /** False if the blob awaits conversion to the present definition of its class. */
  readonly matchesClass: boolean;
}

/** Changes the loans of one borrower at one lender. */
export interface LoanRequest {
  readonly borrower: number;
  /**
   * The request's serial number. It rises with each request, also from one leader to the next. The lender refuses a
   * request that a later one has overtaken.
   */
  readonly serial: number;
  readonly claims: readonly Claim[];
  readonly returns: readonly BlobId[];
  /** All loans in this range of ids are returned, except for `claims`. The range has no end if `last` is undefined. */
  readonly only?: { readonly after: BlobId; readonly last: BlobId | undefined } | undefined;
}

/** A page of all that a partition borrows from one lender. */
export interface LoanStatement extends LoanRequest {
  /** The next page begins after this id, if there is one. */
  readonly last: BlobId | undefined;
}

/** Bytes of a blob that its lender has read for a borrower. */
export interface LentData {
  readonly data: Uint8Array;
  /** The present location. */
  readonly hint: Uint8Array;
}

/** How much of a blob is lost. After a `partial` loss, too few shards are intact, but some ranges may be readable. */
export type BlobLoss = 'none' | 'partial' | 'total';

/** The number of a partition's extents in a blob, the bytes that they cover, and the blob's borrowers. */
export interface BlobUses {
  readonly extents: number;
  /** An earlier release does not send it. */
  readonly bytes?: number;
  readonly borrowers: number[];
}

/** What partitions ask each other. Every call may be repeated or arrive late. */
export interface LoanService {
  origins(blobs: readonly BlobId[]): Promise<BlobOrigin[]>;
  /** Resolves when the change is durable, with the claimed blobs that the lender does not have. */
  update(request: LoanRequest): Promise<BlobId[]>;
  statement(page: { readonly lender: number; readonly after: BlobId }): Promise<LoanStatement>;
  isUndecided(nothing: undefined): Promise<boolean>;
  read(range: { readonly blob: BlobId; readonly offset: number; readonly bytes: number }): Promise<LentData>;
  /** Returns the blobs of a borrower that the lender knows to be lost. */
  lost(borrower: number): Promise<BlobId[]>;
  /** Returns the most shards that a blob of a borrower is known to lack. */
  lacking(borrower: number): Promise<number>;
  /** Returns those of the blobs that are lost. Without a depth, only the index is read. */
  examine(request: {
    readonly blobs: readonly BlobId[];
    readonly depth: 'headers' | 'frames' | undefined;
  }): Promise<BlobId[]>;
  /** Decides whether data may be given up. @throws OperatingError EBUSY if it may still come back */
  prove(blob: BlobId): Promise<BlobLoss>;
  /**
   * Counts the called partition's extents in a blob, and the bytes that they cover. Only the lender names borrowers.
   */
  uses(origin: { readonly lender: number; readonly blob: BlobId }): Promise<BlobUses>;
  /** Gains some space for a write of another partition. Resolves with false if there is none to gain. */
  reclaim(nothing: undefined): Promise<boolean>;
}

/** Calls a method of another partition's `LoanService`. */
export type LoanCall = <Name extends keyof LoanService>(
  partition: number,
  name: Name,
  argument: Parameters<LoanService[Name]>[0],
) => Promise<Awaited<ReturnType<LoanService[Name]>>>;

/** Reaches the stores of other partitions without their leaders. */
export interface OtherStores {
  /** Returns undefined if the partition's leader must read the blob. */
  sourceOf(partition: number, location: Location): Promise<BlobSource | undefined>;
  /** Resolves with false if the leader must read the range. */
  read(source: BlobSource, offset: number, out: Uint8Array): Promise<boolean>;
}

/** Connects a partition with the others. */
export interface LoanPeers {
  readonly partition: number;
  /** Returns the numbers of all partitions. */
  readonly partitions: () => readonly number[];
  /**
   * Calls a partition's leader, which may be the caller. Except for data, an answer must come from a confirmed leader
   * and be durable.
   */
  readonly call: LoanCall;
  /** Direct access to the other partitions' stores. Without it, the lenders' leaders read all borrowed data. */
  readonly stores?: OtherStores | undefined;
  /**
   * Implements `LoanService.prove` for a blob of this partition. That takes the state of the disks, which a namespace
   * does not know.
   */
  readonly proveLoss: (location: Location) => Promise<BlobLoss>;
}
