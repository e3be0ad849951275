/** Tests what S3 clients and lifecycle rules can do with a replica. */
import t from 'tap';
import { passStep, START } from '../../../../src/frontend/s3/lifecycle/pass.js';
import { setReplica } from '../../../namespace/replica-rows.js';
import { Bucket, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const { store, bucket, pool } = objects;
for (const Key of ['top/key', 'beside']) await s3.putObject({ Bucket, Key, Body: 'old' });
const top = await objects.existing('top');

async function expired(): Promise<unknown[]> {
  const configuration = { Rules: [{ ID: 'all', Status: 'Enabled' as const, Filter: {}, Expiration: { Days: 1 } }] };
  const pass = { store, bucket, configuration, uploadExpiryDays: 0, nowMs: Date.UTC(3000, 0), dryRun: true };
  return (await passStep(pass, START)).actions.map(({ key }) => key);
}

t.test('a bucket that holds a replica can change only its other keys', async (t) => {
  await setReplica(pool.namespace, top);
  const drafts = t.capture(store, 'draft', store.draft.bind(store));
  const refusal = { name: 'AccessDenied', message: 'Access Denied: a replica is read-only until it is promoted.' };
  await t.rejects(s3.putObject({ Bucket, Key: 'top/a/b', Body: 'new' }), refusal);
  t.same(drafts(), [], 'the body is not stored first');
  await t.rejects(rig.other.putObject({ Bucket, Key: 'top/key', Body: 'new' }), { message: /^(?!.*replica)/ }, 'a stranger learns nothing');
  const deleted = await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: 'top/key' }, { Key: 'missing' }] } });
  t.match(deleted, { Errors: [{ Key: 'top/key', Code: 'AccessDenied' }], Deleted: [{ Key: 'missing' }] });
  await s3.copyObject({ Bucket, Key: 'topical', CopySource: `${Bucket}/top/key` });
  t.same(await expired(), ['beside', 'topical']);
  await setReplica(pool.namespace, top, 'promoted');
});

t.test('a bucket in a replica can only be read', async (t) => {
  await setReplica(pool.namespace, bucket.directory);
  const changes = [
    s3.deleteObject({ Bucket, Key: 'missing' }),
    s3.createMultipartUpload({ Bucket, Key: 'large' }),
    s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }),
    s3.deleteBucket({ Bucket }),
  ];
  t.same(new Set(await Promise.all(changes.map(codeOf))), new Set(['AccessDenied']));
  t.same([await rig.text('top/key'), await expired()], ['old', []]);
});
