/**
 * Holds back the durability of the log, and tests that no write is refused for a commit that a power cut could still
 * undo.
 */
import t from 'tap';
import { OperatingError } from '../../../../src/base/errors.js';
import { codeOf as errnoOf } from '../../../engine/namespace/fixture.js';
import { md5, owner } from '../../../engine/objects/fixture.js';
import { Bucket, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, other, objects } = rig;
const { pool, store, bucket } = objects;
const { log, namespace } = pool;
const OLD = md5(Buffer.from('old'));

/**
 * Resolves when the next caller waits for a position that is not durable, and then holds that caller until `log.flush`.
 */
function nextWaiter(): Promise<'waits'> {
  const durable = log.durable.bind(log);
  return new Promise((resolve) => {
    log.durable = (position) => {
      if (position > log.durablePosition) {
        log.durable = durable;
        resolve('waits');
      }
      return durable(position);
    };
  });
}

interface Refusal {
  readonly code: string;
  /** The commit that the refusal rests on. By default it overwrites the key. */
  readonly commit?: (Key: string) => Promise<unknown>;
  /**
   * Sends the write, and returns its error code. The key has had the content "old", and has an upload with one part.
   */
  readonly write: (name: { Bucket: string; Key: string }, UploadId: string | undefined) => Promise<string>;
}

const MultipartUpload = { Parts: [{ PartNumber: 1, ETag: OLD }] };
const PreconditionFailed = 'PreconditionFailed';
const create = (Key: string): Promise<unknown> => objects.put(`${Key}-new`);
const createBucket = (name: string): Promise<unknown> => store.buckets.create({ name, owner: 'main', creator: owner });

const REFUSALS: Readonly<Record<string, Refusal>> = {
  'put-if-match': {
    code: PreconditionFailed,
    write: (name) => codeOf(s3.putObject({ ...name, Body: 'x', IfMatch: OLD })),
  },
  'put-if-none-match': {
    code: PreconditionFailed,
    commit: create,
    write: ({ Key }) => codeOf(s3.putObject({ Bucket, Key: `${Key}-new`, Body: 'x', IfNoneMatch: '*' })),
  },
  'put-if-match-deleted': {
    code: 'NoSuchKey',
    commit: (key) => store.delete(bucket, key),
    write: (name) => codeOf(s3.putObject({ ...name, Body: 'x', IfMatch: OLD })),
  },
  'copy-if-none-match': {
    code: PreconditionFailed,
    commit: create,
    write: ({ Key }) =>
      codeOf(s3.copyObject({ Bucket, Key: `${Key}-new`, CopySource: `${Bucket}/${Key}`, IfNoneMatch: '*' })),
  },
  'copy-source-if-match': {
    code: PreconditionFailed,
    write: ({ Key }) =>
      codeOf(s3.copyObject({ Bucket, Key: 'copy', CopySource: `${Bucket}/${Key}`, CopySourceIfMatch: OLD })),
  },
  'complete-if-match': {
    code: PreconditionFailed,
    write: (name, UploadId) => codeOf(s3.completeMultipartUpload({ ...name, UploadId, MultipartUpload, IfMatch: OLD })),
  },
  'delete-if-match': { code: PreconditionFailed, write: (name) => codeOf(s3.deleteObject({ ...name, IfMatch: OLD })) },
  'delete-objects-etag': {
    code: PreconditionFailed,
    write: async ({ Key }) =>
      String((await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key, ETag: OLD }] } })).Errors?.[0]?.Code),
  },
  'bucket-not-empty': { code: 'BucketNotEmpty', write: () => codeOf(s3.deleteBucket({ Bucket })) },
  'bucket-of-another': {
    code: 'BucketAlreadyExists',
    commit: createBucket,
    write: ({ Key }) => codeOf(other.createBucket({ Bucket: Key })),
  },
  'bucket-of-the-account': {
    code: 'BucketAlreadyOwnedByYou',
    commit: createBucket,
    write: ({ Key }) => codeOf(rig.admin.createBucket({ Bucket: Key })),
  },
  'own-bucket-again': {
    code: 'none',
    commit: createBucket,
    write: ({ Key }) => codeOf(s3.createBucket({ Bucket: Key })),
  },
  'bucket-by-command': { code: 'EEXIST', commit: createBucket, write: ({ Key }) => errnoOf(() => createBucket(Key)) },
  'console-upload': {
    code: 'EEXIST',
    commit: create,
    write: ({ Key }) => errnoOf(() => namespace.paths.draft([Bucket, `${Key}-new`], 1, false)),
  },
  'console-directory': {
    code: 'EEXIST',
    commit: (key) => namespace.paths.makeDirectory([key]),
    write: ({ Key }) => errnoOf(() => namespace.paths.makeDirectory([Key])),
  },
};

for (const [Key, { code, commit = (key: string) => objects.put(key, 'new'), write }] of Object.entries(REFUSALS)) {
  await t.test(Key, async (t) => {
    const name = { Bucket, Key };
    await objects.put(Key, 'old');
    const { UploadId } = await s3.createMultipartUpload(name);
    await s3.uploadPart({ ...name, UploadId, PartNumber: 1, Body: 'old' });
    log.flushAtOnce = false;
    const isCommitted = nextWaiter();
    const committed = commit(Key);
    await isCommitted;
    const waits = nextWaiter();
    const answer = write(name, UploadId);
    t.equal(await Promise.race([waits, answer]), 'waits');
    log.flushAtOnce = true;
    log.flush();
    await committed;
    t.equal(await answer, code);
  });
}

await t.test('if the commit cannot become durable, the client gets an error that it may retry', async (t) => {
  await objects.put('lost');
  log.durable = () => Promise.reject(new OperatingError('EROFS', 'no majority'));
  t.equal(await codeOf(s3.putObject({ Bucket, Key: 'lost', Body: 'x', IfNoneMatch: '*' })), 'ServiceUnavailable');
  t.equal(await codeOf(s3.deleteObject({ Bucket, Key: 'lost', IfMatch: OLD })), 'ServiceUnavailable');
  Reflect.deleteProperty(log, 'durable');
});
