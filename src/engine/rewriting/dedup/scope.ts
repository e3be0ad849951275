/** Decides whose extents a run may deduplicate. */
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { decodeDirent } from '../../../metadata/index/schema/dirent-row.js';
import { decodeInode, hasName, ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import { direntRange, inodeKey, parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { walk } from '../../objects/key-lookup.js';
import { escapedKeyPath, keyToPath } from '../../objects/keys.js';
import type { BlobUser } from '../../namespace/packing/blob-users.js';
import { lastSavedInode } from '../../namespace/packing/extent-class.js';
import { IdSet } from '../../../base/data/id-set.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';

/**
 * When an extent may be deduplicated. An extent is `later` if it lies outside the directory, has no name yet, or waits
 * for another class. That of an SSE-C object is `never`.
 */
export type Eligibility = { readonly when: 'now'; readonly endsFile: boolean } | { readonly when: 'later' | 'never' };

export class DedupScope {
  /** The inodes that have a name below the directory. It is undefined if the run covers the whole pool. */
  #named: IdSet | undefined;

  constructor(private readonly metadataStore: MetadataStore) {}

  /** The tree is walked because the row of a file with several names leads to only one of them. */
  async limitTo(directory: number, pause: () => Promise<void>): Promise<void> {
    this.#named ??= new IdSet();
    const named = this.#named;
    named.add(directory);
    for await (const rows of pages(this.metadataStore.index, direntRange(directory, CHANGE_STEP_ROWS))) {
      await pause();
      for (const { value } of rows) {
        try {
          const { ino, type } = decodeDirent(value);
          if (type !== S_IFDIR) named.add(ino);
          else if (!named.has(ino)) await this.limitTo(ino, pause);
        } catch (error) {
          this.metadataStore.skipDamaged('an entry', error);
        }
      }
    }
  }

  /** Returns false if the inode lies outside the directory. */
  async includes(ino: number): Promise<boolean> {
    const named = this.#named;
    if (named === undefined || named.has(ino)) return true;
    return this.#isHistoryOf(named, ino).catch(
      (error: unknown) => this.metadataStore.skipDamaged(`inode ${ino}`, error) ?? false,
    );
  }

  /** Returns true for an older version of a key in the tree, and for a file that was deleted from the tree. */
  async #isHistoryOf(named: IdSet, ino: number): Promise<boolean> {
    const { metadataStore } = this;
    const linkKey = versionLinkKey(ino);
    const value = await metadataStore.index.get(linkKey);
    if (value !== undefined) {
      const { bucket, key } = decodeVersionLink({ key: linkKey, value });
      if (named.has(bucket)) return true;
      return (await walk(metadataStore, bucket, keyToPath(bucket, key) ?? escapedKeyPath(key))).parents.some((parent) =>
        named.has(parent),
      );
    }
    for (
      let at = ino, depth = 0;
      at > ROOT_INO && depth < DIRECTORY_DEPTH_MAX && (await this.#inode(at)) === undefined;
      depth++
    ) {
      at = (await lastSavedInode(metadataStore.index, at))?.parent ?? 0;
      if (named.has(at)) return true;
    }
    return false;
  }

  /** @param storageClass that of the extent's blob @throws DecodeError */
  async eligibility({ key, ino, extent }: BlobUser, storageClass: number): Promise<Eligibility> {
    const { index, classes } = this.metadataStore;
    const { generation } = parseExtentKey(key);
    const isSaved = generation >= SAVED_GENERATION;
    const live = await this.#inode(ino);
    const row = live ?? (isSaved ? await lastSavedInode(index, ino) : undefined);
    if (row === undefined) return { when: 'later' };
    if (hasCustomerKey(row)) return { when: 'never' };
    const isCurrent =
      generation === row.generation && (hasName(row) || (await index.get(versionLinkKey(ino))) !== undefined);
    const hasOtherClass = live !== undefined && classes.get(inodeStorageClass(live)).number !== storageClass;
    if (!(isSaved || isCurrent) || hasOtherClass || !(await this.includes(ino))) return { when: 'later' };
    return { when: 'now', endsFile: isCurrent && extent.offset + extent.bytes === row.size };
  }

  /** Bypasses the cache, which a run would empty of the inodes that users need. */
  async #inode(ino: number): Promise<InodeRow | undefined> {
    const value = await this.metadataStore.index.get(inodeKey(ino));
    return value && decodeInode(ino, value);
  }
}
