/** Backs up to MinIO with the real commands, and restores into other pools. */
import { createHash, randomBytes } from 'node:crypto';
import { readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import * as v from 'valibot';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { pointReportSchema, runResultSchema } from '../../../src/copies/backup/common/results.js';
import { BUCKET, TestStore } from '../../data/disk/s3/test-store.js';
import { sleep, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { bySoak } from '../../support/tier.js';
import { describeTree, differences, digests, randomFile, sha256 } from '../../support/tree.js';

// The bounds on memory are those of a small machine. A larger one has larger caches.
process.env.OSTRAKA_MEMORY = '512MiB';

const skip = lacksS3Program('minio');
const minio = skip === false ? await TestStore.create(t, { kind: 'minio' }) : undefined;
const store = (): TestStore => must(minio, 'MinIO');

/** A backup named "cloud" of a pool. */
class Backup {
  private constructor(
    readonly pool: TestPool,
    /** The arguments with which another machine finds it. */
    readonly from: readonly string[],
  ) {}

  static async add(pool: TestPool, bucket: string, prefix: string, ...more: readonly string[]): Promise<Backup> {
    const address = store().address(prefix).replace(BUCKET, bucket);
    const keyFile = join(pool.root, 'backup.key');
    await writeFile(keyFile, randomBytes(64), { mode: 0o600 });
    const key = more.includes('--unencrypted') ? [] : ['--backup-key-file', keyFile];
    await pool.ostraka(['backup', 'add', pool.name, 'cloud', '--to', address, ...key, ...more]);
    return new Backup(pool, ['--from', address, ...key]);
  }

  async run() {
    return v.parse(runResultSchema, await this.pool.json(['backup', 'run', this.pool.name, 'cloud']));
  }

  check(...more: readonly string[]) {
    return this.pool.ostraka(['backup', 'check', this.pool.name, 'cloud', ...more], {
      mayFail: true,
      limitMs: 400_000,
    });
  }

  async points() {
    const { stdout } = await this.pool.ostraka(['backup', 'list', ...this.from, '--json']);
    return v.parse(v.array(pointReportSchema), JSON.parse(stdout));
  }

  restore(pool: TestPool, into: string, ...more: readonly string[]): Promise<unknown> {
    return pool.json(['backup', 'restore', pool.name, ...this.from, '--into', into, ...more]);
  }
}

async function mountedPool(test: Parameters<typeof TestPool.create>[0], name: string): Promise<TestPool> {
  const pool = await TestPool.create(test, { name, disks: 3 });
  await pool.mount();
  return pool;
}

const versionsIn = (Bucket: string) =>
  store().withClient((client) => client.send(new s3.ListObjectVersionsCommand({ Bucket })));

t.test('a real tree restores equal, and the store shows nothing of it', { skip }, async (t) => {
  const nas = await mountedPool(t, 'nas');
  const fresh = await mountedPool(t, 'fresh');
  const trees = {
    include: '/usr/include/linux',
    typescript: join(packageRoot, 'node_modules/typescript'),
    node: process.execPath,
  };
  for (const [name, path] of Object.entries(trees)) await run('cp', ['-aH', path, nas.at(name)], { limitMs: 400_000 });
  const backup = await Backup.add(nas, BUCKET, 'real');
  await backup.run();
  t.match(await backup.check(), { code: 0 });
  await backup.restore(fresh, 'copy');
  for (const [name, path] of Object.entries({ ...trees, include: nas.at('include') })) {
    t.match(
      await run('diff', ['-r', '--no-dereference', await realpath(path), fresh.at('copy', name)], { limitMs: 400_000 }),
      { code: 0 },
      name,
    );
  }
  t.same(differences(await describeTree(nas.mountpoint), await describeTree(fresh.at('copy'))), []);
  const objects = await store().objects('real/');
  t.ok(objects.size < 30, `${objects.size} objects hold it`);
  const found = await run('grep', ['-rlaE', 'stdio\\.h|#include <|Microsoft Corp', join(store().folder, 'disk')], {
    mayFail: true,
  });
  t.match(found, { code: 1, stdout: /^$/ });

  await writeFile(join(fresh.root, 'other.key'), randomBytes(64), { mode: 0o600 });
  const list = (...key: string[]) =>
    fresh.ostraka(['backup', 'list', ...backup.from.slice(0, 2), ...key], { mayFail: true });
  t.match((await list('--backup-key-file', join(fresh.root, 'other.key'))).stderr, 'wrong key for this backup');
  t.match((await list()).stderr, 'the backup is encrypted');

  const [Key] = must(
    [...objects].find(([, bytes]) => bytes > 4 * MiB),
    'a pack of data',
  );
  await store().withClient((client) => client.send(new s3.DeleteObjectCommand({ Bucket: BUCKET, Key })));
  const damaged = await backup.check('--quick');
  t.equal(damaged.code, 7);
  t.match(damaged.stdout + damaged.stderr, /is missing[^]*do not restore completely: \d+\./);
  t.match(await backup.run(), { is_full: false, repaired_objects: 1 }, 'the next run sends that pack again');
  t.match(await backup.check(), { code: 0 });
});

t.test('a bucket with versions and no key: --at chooses a point, and expiry leaves no version', { skip }, async (t) => {
  const Bucket = 'versioned';
  await store().withClient(async (client) => {
    await client.send(new s3.CreateBucketCommand({ Bucket }));
    await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
  });
  const nas = await mountedPool(t, 'nas');
  const keyless = await nas.ostraka(['backup', 'add', 'nas', 'cloud', '--to', store().address('keyless')], {
    mayFail: true,
  });
  t.match(keyless.stderr, '--unencrypted', 'a key is required unless it is declined');
  const backup = await Backup.add(nas, Bucket, 'nas', '--unencrypted');
  const contents: string[] = [];
  for (let round = 0; round < 3; round++) {
    contents.push(await randomFile(nas.at('file'), 2 * MiB));
    await backup.run();
    // Each point needs a second of its own.
    await sleep(1000);
  }
  const points = await backup.points();
  const at = (seconds: number): string[] => ['--at', new Date(seconds * 1000).toISOString()];
  for (const [round, point] of points.entries()) {
    await backup.restore(nas, `at${round}`, ...at(point.at));
    t.equal(await sha256(nas.at(`at${round}`, 'file')), contents[round]);
    await rm(nas.at(`at${round}`), { recursive: true });
  }
  await t.rejects(backup.restore(nas, 'early', ...at(must(points[0], 'a point').at - 1)), /no point before/);

  await Backup.add(nas, Bucket, 'nas', '--unencrypted', '--replace', '--keep', 'yearly=1');
  t.ok((await backup.run()).expired_points >= 2);
  const { Versions = [], DeleteMarkers = [] } = await versionsIn(Bucket);
  t.same([DeleteMarkers, Versions.filter(({ IsLatest }) => IsLatest !== true)], [[], []]);
  t.ok(Versions.reduce((sum, { Size = 0 }) => sum + Size, 0) < 4.3 * MiB);
  t.match(await backup.check(), { code: 0 });
});

t.test('Object Lock keeps every point when all objects are overwritten and deleted', { skip }, async (t) => {
  const Bucket = 'locked';
  await store().withClient(async (client) => {
    await client.send(new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
    const Rule = { DefaultRetention: { Mode: 'COMPLIANCE', Days: 1 } } as const;
    await client.send(
      new s3.PutObjectLockConfigurationCommand({
        Bucket,
        ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule },
      }),
    );
  });
  const nas = await mountedPool(t, 'nas');
  const fresh = await mountedPool(t, 'fresh');
  const backup = await Backup.add(nas, Bucket, 'nas', '--keep', 'yearly=1');
  const states: Map<string, string>[] = [];
  let notes: readonly string[] = [];
  for (const name of ['a', 'b', 'a']) {
    await randomFile(nas.at(name), MiB);
    states.push(await digests(nas.mountpoint));
    ({ notes } = await backup.run());
  }
  t.match(notes.join(), 'Object Lock still retains 1 point');

  const { Versions = [] } = await versionsIn(Bucket);
  await store().withClient(async (client) => {
    for (const { Key = '', VersionId, LastModified } of Versions) {
      const { Retention } = await client.send(new s3.GetObjectRetentionCommand({ Bucket, Key, VersionId }));
      const hours = (Number(Retention?.RetainUntilDate) - Number(LastModified)) / 3_600_000;
      t.ok(hours > (Key.includes('log/') ? 23 : 35), `${Key} outlasts the manifests that need it`);
      await t.rejects(client.send(new s3.DeleteObjectCommand({ Bucket, Key, VersionId })));
      await client.send(new s3.PutObjectCommand({ Bucket, Key, Body: 'something else' }));
      await client.send(new s3.DeleteObjectCommand({ Bucket, Key }));
    }
    t.equal((await client.send(new s3.ListObjectsV2Command({ Bucket }))).KeyCount, 0, 'the bucket looks empty');
    await client.send(new s3.PutObjectCommand({ Bucket, Key: 'nas/log/0000000100', Body: 'not a record' }));
  });

  const points = await backup.points();
  t.equal(points.length, 3);
  for (const [at, { point }] of points.entries()) {
    await backup.restore(fresh, point, '--point', point);
    t.same(await digests(fresh.at(point)), states[at]);
  }
  t.match(await backup.check('--json'), { code: 7, stdout: 'log/0000000100' }, 'a check reports the foreign record');
  await writeFile(nas.at('later'), 'later');
  await nas.ostraka(['backup', 'run', 'nas', 'cloud']);
  await backup.restore(fresh, 'later', '--path', 'later');
  t.equal(await readFile(fresh.at('later', 'later'), 'utf8'), 'later', 'the backup goes on');
});

/** Returns all that S3 shows of a bucket. */
async function describeBucket(
  client: s3.S3Client,
  Bucket: string,
): Promise<{ versions: unknown[]; settings: unknown[] }> {
  const plain = <T extends { $metadata: unknown }>(answer: T): unknown => ({ ...answer, $metadata: null, Body: null });
  const { Versions = [], DeleteMarkers = [] } = await client.send(new s3.ListObjectVersionsCommand({ Bucket }));
  const versions: unknown[] = [...DeleteMarkers];
  for (const listed of Versions) {
    const object = { Bucket, Key: listed.Key, VersionId: listed.VersionId };
    const got = await client.send(new s3.GetObjectCommand({ ...object, ChecksumMode: 'ENABLED' }));
    const content = createHash('sha256')
      .update(await must(got.Body, 'the body').transformToByteArray())
      .digest('hex');
    const attributes = await client.send(
      new s3.GetObjectAttributesCommand({ ...object, ObjectAttributes: ['Checksum', 'ObjectParts'] }),
    );
    versions.push([
      listed,
      content,
      plain(got),
      plain(attributes),
      plain(await client.send(new s3.GetObjectTaggingCommand(object))),
    ]);
  }
  const settings = [
    await client.send(new s3.GetBucketVersioningCommand({ Bucket })),
    await client.send(new s3.GetObjectLockConfigurationCommand({ Bucket })),
    await client.send(new s3.GetBucketTaggingCommand({ Bucket })),
  ];
  return { versions, settings: settings.map(plain) };
}

t.test('a bucket restores with its versions, ETags, checksums and locks', { skip }, async (t) => {
  const nas = await S3Pool.create(t, { name: 'nas', disks: 3 });
  const fresh = await TestPool.create(t, { name: 'fresh', disks: 4 });
  const { client } = nas;
  const Bucket = 'papers';
  await client.send(new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
  await client.send(new s3.PutBucketTaggingCommand({ Bucket, Tagging: { TagSet: [{ Key: 'team', Value: 'law' }] } }));
  const put = (Key: string, more: Partial<s3.PutObjectCommandInput> = {}) =>
    client.send(new s3.PutObjectCommand({ Bucket, Key, Body: randomBytes(70_000), ...more }));
  const retention = {
    ObjectLockMode: 'COMPLIANCE',
    ObjectLockRetainUntilDate: new Date(Date.now() + 86_400_000),
  } as const;
  const locked = await put('a/report', {
    ...retention,
    ChecksumAlgorithm: 'SHA256',
    Metadata: { author: 'me' },
    Tagging: 'kind=draft',
  });
  await put('held', { ObjectLockLegalHoldStatus: 'ON', ContentType: 'text/plain' });
  await put('déleted');
  const backup = await Backup.add(nas.pool, BUCKET, 'buckets', '--accounts');
  await backup.run();
  await put('a/report', { ChecksumAlgorithm: 'CRC32C' });
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'déleted' }));
  const large = { Bucket, Key: 'parts', ChecksumAlgorithm: 'CRC32' } as const;
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand(large));
  const Parts: s3.CompletedPart[] = [];
  for (const [at, bytes] of [5 * MiB, 1000].entries()) {
    const { ETag, ChecksumCRC32 } = await client.send(
      new s3.UploadPartCommand({ ...large, UploadId, PartNumber: at + 1, Body: randomBytes(bytes) }),
    );
    Parts.push({ PartNumber: at + 1, ETag, ChecksumCRC32 });
  }
  await client.send(new s3.CompleteMultipartUploadCommand({ ...large, UploadId, MultipartUpload: { Parts } }));
  t.match(await backup.run(), { is_full: false });

  await backup.restore(fresh, '/', '--accounts');
  await fresh.ostraka(['s3', 'enable', 'fresh', '--listen', '127.0.0.1:0']);
  const copy = S3Pool.around(t, fresh, false);
  await copy.start();
  copy.credentials = nas.credentials;
  const original = await describeBucket(client, Bucket);
  t.equal(original.versions.length, 6);
  t.strictSame(await describeBucket(copy.client, Bucket), original);
  const deletion = new s3.DeleteObjectCommand({ Bucket, Key: 'a/report', VersionId: locked.VersionId });
  await t.rejects(copy.client.send(deletion), { name: 'AccessDenied' }, 'the lock holds in the new pool');
});

t.test('the memory of a daemon does not grow with the size of a file', { skip }, async (t) => {
  const nas = await mountedPool(t, 'nas');
  const digest = await randomFile(nas.at('large'), bySoak(512, 768) * MiB);
  const backup = await Backup.add(nas, BUCKET, 'large');
  const steps = { run: () => backup.run(), check: () => backup.check(), restore: () => backup.restore(nas, 'copy') };
  for (const [name, step] of Object.entries(steps)) {
    await nas.remount();
    const before = await nas.memory();
    await step();
    const { peakBytes } = await nas.memory();
    t.ok(peakBytes < 300 * MiB, `${name}: from ${before.residentBytes >> 20} to ${peakBytes >> 20} MiB`);
  }
  t.equal(await sha256(nas.at('copy', 'large')), digest);
});
