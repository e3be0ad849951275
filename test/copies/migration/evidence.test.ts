/**
 * Migrates from a source whose answers are wrong or missing, into a pool whose clients write and delete, and uses the
 * old version ids.
 */
import { appendFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { S3Pool } from '../../support/s3-pool.js';
import { longOnly } from '../../support/tier.js';
import { ModelSource, refusal } from './model-source.js';
import { migrate } from './support.js';

const [old, { pool, client }] = await Promise.all([
  ModelSource.start(t),
  S3Pool.create(t, { disks: 3, s3Arguments: ['--workers', '1'] }),
]);
const run = (buckets: string, ...more: string[]) =>
  migrate(pool, old.endpoint, old.credentials, '--bucket', buckets, ...more);
const read = (Bucket: string, Key: string, VersionId?: string) =>
  client.send(new s3.GetObjectCommand({ Bucket, Key, VersionId })).then(
    ({ Body }) => Body?.transformToString(),
    (error: unknown) => (error as Error).name,
  );
const remove = (Bucket: string, Key: string, VersionId?: string) =>
  client.send(new s3.DeleteObjectCommand({ Bucket, Key, VersionId }));
const names = (problems: readonly string[]): string[] => [
  ...new Set(problems.map((each) => each.replace(/: a client .*/, ''))),
];
t.afterEach(() => void (old.quirk = () => undefined));

await t.test('every operation takes the ids of the source', async (t) => {
  const Bucket = 'ids';
  const Key = 'a';
  const first = old.put(Bucket, Key, 'first');
  const second = old.put(Bucket, Key, 'second');
  const marker = old.put(Bucket, Key);
  await client.send(new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
  t.match(await run(Bucket), { code: 0, copied: 3 });
  const name = { Bucket, Key, VersionId: first };
  t.match(await client.send(new s3.HeadObjectCommand(name)), { VersionId: first, ContentLength: 5 });
  t.match(await client.send(new s3.GetObjectAttributesCommand({ ...name, ObjectAttributes: ['ObjectSize'] })), {
    ObjectSize: 5,
  });
  await client.send(new s3.PutObjectTaggingCommand({ ...name, Tagging: { TagSet: [{ Key: 'k', Value: 'v' }] } }));
  t.match(await client.send(new s3.GetObjectTaggingCommand(name)), { VersionId: first, TagSet: [{ Value: 'v' }] });
  await client.send(new s3.PutObjectLegalHoldCommand({ ...name, LegalHold: { Status: 'ON' } }));
  await t.rejects(remove(Bucket, Key, first), { name: 'AccessDenied' });
  const copy = new s3.CopyObjectCommand({ Bucket, Key: 'copy', CopySource: `ids/a?versionId=${first}` });
  t.match([await client.send(copy), await read(Bucket, 'copy')], [{ CopySourceVersionId: first }, 'first']);
  const page = await client.send(
    new s3.ListObjectVersionsCommand({ Bucket, Prefix: Key, KeyMarker: Key, VersionIdMarker: second }),
  );
  t.strictSame(
    page.Versions?.map(({ Size }) => Size),
    [5],
  );
  t.strictSame(
    [await read(Bucket, 'copy', first), await read(Bucket, Key, marker)],
    ['NoSuchVersion', 'MethodNotAllowed'],
  );
  t.match(await remove(Bucket, Key, marker), { DeleteMarker: true, VersionId: marker });
  await remove(Bucket, Key, 'unknown');
  t.equal(await read(Bucket, Key), 'second');
  await client.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects: [{ Key, VersionId: second }] } }));
  t.strictSame([await read(Bucket, Key), await read(Bucket, Key, second)], ['first', 'NoSuchVersion']);
});

await t.test('a later run neither covers nor revives what a client has changed', async (t) => {
  const changes: Record<string, (bucket: string, key: string, ids: string[]) => Promise<unknown>> = {
    appended: (bucket, key) => appendFile(join(pool.mountpoint, bucket, key), '!'),
    deleted: (bucket, key) => remove(bucket, key),
    purged: (bucket, key, ids) => Promise.all(ids.map((id) => remove(bucket, key, id))),
    put: (Bucket, Key) => client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Buffer.from('mine') })),
    renamed: (bucket, key) => rename(join(pool.mountpoint, bucket, key), join(pool.mountpoint, bucket, 'elsewhere')),
    reverted: (bucket, key, ids) => remove(bucket, key, ids[1]),
    unlinked: (bucket, key) => rm(join(pool.mountpoint, bucket, key)),
  };
  const keys = ['plain', 'versioned'].flatMap((bucket) =>
    Object.keys(changes).map((key) => ({
      bucket,
      key,
      ids: [old.put(bucket, key, 'one'), old.put(bucket, key, 'two')],
    })),
  );
  old.put('plain', 'returns', 'one');
  const expired = old.put('versioned', 'expired', 'one');
  old.put('versioned', 'expired', 'two');
  t.match(await run('plain,versioned'), { code: 0 });
  for (const { bucket, key, ids } of keys) await changes[key]?.(bucket, key, ids);
  old.remove('plain', 'returns');
  old.remove('versioned', 'expired', expired);
  await remove('versioned', 'expired', expired);
  const contents = () => Promise.all(keys.map(({ bucket, key }) => read(bucket, key)));
  const before = await contents();
  for (const copied of [0, 2]) {
    const outcome = await run('plain,versioned', '--delete');
    t.strictSame(
      [outcome.code, outcome.copied, names(outcome.problems)],
      [10, copied, keys.map(({ bucket, key }) => `${bucket}/${key}`)],
    );
    t.strictSame(await contents(), before);
    for (const { bucket, key } of [
      ...keys,
      { bucket: 'plain', key: 'returns' },
      { bucket: 'versioned', key: 'expired' },
    ]) {
      old.put(bucket, key, 'later');
    }
  }
  t.strictSame(names((await run('plain', '--recopy')).problems), ['plain/appended', 'plain/put']);
  t.equal(await read('plain', 'unlinked'), 'later');
});

await t.test('--delete keeps a version that a client has made current again', async (t) => {
  const [good, bad] = ['good', 'bad'].map((body) => old.put('restored', 'a', body));
  old.put('restored', 'other', 'one');
  await run('restored');
  await remove('restored', 'a', bad);
  for (const id of [good, bad]) {
    old.remove('restored', 'a', id);
    const { code, problems } = await run('restored', '--delete');
    t.strictSame([code, names(problems), await read('restored', 'a')], [10, ['restored/a'], 'good']);
  }
});

await t.test('a grant that the source has withdrawn ends here too', async (t) => {
  const Action = ['s3:GetObject', 's3:GetObjectTagging'];
  const rule = (Effect: string, path: string) => ({
    Effect,
    Principal: '*',
    Action,
    Resource: `arn:aws:s3:::narrowed/${path}`,
  });
  const after = async (...Statement: object[]) => {
    old.quirk = ({ search }) =>
      search === '?policy=' ? { status: 200, body: JSON.stringify({ Version: '2012-10-17', Statement }) } : undefined;
    const { code } = await run('narrowed');
    const { Policy = '' } = await client.send(new s3.GetBucketPolicyCommand({ Bucket: 'narrowed' }));
    return [code, (JSON.parse(Policy) as { Statement: unknown }).Statement];
  };
  const wide = rule('Allow', 'a*');
  const same = rule('Allow', 'b');
  const denial = rule('Deny', 'c');
  old.put('narrowed', 'a', 'one');
  await after(wide, same, denial);
  await client.send(new s3.PutObjectCommand({ Bucket: 'narrowed', Key: 'mine', Body: 'x' }));
  Action.reverse();
  t.strictSame(await after(wide, same, denial), [0, [wide, same, denial]], 'another order is no change');
  t.strictSame(await after(rule('Allow', 'a/public'), same), [10, [same, denial]]);
  t.strictSame(await after({ Unknown: true }), [10, [denial]]);
});

await t.test('the plain listing finds what the first listing has skipped or misplaced', async (t) => {
  for (const bucket of ['skips', 'plain-skips', 'stale']) {
    for (const body of ['one', 'other']) old.put(bucket, 'a', body);
  }
  old.quirk = ({ pathname, searchParams: query }, { body }) => {
    if (query.get('max-keys') !== '1000') return undefined;
    if (pathname === '/stale') {
      return {
        body: String(body)
          .replace(/\n.*<\/Version>/, '')
          .replace('false', 'true'),
      };
    }
    return query.has('prefix') ? undefined : { body: String(body).replace(/<(Version|Contents)>[^]*<\/\1>/, '') };
  };
  t.match(await run('skips,plain-skips,stale'), {
    code: 1,
    buckets: { skips: { state: 'complete', copied_versions: 2 } },
    problems: [/^plain-skips\/a: .*this pool lacks it/, /^stale\/a: .*contents differ/],
  });
});

await t.test('an unreadable version and an unknown answer are listed, and stop nothing else', async (t) => {
  const errors = {
    archived: refusal(403, 'InvalidObjectState'),
    denied: refusal(403, 'AccessDenied'),
    lost: refusal(404, 'NoSuchVersion'),
  };
  const answers = new Map(Object.entries(errors).map(([key, answer]) => [old.put('odd', key, 'old'), answer]));
  for (const key of Object.keys(errors)) old.put('odd', key, 'current');
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::odd/*' }];
  answers.set('?policy=', { body: JSON.stringify({ Version: '2012-10-17', Statement }) });
  answers.set('?publicAccessBlock=', { body: '<Other/>' }).set('?object-lock=', refusal(400, 'InvalidArgument'));
  answers.set('?website=', { status: 204 }).set('?cors=', { body: '<ListBucketResult/>' });
  old.quirk = ({ search, searchParams }) => answers.get(searchParams.get('versionId') ?? search);
  const problems = [
    /Block Public Access: /,
    /Object Lock: /,
    /policy: it is public/,
    /archived: it is archived/,
    /denied: /,
    /lost: /,
  ];
  for (const copied of [3, 0]) {
    t.match(await run('odd'), { code: 10, copied, problems, buckets: { odd: { left_out: problems.length } } });
  }
  for (const key of Object.keys(errors)) t.equal(await read('odd', key), 'current');
});

await t.test('a source that serves no version leaves no gaps', { skip: longOnly }, async (t) => {
  for (const body of ['one', 'two', undefined]) old.put('outage', 'a', body);
  old.quirk = ({ searchParams }) => (searchParams.has('versionId') ? refusal(403, 'AccessDenied') : undefined);
  t.match(await run('outage'), { code: 1, copied: 0 });
  old.quirk = () => undefined;
  t.match(await run('outage'), { code: 0, copied: 3 });
});

await t.test('a version that a client has restored is neither removed nor covered', { skip: longOnly }, async (t) => {
  const [id = ''] = ['one', 'two'].map((body) => old.put('revived', 'a', body));
  await run('revived');
  await pool.ostraka(['versions', join(pool.mountpoint, 'revived', 'a'), '--restore', id]);
  old.put('revived', 'a', 'three');
  t.strictSame(
    [names((await run('revived', '--delete')).problems), await read('revived', 'a')],
    [['revived/a'], 'one'],
  );
});

await t.test('a source that cannot list versions gives its current objects', { skip: longOnly }, async (t) => {
  for (const body of ['one', 'two']) old.put('unlisted', 'a', body);
  old.quirk = ({ searchParams }, usual) =>
    searchParams.has('versions')
      ? { body: '<ListBucketResult/>' }
      : { ...usual, body: String(usual.body).replace(/<VersionId>.*?Id>/, '') };
  t.match(await run('unlisted'), { code: 10, copied: 1, problems: [/the older versions/] });
  t.equal(await read('unlisted', 'a'), 'two');
  await pool.ostraka(['check', pool.name]);
});
