/** Defines the cases of check.test.ts for damaged rows of older versions. */
import { deepStrictEqual } from 'node:assert';
import type { IndexStore, Transaction } from '../../../../src/metadata/index/api/index-store.js';
import { bucketKey, encodeBucket } from '../../../../src/metadata/index/schema/bucket-rows.js';
import { decodeInode, INODE_HIDDEN } from '../../../../src/metadata/index/schema/inode-row.js';
import { direntKey, inodeKey, orderKey } from '../../../../src/metadata/index/schema/tables.js';
import * as versions from '../../../../src/metadata/index/schema/version-rows.js';
import { direntOf, inos, pathless, putInode, small, type Break, type Case } from './check-pool.js';

/** The ids are numbers that the pool's counter has already given out. */
const older = {
  bucket: inos.folder,
  key: 'inner/small',
  version: 0,
  order: inos.small,
  ino: inos.small,
  deleted: undefined,
};
const marker = { ...older, version: inos.twice, order: inos.twice, ino: 0, deleted: { seconds: 1, nanoseconds: 0 } };
const olderKey = versions.versionKey(older.bucket, older.key, 0);
const markerKey = versions.versionKey(marker.bucket, marker.key, marker.version);
const linkKey = versions.versionLinkKey(older.ino);
const DAMAGE = Buffer.from([99]);

/** Makes "folder" a versioned bucket in which "inner/small" was deleted, and then breaks that. */
const deletedThen =
  (damage: (tx: Transaction) => unknown): Break =>
  async (tx) => {
    const bucket = {
      name: 'photos',
      directory: inos.folder,
      owner: '',
      createdSeconds: 1,
      madeDirectory: false,
      files: undefined,
    };
    tx.put(bucketKey('photos'), encodeBucket({ ...bucket, settings: new Map(), versioning: 'enabled' }));
    tx.delete(orderKey(inos.inner, (await direntOf(tx, inos.inner, 'small')).cookie));
    tx.delete(direntKey(inos.inner, 'small'));
    await putInode(inos.inner, { size: 1 })(tx);
    await putInode(inos.small, { flags: INODE_HIDDEN, cookie: 0 })(tx);
    tx.put(olderKey, versions.encodeVersion(older));
    tx.put(linkKey, versions.encodeVersionLink(older));
    tx.put(markerKey, versions.encodeVersion(marker));
    await damage(tx);
  };

async function isStillAVersion(index: IndexStore): Promise<void> {
  const rows = (await index.scan(versions.versionRange(older.bucket, older.key, 9))).map(versions.decodeVersion);
  deepStrictEqual([rows[0], rows.map(({ ino }) => ino)], [older, [older.ino, 0]]);
  deepStrictEqual(await index.get(linkKey), versions.encodeVersionLink(older));
}

async function isFound(index: IndexStore): Promise<void> {
  const { flags, allocatedBytes } = decodeInode(older.ino, (await index.get(inodeKey(older.ino))) ?? DAMAGE);
  deepStrictEqual([await pathless(index, `#${older.ino}`), flags, allocatedBytes], [older.ino, 0, small.length]);
}

const kept = (code: Case['code'], name: string, damage: (tx: Transaction) => unknown): Case => ({
  code,
  name,
  break: deletedThen(damage),
  then: isStillAVersion,
});

export const versionCases: readonly Case[] = [
  kept('version-link', 'a lost version row', (tx) => tx.delete(olderKey)),
  kept('version-link', 'a lost link row', (tx) => tx.delete(linkKey)),
  kept('version-latest', 'a lost delete marker', (tx) => tx.delete(markerKey)),
  kept('row-damaged', 'a version row', (tx) => tx.put(olderKey, DAMAGE)),
  kept('row-damaged', 'a link row', (tx) => tx.put(linkKey, DAMAGE)),
  {
    code: 'version-stray',
    name: 'versions without a bucket',
    break: deletedThen((tx) => tx.delete(bucketKey('photos'))),
    then: isFound,
  },
  {
    code: 'version-dangling',
    name: 'a version that points to another file',
    break: deletedThen((tx) => {
      const lost = { ...older, version: 1, order: 1, ino: inos.link };
      tx.put(versions.versionKey(lost.bucket, lost.key, 1), versions.encodeVersion(lost));
    }),
    also: ['links'],
    then: isStillAVersion,
  },
];
