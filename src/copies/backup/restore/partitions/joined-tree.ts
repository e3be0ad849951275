/**
 * Rewrites the changes of several points into those of one tree. Directories that the parts of a split bucket have in
 * common are merged, and each part keeps only the keys of its share. Only the directories on the way to a bucket or to
 * a boundary are remembered.
 */
import { Buffer } from 'node:buffer';
import { coversSpan, holds, KEYS_END, overlaps } from '../../../../base/data/bucket-layout.js';
import { IdSet } from '../../../../base/data/id-set.js';
import { INODE_IMPLICIT } from '../../../../metadata/index/schema/inode-row.js';
import { MissingList } from '../../../../engine/namespace/api/missing-files.js';
import { isDirectory } from '../../../../engine/namespace/api/modes.js';
import type {
  Change,
  NamePlace,
  NodeAttributes,
  NodeId,
  NodeLink,
} from '../../../../engine/namespace/api/tree-changes.js';
import { CONTINUED, ESCAPED_KEYS_DIRECTORY, escapedKeyPath, unescapeKey } from '../../../../engine/objects/keys.js';
import { isMetadata } from '../../../../engine/objects/metadata.js';
import type { Share } from './choose-parts.js';

/**
 * The ids of each piece, and those of the directories that are made here, have a range of this size. No pool has a
 * larger id.
 */
const ID_RANGE = 2 ** 41;
const NOTHING = Buffer.alloc(0);

type NodeChange = Extract<Change, { kind: 'node' }>;

/** A directory of the joined tree. */
interface Merged {
  /** The directory's id. Undefined until something is kept in it. */
  id?: NodeId;
  attributes?: NodeAttributes;
  isBucket?: boolean;
  readonly below: Map<string, Merged>;
}

/** Where a directory lies in a bucket. In `.s3-keys` the prefix is escaped. */
export interface InBucket {
  readonly share: Share;
  readonly prefix: string;
  readonly isEscaped: boolean;
}

/** A directory of one piece. */
interface Directory {
  readonly merged: Merged;
  readonly parent: Directory | undefined;
  readonly name: string;
  /** The directory's node and extended attributes, while it is not known whether it stays. */
  readonly waiting: Change[];
  /** Outside a bucket, this is its path from the top of the piece. */
  readonly place: readonly string[] | InBucket;
  /** The top of its bucket, or of the piece if that lies lower. */
  top?: Directory | undefined;
}

/** A bucket in one of the downloads that are joined. */
export interface PieceBucket {
  readonly name: string;
  /** From the top of the piece. */
  readonly path: readonly string[];
  /** The keys of the bucket that this download supplies. Undefined if other points supply all keys. */
  readonly share: Share | undefined;
  /** The bucket goes to the top of the joined tree, under its name. */
  readonly goesToTop: boolean;
}

/** One of the downloads that are joined, and its place in the joined tree. */
export interface JoinedTreePiece {
  /** A name in the top of the joined tree that its top gets. Without it, it is the top. */
  readonly name?: string;
  readonly buckets: readonly PieceBucket[];
  /** Where the download's top lies in a bucket. Set only if that is also the top of the joined tree. */
  readonly inside?: InBucket;
}

/** Returns where a sub-directory lies in the bucket, given where its parent does. */
export function descendInBucket({ share, prefix, isEscaped }: InBucket, name: string): InBucket {
  if (isEscaped) {
    return { share, isEscaped, prefix: prefix + (name.endsWith(CONTINUED) ? name.slice(0, -1) : `${name}/`) };
  }
  return prefix === '' && name === ESCAPED_KEYS_DIRECTORY
    ? { share, prefix, isEscaped: true }
    : { share, isEscaped, prefix: `${prefix}${name}/` };
}

/** Returns the object key of a file in a directory of a bucket. */
export const joinedObjectKey = ({ prefix, isEscaped }: InBucket, name: string): string =>
  isEscaped ? unescapeKey(prefix + name) : prefix + name;
/** Whether a key lies in the ranges that a point supplies. */
export const supplies = ({ spans }: Share, key: string): boolean => spans.some((span) => holds(span, key));
/** Returns the range of all keys with a prefix. */
export const keysBelow = (prefix: string): { start: string; end: string } => ({
  start: prefix,
  end: prefix + KEYS_END,
});

const withoutObject = (attributes: NodeAttributes): NodeAttributes => ({
  ...attributes,
  flags: INODE_IMPLICIT,
  lockedUntilMs: 0,
  etag: '',
  version: 0,
  object: NOTHING,
  parts: NOTHING,
});

const newMerged = (): Merged => ({ below: new Map() });

function below({ below: all }: Merged, name: string): Merged {
  const merged = all.getOrInsertComputed(name, newMerged);
  return merged;
}

export class JoinedTree {
  /** The hard links whose content came with a key that another point supplies. */
  readonly missing = new MissingList();
  /** The directories to which a later piece may add entries. */
  readonly mergedIds = new Set<NodeId>();
  readonly #top = newMerged();
  readonly #buckets = new Map<string, Merged>();
  /** The names in the top that a later piece may want too. */
  readonly #taken = new Set<string>();
  #out: Change[] = [];
  #madeIds = ID_RANGE / 2;
  #pieces = 0;
  #piece: JoinedTreePiece = { buckets: [] };
  #directories = new Map<NodeId, Directory>();
  #dropped = new IdSet();
  /** Gets the extended attributes and the content of the last node. It is undefined if they are dropped. */
  #following: 'out' | Change[] | undefined;
  /** The last node is a directory whose key another point supplies. */
  #dropsMetadata = false;

  /**
   * @param contested tells whether a name in the top may be one that a later piece wants
   * @param isDirectoryElsewhere tells whether another share has a directory where this one has a file
   */
  constructor(
    private readonly contested: (name: string) => boolean,
    private readonly isDirectoryElsewhere: (share: Share, key: string) => Promise<boolean>,
    private readonly note: (text: string) => void,
  ) {}

  begin(piece: JoinedTreePiece): void {
    this.#piece = piece;
    this.#directories = new Map<NodeId, Directory>();
    this.#dropped = new IdSet();
    this.#pieces++;
  }

  async rewrite(changes: readonly Change[]): Promise<Change[]> {
    this.#out = [];
    for (const change of changes) {
      if (change.kind !== 'xattr') this.#dropsMetadata = false;
      else if (this.#dropsMetadata && isMetadata(change.name)) continue;
      if (change.kind === 'node' && isDirectory(change.attributes.mode)) {
        this.#directory(change);
      } else if (change.kind === 'node' || change.kind === 'link' || change.kind === 'marker') {
        await this.#entry(change);
      } else if (change.kind === 'bucket') {
        this.#bucket(change);
      } else if (change.kind === 'share' && this.#following === 'out') {
        this.#out.push({ ...change, node: this.#idOf(change.node) });
      } else {
        const target = this.#following === 'out' ? this.#out : this.#following;
        target?.push(change);
      }
    }
    return this.#out;
  }

  /** Tells whether a directory of the piece leads to a bucket, or stays only if one of its entries does. */
  needsEntries(id: NodeId): boolean {
    const directory = this.#directories.get(id);
    if (directory === undefined) return false;
    return directory.merged.id === undefined || !('share' in directory.place);
  }

  #idOf(id: NodeId): NodeId {
    return (this.#pieces - 1) * ID_RANGE + id;
  }

  #drop(id: NodeId): void {
    this.#dropped.add(id);
    this.#following = undefined;
  }

  /** Writes a directory that has been waiting, and those above it. Returns its id. */
  #keep(directory: Directory): NodeId {
    const { merged, parent, waiting } = directory;
    if (merged.id !== undefined) return merged.id;
    const [node, ...xattrs] = waiting as [NodeChange, ...Change[]];
    const place: NodeLink = parent === undefined ? { kind: 'top' } : this.#freePlace(parent, directory.name);
    this.#out.push({ ...node, place }, ...xattrs);
    merged.attributes = node.attributes;
    merged.id = node.id;
    this.mergedIds.add(node.id);
    return merged.id;
  }

  #freePlace(parent: Directory, wanted: string): NamePlace {
    let name = wanted;
    if (parent.merged === this.#top && this.contested(name)) {
      for (let number = 2; this.#taken.has(name); number++) name = `${wanted}.${number}`;
      if (name !== wanted) this.note(`Two partitions have the name /${wanted}, so the second is restored as /${name}.`);
      this.#taken.add(name);
    }
    return { kind: 'name', parent: this.#keep(parent), name };
  }

  /** Stands for the top of the joined tree in the pieces after the first. */
  get #root(): Directory {
    return { merged: this.#top, parent: undefined, name: '', waiting: [], place: [] };
  }

  #directory(node: NodeChange): void {
    const { id, place } = node;
    const { name: topName, inside } = this.#piece;
    if (place.kind !== 'name') {
      if (inside !== undefined) {
        return this.#inBucket(node, { merged: this.#top, parent: undefined, name: '', waiting: [], place: inside });
      }
      return this.#outside(node, topName === undefined ? undefined : this.#root, topName ?? '', []);
    }

    const parent = this.#directories.get(place.parent);
    if (parent === undefined) return this.#pass(node);
    if (!('share' in parent.place)) return this.#outside(node, parent, place.name, [...parent.place, place.name]);
    const within = descendInBucket(parent.place, place.name);
    const { spans } = within.share;
    const keys = keysBelow(within.prefix);
    if (!within.isEscaped && !spans.some((span) => overlaps(span, keys))) return this.#drop(id);
    if (!within.isEscaped && spans.some((span) => coversSpan(span, keys))) {
      return this.#pass(node, this.#freePlace(parent, place.name));
    }
    this.#inBucket(node, {
      merged: below(parent.merged, place.name),
      parent,
      name: place.name,
      waiting: [],
      place: within,
      top: parent.top,
    });
  }

  #outside(node: NodeChange, parent: Directory | undefined, name: string, path: readonly string[]): void {
    const onTheWay = this.#piece.buckets.filter((each) => path.every((part, at) => each.path[at] === part));
    const bucket = onTheWay.find((each) => each.path.length === path.length);
    if (bucket?.share !== undefined) {
      const merged = this.#buckets.getOrInsertComputed(bucket.name, () =>
        parent === undefined ? this.#top : newMerged(),
      );
      const home = bucket.goesToTop ? { parent: this.#root, name: bucket.name } : { parent, name };
      return this.#inBucket(node, {
        ...home,
        merged,
        waiting: [],
        place: { share: bucket.share, prefix: '', isEscaped: false },
      });
    }

    if (parent !== undefined && bucket !== undefined) return this.#drop(node.id);
    if (parent !== undefined && path.length > 0 && onTheWay.length === 0) {
      return this.#pass(node, this.#freePlace(parent, name));
    }

    const directory = {
      merged: parent === undefined ? this.#top : newMerged(),
      parent,
      name,
      waiting: [],
      place: path,
    };
    // The top of a further partition is needed only for what does not go elsewhere.
    this.#remember(node, directory, parent === undefined || path.length > 0);
  }

  /** A directory that only leads to the keys of others must not stay, because an empty one is a key. */
  #inBucket(node: NodeChange, directory: Directory & { readonly place: InBucket }): void {
    const { share, prefix, isEscaped } = directory.place;
    directory.top ??= directory;
    const isTop = directory.top === directory;
    const isOwn = isEscaped || prefix === '' || supplies(share, prefix);
    const isKey =
      isOwn &&
      !isEscaped &&
      prefix !== '' &&
      (node.attributes.etag !== '' || (node.attributes.flags & INODE_IMPLICIT) === 0);
    const { id } = directory.merged;
    this.#remember(isOwn ? node : { ...node, attributes: withoutObject(node.attributes) }, directory, isTop || isKey);
    this.#dropsMetadata = !isOwn;
    if (id === undefined || !isKey) return;
    this.#out.push({ kind: 'update', id, attributes: node.attributes });
    this.#following = 'out';
  }

  #remember(node: NodeChange, directory: Directory, stays: boolean): void {
    this.#directories.set(node.id, directory);
    directory.waiting.push({ ...node, id: this.#idOf(node.id) });
    const isNew = directory.merged.id === undefined;
    if (stays) this.#keep(directory);
    if (!isNew) this.#following = undefined;
    else if (stays) this.#following = 'out';
    else this.#following = directory.waiting;
  }

  /** @param place the default is the one that the change has, in a directory that is kept whole */
  #pass(change: Extract<Change, { place: NodeLink }>, place = change.place): void {
    const id = 'id' in change ? change.id : 0;
    if (place === change.place && place.kind !== 'top') {
      const parent = place.kind === 'name' ? place.parent : place.bucket;
      if (this.#dropped.has(parent)) {
        if (change.kind === 'node') this.#drop(id);
        return;
      }
      place =
        place.kind === 'name' ? { ...place, parent: this.#idOf(parent) } : { ...place, bucket: this.#idOf(parent) };
    }
    if (change.kind === 'link' && this.#dropped.has(id)) {
      if (place.kind === 'version') {
        return this.missing.add({ path: [], version: { key: place.key, id: place.version } });
      }
      return this.missing.add({ path: ['…', place.kind === 'name' ? place.name : ''] });
    }
    this.#out.push({ ...change, ...('id' in change && { id: this.#idOf(id) }), place } as Change);
    this.#following = 'out';
  }

  async #entry(change: Extract<Change, { kind: 'node' | 'link' | 'marker' }>): Promise<void> {
    const { place } = change;
    if (place.kind === 'top') return this.#pass(change);
    const parent = this.#directories.get(place.kind === 'name' ? place.parent : place.bucket);
    if (parent === undefined) return this.#pass(change);

    const within = 'share' in parent.place ? parent.place : undefined;
    const key = place.kind === 'version' ? place.key : within && joinedObjectKey(within, place.name);
    if (within !== undefined && key !== undefined && !supplies(within.share, key)) {
      if (change.kind === 'node') this.#drop(change.id);
      return;
    }
    if (place.kind === 'version') return this.#pass(change, { ...place, bucket: this.#keep(parent) });

    const mayCollide =
      within?.isEscaped === false && !within.share.spans.some((span) => coversSpan(span, keysBelow(`${key}/`)));
    const collides = mayCollide && key !== undefined && (await this.isDirectoryElsewhere(within.share, key));
    this.#pass(change, collides ? this.#escapedPlace(parent.top ?? parent, key) : this.#freePlace(parent, place.name));
  }

  /** A pool keeps a key in `.s3-keys` if a directory has its path. */
  #escapedPlace(top: Directory, key: string): NamePlace {
    const names = escapedKeyPath(key);
    let merged = top.merged;
    let parent = this.#keep(top);
    for (const name of names.slice(0, -1)) {
      merged = below(merged, name);
      if (merged.id === undefined && top.merged.attributes !== undefined) {
        const attributes = withoutObject(top.merged.attributes);
        this.#madeIds++;
        merged.id = this.#madeIds;
        this.mergedIds.add(merged.id);
        this.#out.push({
          kind: 'node',
          id: merged.id,
          place: { kind: 'name', parent, name },
          attributes,
          base: 0,
          hasLinks: false,
        });
      }
      parent = merged.id ?? parent;
    }
    return { kind: 'name', parent, name: names.at(-1) ?? key };
  }

  #bucket(change: Extract<Change, { kind: 'bucket' }>): void {
    const directory = this.#directories.get(change.id);
    if (this.#dropped.has(change.id) || directory?.merged.isBucket === true) return;
    if (directory !== undefined) directory.merged.isBucket = true;
    // A pool that mirrors several parts of a bucket has renamed all but one.
    const bucket =
      change.bucket && directory && 'share' in directory.place
        ? { ...change.bucket, name: directory.place.share.bucket }
        : change.bucket;
    this.#out.push({ ...change, bucket, id: directory === undefined ? this.#idOf(change.id) : this.#keep(directory) });
  }
}
