/**
 * The changes that turn one state of a tree, the base, into another, the target. They describe files and ranges of
 * bytes, and no blob, code or key. Without a base, they build the whole tree. history/mirrors/README.md gives their
 * order and their encoding.
 *
 * A node is an inode. Its id is its number in the pool that sends it, and stays the same from one state to the next.
 * Names and keys have one character for each byte.
 */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import type { Carrying, TablesWith } from '../../../metadata/index/schema/traits.js';

export type NodeId = number;

/** The bytes of one `data` change. */
export const CHANGE_DATA_BYTES_MAX = 1 * MiB;

/** The bytes of the path in a `share` change, with its slashes. */
export const SHARE_PATH_BYTES_MAX = 4096;

export interface NodeAttributes {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly rdev: number;
  /** The size in bytes, or 0 for a directory. */
  readonly size: number;
  readonly atime: Time;
  readonly mtime: Time;
  readonly ctime: Time;
  readonly btime: Time | undefined;
  /** The flags of the inode that are in CARRIED_FLAGS. */
  readonly flags: number;
  readonly lockedUntilMs: number;
  readonly version: number;
  /** As the inode stores it. */
  readonly etag: string;
  /** The name of the storage class. Empty for STANDARD. */
  readonly storageClass: string;
  /**
   * The target of a symbolic link, and the values of the rows "object" and "object parts". Each is empty if there is
   * none.
   */
  readonly target: Buffer;
  readonly object: Buffer;
  readonly parts: Buffer;
}

/** The position of a link in a tree: a name in a directory. */
export interface NamePlace {
  readonly kind: 'name';
  readonly parent: NodeId;
  readonly name: string;
}

/** An older version or a delete marker. `bucket` is the node of the bucket's directory. */
export interface VersionPlace {
  readonly kind: 'version';
  readonly bucket: NodeId;
  readonly key: string;
  readonly version: number;
  readonly order: number;
}

/** One link to a node. */
export type NodeLink = { readonly kind: 'top' } | NamePlace | VersionPlace;

/** A bucket's row as a transfer sends it, without the number of its directory. */
export type CarriedBucket = Omit<BucketRow, 'directory'>;

/** The names from the top of a tree to a file, or to the bucket of an older version. */
export interface TreePath {
  readonly path: readonly string[];
  readonly version?: { readonly key: string; readonly id: number } | undefined;
}

/**
 * A change that fills a range of a file with bytes that the receiver already has. The range is as in `node` from the
 * offset `from` on, where it has no hole. Only a receiver that is known to take this change gets it.
 */
export interface ShareChange {
  readonly kind: 'share';
  readonly offset: number;
  readonly bytes: number;
  readonly node: NodeId;
  readonly from: number;
  /** Where the base has the node. Without it, earlier changes have described the range. */
  readonly inBase?: TreePath | undefined;
}

/**
 * A range of a file's content. Such changes describe the content of the last `node`, in ascending order. What none of
 * them covers is a hole.
 */
export type ContentChange =
  /** The range is as in the node's `base`. */
  | { readonly kind: 'keep'; readonly offset: number; readonly bytes: number }
  /** The sender cannot read the range. */
  | { readonly kind: 'lost'; readonly offset: number; readonly bytes: number }
  | { readonly kind: 'data'; readonly offset: number; readonly bytes: number; readonly data: Buffer }
  | ShareChange;

/** A change of a tree's nodes and links, as opposed to the content of a file. */
export type StructureChange =
  /**
   * Says where the base has a node. It precedes every other use of that node, and a receiver that knows the ids can
   * ignore it.
   */
  | { readonly kind: 'locate'; readonly id: NodeId; readonly place: NodeLink }
  /** Removes a link. `isGone` means that the target lacks the node. The id is 0 for a delete marker. */
  | { readonly kind: 'unlink'; readonly id: NodeId; readonly place: NamePlace | VersionPlace; readonly isGone: boolean }
  /**
   * Gives an id a new node, without content or extended attributes, and links it as `link` does. `base` is the node of
   * the base that `keep` refers to, or 0. If `hasLinks` is true, a `link` follows for each other name.
   */
  | {
      readonly kind: 'node';
      readonly id: NodeId;
      readonly place: NodeLink;
      readonly attributes: NodeAttributes;
      readonly base: NodeId;
      readonly hasLinks: boolean;
    }
  /** Changes the attributes of a node of the base. Only a directory's modification time can change in this way. */
  | { readonly kind: 'update'; readonly id: NodeId; readonly attributes: NodeAttributes }
  /** Sets or removes an extended attribute of the last `node` or `update`. */
  | { readonly kind: 'xattr'; readonly name: string; readonly value: Buffer | undefined }
  /** Adds a link. If the place is taken, it holds this id or the node that this id had in the base. */
  | { readonly kind: 'link'; readonly id: NodeId; readonly place: NamePlace | VersionPlace }
  | { readonly kind: 'marker'; readonly place: VersionPlace; readonly deleted: Time }
  /** Makes a directory a bucket, changes that bucket, or ends it. */
  | { readonly kind: 'bucket'; readonly id: NodeId; readonly bucket: CarriedBucket | undefined };

/** One of the changes that turn one state of a tree into another. */
export type Change = Carrying<
  TablesWith<'sent', 'record'>,
  { inode: 'node'; xattr: 'xattr'; extent: 'data'; bucket: 'bucket' },
  StructureChange | ContentChange
>;

export function isContent(change: { readonly kind: string }): change is ContentChange {
  return change.kind === 'data' || change.kind === 'keep' || change.kind === 'lost' || change.kind === 'share';
}

/**
 * A point in a list of changes. A sender repeats the same structure changes for the same two states, but may divide the
 * content in another way. A position therefore counts the former, and gives an offset in the content that follows the
 * last of them.
 */
export interface ChangePosition {
  readonly count: number;
  readonly offset: number;
  /** A hash of the kinds and ids so far, which shows whether a sender has repeated them. */
  readonly hash: number;
}

/** The position before the first change. */
export const START: ChangePosition = { count: 0, offset: 0, hash: 0 };

export function isSamePosition(a: ChangePosition, b: ChangePosition): boolean {
  return a.count === b.count && a.offset === b.offset && a.hash === b.hash;
}

/** Returns the position in a list of changes that follows one more change. */
export function positionAfter({ count, hash }: ChangePosition, change: Change): ChangePosition {
  if (isContent(change)) return { count, offset: change.offset + change.bytes, hash };
  const mixed = (hash ^ ('id' in change ? change.id % 2 ** 32 : 0)) + change.kind.charCodeAt(2);
  return { count: count + 1, offset: 0, hash: Math.imul(mixed, 0x01000193) >>> 0 };
}

/** Lets a sender leave out what precedes a position. */
export class Resumption {
  #reached = START;

  constructor(private readonly from: ChangePosition = START) {}

  /** Takes each structure change, and returns true if the receiver lacks it. @throws OperatingError ESTALE */
  needs(change: StructureChange): boolean {
    this.#reached = positionAfter(this.#reached, change);
    const { count, hash } = this.#reached;
    if (count === this.from.count && hash !== this.from.hash) this.#refuse();
    return count > this.from.count;
  }

  /**
   * The offset from which the receiver lacks the content that follows the last structure change. It may be Infinity.
   */
  get contentOffset(): number {
    if (this.#reached.count === this.from.count) return this.from.offset;
    return this.#reached.count < this.from.count ? Infinity : 0;
  }

  /** Follows the last change. @throws OperatingError ESTALE */
  end(): void {
    if (this.#reached.count < this.from.count) this.#refuse();
  }

  #refuse(): never {
    return refuse(
      'ESTALE',
      'the interrupted transfer had other contents, and cannot be resumed',
      'Discard it, and send again.',
    );
  }
}
