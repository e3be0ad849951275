/** Defines the cases of check.test.ts for damaged rows of the S3 API. */
import type { Transaction } from '../../../../src/metadata/index/api/index-store.js';
import * as accounts from '../../../../src/metadata/index/schema/account-rows.js';
import * as buckets from '../../../../src/metadata/index/schema/bucket-rows.js';
import * as objects from '../../../../src/metadata/index/schema/object-rows.js';
import { inos, type Case } from './check-pool.js';

const time = { seconds: 1, nanoseconds: 0 };
/** An id that the pool's counter has already given out. */
const UPLOAD = inos.small;

function putBucket(tx: Transaction, name: string, directory: number): void {
  const row = {
    name,
    directory,
    owner: 'main',
    createdSeconds: 1,
    madeDirectory: false,
    files: undefined,
    settings: new Map(),
  };
  tx.put(buckets.bucketKey(name), buckets.encodeBucket(row));
}

function putUpload(tx: Transaction, bucket: number): void {
  const row = {
    bucket,
    key: 'k',
    id: UPLOAD,
    initiator: '',
    created: time,
    checksumAlgorithm: '',
    checksumType: '',
    metadata: new Map(),
  };
  tx.put(objects.uploadKey(bucket, 'k', UPLOAD), objects.encodeUpload(row));
}

function putPart(tx: Transaction, ino: number): void {
  tx.put(
    objects.partKey(UPLOAD, 1),
    objects.encodePart({ upload: UPLOAD, number: 1, ino, size: 0, etag: '', checksum: '', modified: time }),
  );
}

const damaged = {
  bucket: buckets.bucketKey('photos'),
  user: accounts.userKey('main'),
  'access key': accounts.accessKeyKey('KEY'),
  upload: objects.uploadKey(inos.folder, 'k', UPLOAD),
  part: objects.partKey(UPLOAD, 1),
  'ended upload': objects.endedUploadKey(UPLOAD),
};

export const objectCases: readonly Case[] = [
  {
    code: 'bucket-stray',
    name: 'a bucket whose directory is a file',
    break: async (tx) => putBucket(tx, 'photos', inos.big),
  },
  {
    code: 'bucket-stray',
    name: 'two buckets with one directory',
    break: async (tx) => {
      for (const name of ['one', 'two']) putBucket(tx, name, inos.folder);
    },
  },
  {
    code: 'key-stray',
    name: 'an access key without a user',
    break: async (tx) =>
      tx.put(
        accounts.accessKeyKey('KEY'),
        accounts.encodeAccessKey({
          id: 'KEY',
          secret: 's',
          user: 'main',
          createdSeconds: 1,
          disabled: false,
          expiresSeconds: undefined,
          tokenSecret: '',
        }),
      ),
  },
  {
    code: 'object-stray',
    name: 'a checksum of content that was overwritten',
    break: async (tx) => tx.put(objects.objectKey(inos.big), objects.encodeObject({ checksum: undefined, upload: 0 })),
  },
  { code: 'upload-stray', name: 'an upload without a bucket', break: async (tx) => putUpload(tx, inos.folder) },
  {
    code: 'upload-stray',
    name: 'a part without an upload',
    break: async (tx) => putPart(tx, inos.big),
    also: ['links'],
  },
  {
    code: 'upload-part',
    name: 'a part without an inode',
    break: async (tx) => {
      putBucket(tx, 'photos', inos.folder);
      putUpload(tx, inos.folder);
      putPart(tx, 0);
    },
  },
  ...Object.entries(damaged).map(([table, key]): Case => ({
    code: 'row-damaged',
    name: `a row of the table "${table}"`,
    break: async (tx) => tx.put(key, Buffer.from([9])),
  })),
];
