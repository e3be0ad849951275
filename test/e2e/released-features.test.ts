/**
 * Tests that pools with every format feature open intact. Commit 89bcf40b wrote `golden/pool-features-*.tar.xz` under
 * /tmp/golden-KIND. Each holds the disks, the definition, an export, and `answers.json` with the keys and ids that the
 * release gave to its clients. The encrypted pool also has a store, whose objects are in `store/`. Never regenerate
 * them with a later version.
 */
import { lstat, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as aws from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { inspectDisk } from '../../src/pool/members/inspect.js';
import { TestStore } from '../data/disk/s3/test-store.js';
import {
  contentOf,
  editDefinition,
  expectAttributes,
  expectClean,
  filled,
  fillStore,
  unpackPool,
} from '../support/golden.js';
import type { TestPool } from '../support/pool.js';
import { run } from '../support/run.js';
import { S3Pool, type Credentials } from '../support/s3-pool.js';
import { longOnly } from '../support/tier.js';

const skip = process.geteuid?.() !== 0 && 'needs root';
const PART_BYTES = 5 * 2 ** 20;

type Kind = 'plain' | 'encrypted';

interface Answers {
  readonly admin: Credentials;
  readonly alice: Credentials;
  readonly uploadId: string;
  /** The versions of vault/report, oldest first. */
  readonly versions: readonly string[];
  readonly marker: string;
  readonly multipart: { readonly ETag: string; readonly ChecksumSHA256: string };
}

const large = filled(1_500_000, 'a large file');
const firstMedium = filled(200_000, 'the first medium file');
const medium = Buffer.concat([
  firstMedium.subarray(0, 50_000),
  filled(100_000, 'an overwritten range'),
  firstMedium.subarray(150_000),
]);
const deleted = filled(300_000, 'a deleted file');
const multipart = Buffer.concat([filled(PART_BYTES, 'part 1 of multipart'), filled(1000, 'part 2 of multipart')]);

/** The files that the index backup and the export know. */
const FILES: ReadonlyMap<string, Buffer> = new Map([
  ['uncompressed', filled(70_000, 'stored before compression')],
  ['large', large],
  ['docs/link', large],
  ['docs/medium', medium],
  ...Array.from(
    { length: 11 },
    (_, at) => [`docs/small/${at + 1}`, filled((at + 1) * 2000, `small file ${at + 1}`)] as const,
  ),
  ['docs/renamed', filled(24_000, 'small file 12')],
  ['cold/archive', filled(400_000, 'a converted file')],
  ['records/tax', filled(250_000, 'a locked file')],
  ['records/held', filled(100, 'a held file')],
  ['records/immutable', filled(100, 'an immutable file')],
  ['limited/counted', filled(100_000, 'a counted file')],
  ['later', filled(100, 'after the snapshots')],
  ['plain/a/object', filled(150_000, 'an object')],
  ['plain/multipart', multipart],
  ['vault/report', filled(120_000, 'version 3')],
  ['.ostraka/snapshots/first/docs/medium', firstMedium],
  ['.ostraka/snapshots/first/docs/deleted', deleted],
  ['.ostraka/snapshots/first/docs/small/12', filled(24_000, 'small file 12')],
  ['.ostraka/snapshots/first/cold/archive', filled(400_000, 'a converted file')],
  ['.ostraka/snapshots/second/docs/medium', medium],
]);

async function unpack(t: Test, kind: Kind): Promise<{ pool: TestPool; answers: Answers }> {
  const pool = await unpackPool(t, `pool-features-${kind}`);
  if (kind === 'encrypted') {
    const store = await TestStore.create(t);
    await fillStore(store, join(pool.root, 'store'), 'features');
    await editDefinition(pool, /s3:\/\/[^"]+/, store.address('features'));
  }
  return { pool, answers: JSON.parse(await readFile(join(pool.root, 'answers.json'), 'utf8')) as Answers };
}

async function expectFiles(t: Test, pool: TestPool): Promise<void> {
  const wrong: string[] = [];
  for (const [name, content] of FILES) {
    if (!(await readFile(pool.at(name))).equals(content)) wrong.push(name);
  }
  t.same(wrong, []);
  await expectAttributes(t, pool.mountpoint);
  await t.rejects(
    writeFile(pool.at('limited/excess'), Buffer.alloc(11 * 2 ** 20, 1), { flush: true }),
    /EDQUOT|error -122/,
  );
}

async function expectObjects(t: Test, s3: S3Pool, answers: Answers): Promise<void> {
  const client = s3.clientFor(answers.admin);
  const object = { Bucket: 'plain', Key: 'a/object' };
  t.match(await client.send(new aws.HeadObjectCommand(object)), {
    ContentType: 'text/plain',
    Metadata: { colour: 'blue' },
  });
  t.same((await client.send(new aws.GetObjectTaggingCommand(object))).TagSet, [{ Key: 'kind', Value: 'test' }]);
  const parted = { Bucket: 'plain', Key: 'multipart', ChecksumMode: 'ENABLED' } as const;
  t.has(await client.send(new aws.HeadObjectCommand(parted)), answers.multipart);
  t.ok((await contentOf(client, { ...parted, PartNumber: 2 })).equals(multipart.subarray(PART_BYTES)));
  const { Rules } = await client.send(new aws.GetBucketLifecycleConfigurationCommand({ Bucket: 'plain' }));
  t.match(Rules, [{ ID: 'old-logs', Expiration: { Days: 90 } }]);

  const report = { Bucket: 'vault', Key: 'report' };
  for (const [at, VersionId] of answers.versions.entries()) {
    t.ok(
      (await contentOf(client, { ...report, VersionId })).equals(filled(120_000, `version ${at + 1}`)),
      `version ${VersionId}`,
    );
  }
  await t.rejects(contentOf(client, { ...report, VersionId: answers.marker }), { name: 'MethodNotAllowed' });
  await t.rejects(client.send(new aws.DeleteObjectCommand({ ...report, VersionId: answers.versions[0] })), {
    name: 'AccessDenied',
  });

  const upload = { Bucket: 'plain', Key: 'unfinished', UploadId: answers.uploadId };
  await client.send(
    new aws.UploadPartCommand({ ...upload, PartNumber: 2, Body: 'the end', ChecksumAlgorithm: 'SHA256' }),
  );
  const { Parts = [] } = await client.send(new aws.ListPartsCommand(upload));
  const parts = Parts.map(({ PartNumber, ETag, ChecksumSHA256 }) => ({ PartNumber, ETag, ChecksumSHA256 }));
  await client.send(new aws.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts: parts } }));
  const completed = Buffer.concat([filled(PART_BYTES, 'part 1 of unfinished'), Buffer.from('the end')]);
  t.ok((await readFile(s3.pool.at('plain/unfinished'))).equals(completed));

  const alice = s3.clientFor(answers.alice);
  t.equal((await contentOf(alice, object)).length, 150_000, "the policy of a user's group allows reading");
  await t.rejects(
    alice.send(new aws.DeleteObjectCommand(object)),
    { name: 'AccessDenied' },
    'and a stored policy forbids deleting',
  );
}

/** It does not see into index backups, which are compressed. */
async function hasSecrets(pool: TestPool, { admin, alice }: Answers): Promise<boolean> {
  const secrets = [admin, alice].flatMap(({ secretAccessKey }) => ['-e', secretAccessKey]);
  return (
    (await run('grep', ['-rlF', '--exclude=ostraka.reserve', ...secrets, ...pool.disks], { mayFail: true })).stdout !==
    ''
  );
}

for (const kind of ['encrypted', 'plain'] as const) {
  await t.test(
    `the ${kind} pool opens with its files, objects and history`,
    { skip: skip || (kind === 'plain' && longOnly) },
    async (t) => {
      const { pool, answers } = await unpack(t, kind);
      const own = kind === 'plain' ? [] : ['encryption', 'stores'];
      const features = [
        'classes',
        'compression',
        'lineage',
        'locks',
        's3',
        'shard-digests',
        'snapshots',
        'versions',
        ...own,
      ];
      t.same((await inspectDisk(pool.disks[0] ?? '')).superblock.features?.toSorted(), features.sort());
      t.equal(await hasSecrets(pool, answers), kind === 'plain');
      const s3 = S3Pool.around(t, pool, true);
      await s3.start();
      await expectFiles(t, pool);
      t.ok((await readFile(pool.at('after-backup'))).equals(filled(100_000, 'after the backup')));
      await expectObjects(t, s3, answers);
      t.match((await pool.ostraka(['where', pool.at('cold/archive')])).stdout, /\(1\+1\).*class COLD/);
      t.match((await pool.ostraka(['snapshot', 'delete', pool.name, 'first'], { mayFail: true })).stderr, /held/);
      await pool.ostraka(['snapshot', 'restore', pool.name, 'first', pool.at('docs')]);
      t.ok((await readFile(pool.at('docs/medium'))).equals(firstMedium));
      t.ok((await readFile(pool.at('docs/deleted'))).equals(deleted));
      await expectClean(t, pool);
      await pool.unmount();
      t.equal(await hasSecrets(pool, answers), false);
    },
  );

  for (const source of ['latest', 'export.ostraka']) {
    await t.test(
      `the ${kind} pool recovers from ${source}`,
      { skip: skip || ((kind === 'encrypted' || source !== 'latest') && longOnly) },
      async (t) => {
        const { pool, answers } = await unpack(t, kind);
        for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true });
        const from = source === 'latest' ? source : join(pool.root, source);
        t.match(
          (await pool.ostraka(['recover', pool.name, '--from-index-backup', from, '--yes'])).stdout,
          'No file has lost data.',
        );
        const s3 = S3Pool.around(t, pool, true);
        await s3.start();
        await expectFiles(t, pool);
        await t.rejects(lstat(pool.at('after-backup')), { code: 'ENOENT' });
        await expectObjects(t, s3, answers);
        await expectClean(t, pool);
        await pool.unmount();
      },
    );
  }
}
