/**
 * Interrupts a real daemon while it is written through S3 and the mount. A webhook and MinIO must then have every
 * acknowledged change.
 */
import { randomBytes } from 'node:crypto';
import { rm, writeFile } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { lacking } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool, type S3PoolOptions } from '../../support/s3-pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { isClean } from '../backups/rig.js';
import { contents, drain, Hook, LIMIT_MS, listing, Load, targetsOf } from './rig.js';

const Bucket = 'site';
const options = { skip: (await lacking()) || lacksS3Program('minio'), timeout: 900_000 };

async function setUp(t: Test, poolOptions: S3PoolOptions) {
  const [near, far, hook] = await Promise.all([
    S3Pool.create(t, poolOptions),
    TestStore.create(t, { kind: 'minio' }),
    Hook.start(t),
  ]);
  const { pool, client } = near;
  const create = new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true });
  await Promise.all([
    client.send(create),
    far.withClient((theirs) => theirs.send(new s3.CreateBucketCommand(create.input))),
  ]);
  await pool.ostraka(['target', 'add', pool.name, 'hook', '--webhook', hook.url]);
  await pool.ostraka([
    'target',
    'add',
    pool.name,
    'far',
    '--s3',
    `s3://${Bucket}?endpoint=${far.endpoint}&profile=${far.profile}`,
  ]);
  await pool.ostraka(['notification', 'add', pool.name, Bucket, 'hook']);
  await pool.ostraka(['replication', 'add', pool.name, Bucket, 'far']);
  const agrees = async (): Promise<void> => {
    await drain(pool);
    t.same(hook.mirror(Bucket), await listing(client, Bucket), 'the events describe the bucket');
    t.same(
      await far.withClient((theirs) => contents(theirs, Bucket)),
      await contents(client, Bucket),
      'MinIO has all versions',
    );
    t.match(await targetsOf(pool), Array(2).fill({ dropped: 0, failed: 0, failure: null }));
  };
  return { near, far, hook, pool, client, agrees };
}

await t.test('kill -9, power cuts, a restart and two lost disks, in an encrypted pool', options, async (t) => {
  const { near, far, hook, pool, client, agrees } = await setUp(t, { loopBytes: 300 * MiB, encrypt: true });
  const load = new Load();
  const under = async (fault: () => Promise<unknown>): Promise<void> => {
    const writing = load.run(client, Bucket, pool.at(Bucket));
    await load.advance();
    await fault();
    load.stop();
    await writing;
  };
  const kill = (): Promise<unknown> =>
    pool.kill9().then(() => run('umount', ['-l', pool.mountpoint], { mayFail: true }));
  for (const isDown of [false, true]) {
    hook.isDown = isDown;
    if (isDown) await far.kill();
    for (const fault of [kill, () => pool.cutPower()]) {
      await under(fault);
      await near.start();
    }
  }
  t.match((await near.status()).messages.join('\n'), /Target "far" fails[^]*Target "hook" fails/);
  hook.isDown = false;
  await far.start();
  await under(() => pool.ostraka(['restart', pool.name]));
  await near.findEndpoint();
  await isClean(t, pool);
  await under(() => Promise.all([pool.pullDisk(1), pool.pullDisk(4)]).then(() => load.advance()));
  await agrees();
  load.check(t, hook);
});

await t.test('unusual objects reach MinIO, also from a full pool', options, async (t) => {
  const { far, hook, pool, client, agrees } = await setUp(t, { loopBytes: 160 * MiB, disks: 3 });
  const put = (Key: string, more: Partial<s3.PutObjectCommandInput> = {}) =>
    client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Key, ...more }));
  for (const key of ['a b+c%2F?#&=', 'ü/€/😀', `${'long/'.repeat(150)}key`, '<\'">\\']) await put(key);
  const retention = { ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate: new Date(Date.UTC(2100, 0)) } as const;
  const described = {
    ...retention,
    ObjectLockLegalHoldStatus: 'ON',
    ContentType: 'text/x-odd',
    CacheControl: 'no-store',
  } as const;
  await put('locked', { ...described, Tagging: 'a=b%20c' });
  await put('large', { Body: randomBytes(12 * MiB) });
  await writeFile(pool.at(Bucket, 'huge'), randomBytes(70 * MiB));
  for (const [name, value] of Object.entries({
    accents: 'é €',
    spaces: '10\u202fAM\u00a0 x',
    mark: '\ufeffa\u0085b',
    wide: 'x'.repeat(1500),
  })) {
    await writeFile(pool.at(Bucket, `${name}.tmp`), name);
    await run('setfattr', ['-n', 'user.s3.meta.note', '-v', value, pool.at(Bucket, `${name}.tmp`)]);
    await run('mv', [pool.at(Bucket, `${name}.tmp`), pool.at(Bucket, name)]);
  }
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: 'parts' }));
  const upload = { Bucket, Key: 'parts', UploadId };
  const Parts: s3.CompletedPart[] = [];
  for (const [PartNumber, bytes] of [
    [2, 6 * MiB],
    [7, 10],
  ] as const) {
    Parts.push({
      PartNumber,
      ETag: (await client.send(new s3.UploadPartCommand({ ...upload, PartNumber, Body: randomBytes(bytes) }))).ETag,
    });
  }
  const { ETag } = await client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
  await drain(pool);
  const head = (Key: string) => far.withClient((theirs) => theirs.send(new s3.HeadObjectCommand({ Bucket, Key })));
  t.match(await head('locked'), described);
  t.equal((await head('parts')).ETag, ETag);
  t.same((await head('accents')).Metadata, { note: Buffer.from('é €').toString('latin1') });

  await client.send(new s3.PutObjectLegalHoldCommand({ Bucket, Key: 'locked', LegalHold: { Status: 'OFF' } }));
  await client.send(
    new s3.PutObjectTaggingCommand({ Bucket, Key: 'locked', Tagging: { TagSet: [{ Key: 'c', Value: 'd' }] } }),
  );
  hook.isDown = true;
  await far.kill();
  for (const key of 'abcdef') await put(key);
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'a' }));
  const filled = await run('dd', ['if=/dev/urandom', `of=${pool.at('filler')}`, 'bs=1M', 'count=500', 'conv=fsync'], {
    mayFail: true,
    limitMs: LIMIT_MS,
  });
  t.match(filled.stderr, /No space left/);
  // The write that has failed gives some space back.
  const fill = async (): Promise<void> => {
    for (let count = 0; count < 200; count++) await put(`fill/${count}`, { Body: randomBytes(MiB) });
  };
  await t.rejects(fill());
  hook.isDown = false;
  await far.start();
  await agrees();
  t.match(await head('locked'), { ObjectLockLegalHoldStatus: 'OFF', TagCount: 1 });

  await rm(pool.at('filler'));
  await until('there is room', () => put('no//path').then(() => true), LIMIT_MS);
  await drain(pool);
  t.match(await targetsOf(pool), [{ failed: 1, last_refusal: /no\/\/path/ }, { failed: 0 }], 'MinIO refuses this key');
  await isClean(t, pool);
});
