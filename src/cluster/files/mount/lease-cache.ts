/**
 * What a mount has learnt from the leader of one partition, until that recalls it. The caller must check the lease
 * before it uses anything. Inode numbers are those of the mount.
 */
import type { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import type { Attributes, DirectoryEntry, EntryName, Ino } from '../../../engine/namespace/api/namespace.js';
import { CACHED_ITEMS_MAX } from '../limits.js';

/** The values that a leader has sent about an inode, by the kind of call. */
export interface InodeValues {
  attributes: Attributes;
  target: Buffer;
  xattrNames: string[];
  /** Undefined is a missing attribute. */
  [name: `xattr/${string}`]: Buffer | undefined;
  [offset: `entries/${number}`]: readonly DirectoryEntry[];
  /** True if the inode is the directory of this bucket. */
  [name: `bucket/${string}`]: true;
}

class CachedInode {
  readonly values = new Map<string, unknown>();
  /** The values and the listed entries. */
  items = 1;
}

/** A name counts only while the cache has the same record of its directory, so an eviction needs no search. */
interface CachedName {
  readonly directory: CachedInode;
  readonly ino: Ino | undefined;
}

const nameKey = ({ parent, name }: EntryName): string => `${parent}/${name}`;

export class LeaseCache {
  readonly #inodes = new LRUCache<Ino, CachedInode>({ maxSize: 2 * CACHED_ITEMS_MAX });
  readonly #names = new LRUCache<string, CachedName>({ maxSize: CACHED_ITEMS_MAX, sizeCalculation: () => 1 });

  /** Returns undefined if the value is not cached. */
  get<Key extends keyof InodeValues>(ino: Ino, key: Key): { readonly value: InodeValues[Key] } | undefined {
    const values = this.#inodes.get(ino)?.values;
    return values?.has(key) === true ? { value: values.get(key) as InodeValues[Key] } : undefined;
  }

  set<Key extends keyof InodeValues>(ino: Ino, key: Key, value: InodeValues[Key]): void {
    const inode = this.#inodes.peek(ino) ?? new CachedInode();
    if (!inode.values.has(key)) inode.items += Array.isArray(value) ? 1 + value.length : 1;
    inode.values.set(key, value);
    this.#put(ino, inode);
  }

  /** Returns undefined if the name is not cached. */
  getName(entry: EntryName): { readonly ino: Ino | undefined } | undefined {
    const cached = this.#names.get(nameKey(entry));
    return cached !== undefined && cached.directory === this.#inodes.get(entry.parent) ? cached : undefined;
  }

  /** @param ino undefined for a missing name */
  setName(entry: EntryName, ino: Ino | undefined): void {
    let directory = this.#inodes.get(entry.parent);
    if (directory === undefined) {
      directory = new CachedInode();
      this.#put(entry.parent, directory);
    }
    this.#names.set(nameKey(entry), { directory, ino });
  }

  /** Drops all about an inode, except the names in it. */
  outdate(ino: Ino): void {
    const inode = this.#inodes.peek(ino);
    if (inode === undefined) return;
    inode.values.clear();
    inode.items = 1;
    this.#put(ino, inode);
  }

  outdateName(entry: EntryName): void {
    this.#names.delete(nameKey(entry));
  }

  evict(ino: Ino): void {
    this.#inodes.delete(ino);
  }

  clear(): void {
    this.#inodes.clear();
    this.#names.clear();
  }

  /** The cache takes a new size only with a new entry. */
  #put(ino: Ino, inode: CachedInode): void {
    this.#inodes.delete(ino);
    this.#inodes.set(ino, inode, { size: inode.items });
  }
}
