/**
 * Migrates from a server, replicates to it and backs up to it. The results are compared with what the test wrote, never
 * with a listing.
 */
import { createHash, randomBytes } from 'node:crypto';
import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import * as s3 from '@aws-sdk/client-s3';
import type { Test } from 'tap';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import { MiB } from '../../../src/base/limits.js';
import { credentialsFile } from '../../data/disk/s3/test-store.js';
import { migrate } from '../../copies/migration/support.js';
import { sleep, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { differences, digests } from '../../support/tree.js';
import { drain, listing, targetsOf } from '../targets/rig.js';
import type { Server } from './servers.js';

export interface Traits {
  readonly lacks?: readonly ('locks' | 'tags' | 'versions')[];
}

const ODD = [
  'a b',
  'a+b',
  '100%',
  'log%3A1',
  'ü/日本/🙂',
  `<&>"'`,
  'q?x=1#y',
  'dir-a',
  'dir.a',
  'dir/a',
  'dir/sub/b',
  'dir0',
  '~*()[]{}^|;,:@$',
];
/** Each page ends at a key that is another one if it is decoded twice. */
const MANY = Array.from(
  { length: 1010 },
  (_, at) => `many${at % 3 === 0 ? '/' : '-'}%3A +é${String(at).padStart(4, '0')}`,
);

const md5 = (body: string | Uint8Array): string => createHash('md5').update(body).digest('hex');

/** A bucket, and what the test has written to it. */
class Written {
  readonly current = new Map<string, string | undefined>();
  readonly versions: { key: string; id: string; digest: string }[] = [];

  constructor(
    readonly client: s3.S3Client,
    readonly Bucket: string,
  ) {}

  async create(isLocked = false): Promise<this> {
    await this.client.send(
      new s3.CreateBucketCommand({ Bucket: this.Bucket, ...(isLocked && { ObjectLockEnabledForBucket: true }) }),
    );
    return this;
  }

  async versioning(Status: 'Enabled' | 'Suspended'): Promise<void> {
    await this.client.send(
      new s3.PutBucketVersioningCommand({ Bucket: this.Bucket, VersioningConfiguration: { Status } }),
    );
  }

  async put(Key: string, Body: string | Buffer, more: Partial<s3.PutObjectCommandInput> = {}): Promise<void> {
    const input = {
      Bucket: this.Bucket,
      Key,
      Body: Buffer.from(Body),
      ContentMD5: Buffer.from(md5(Body), 'hex').toString('base64'),
      ...more,
    };
    const { VersionId: id } = await this.client.send(new s3.PutObjectCommand(input));
    this.current.set(Key, md5(Body));
    if (id && id !== 'null') this.versions.push({ key: Key, id, digest: md5(Body) });
  }

  async putParts(Key: string, numbers: readonly number[]): Promise<void> {
    const name = { Bucket: this.Bucket, Key };
    const { UploadId } = await this.client.send(new s3.CreateMultipartUploadCommand(name));
    const Parts = new Array<s3.CompletedPart>();
    const hash = createHash('md5');
    for (const PartNumber of numbers) {
      const Body = randomBytes(PartNumber === numbers.at(-1) ? 9 : 5 * MiB);
      hash.update(Body);
      Parts.push({
        PartNumber,
        ETag: (await this.client.send(new s3.UploadPartCommand({ ...name, UploadId, PartNumber, Body }))).ETag,
      });
    }
    await this.client.send(new s3.CompleteMultipartUploadCommand({ ...name, UploadId, MultipartUpload: { Parts } }));
    this.current.set(Key, hash.digest('hex'));
  }

  async remove(Key: string, VersionId?: string): Promise<string | undefined> {
    this.current.set(Key, undefined);
    return (await this.client.send(new s3.DeleteObjectCommand({ Bucket: this.Bucket, Key, VersionId }))).VersionId;
  }

  async read(Key: string, VersionId?: string): Promise<string | undefined> {
    const got = await this.client
      .send(new s3.GetObjectCommand({ Bucket: this.Bucket, Key, VersionId }))
      .catch((error: unknown) => {
        if (!(error instanceof s3.NoSuchKey)) throw error;
      });
    return got?.Body && md5(await got.Body.transformToByteArray());
  }

  /** Returns the keys whose content is another one in the copy. */
  async wrongIn(copy: Written): Promise<string[]> {
    const wrong: string[] = [];
    // The pool has checked each of the many small keys against its ETag, so its listing spares reading them.
    const listed = new Set<string>();
    for await (const { Contents = [] } of s3.paginateListObjectsV2(
      { client: copy.client },
      { Bucket: copy.Bucket, Prefix: 'many' },
    )) {
      for (const { Key, ETag } of Contents) listed.add(`${Key} ${ETag}`);
    }
    const others = [...this.current].filter(([key, digest]) => !listed.has(`${key} "${digest}"`));
    await inParallel(others, 8, async ([key, digest]) => void ((await copy.read(key)) === digest || wrong.push(key)));
    return wrong;
  }
}

interface Rig extends Required<Traits> {
  readonly server: Server;
  readonly ours: S3Pool;
  readonly theirs: s3.S3Client;
  readonly address: (bucket: string) => string;
}

const TAGS = { Tagging: 'colour=red' };
const LOCK = {
  ObjectLockMode: 'GOVERNANCE',
  ObjectLockRetainUntilDate: new Date((Math.floor(Date.now() / 1000) + 86_400) * 1000),
} as const;

async function checkDetails(t: Test, { client, Bucket }: Written, lacks: Rig['lacks']): Promise<void> {
  const head = await client.send(new s3.HeadObjectCommand({ Bucket, Key: 'tagged' }));
  t.has(head, { ContentType: 'text/x-test', Metadata: { owner: 'ann' } });
  if (!lacks.includes('tags')) {
    t.same((await client.send(new s3.GetObjectTaggingCommand({ Bucket, Key: 'tagged' }))).TagSet, [
      { Key: 'colour', Value: 'red' },
    ]);
  }
  if (lacks.includes('locks')) return;
  const { Retention } = await client.send(new s3.GetObjectRetentionCommand({ Bucket, Key: 'locked' }));
  t.same(Retention, { Mode: LOCK.ObjectLockMode, RetainUntilDate: LOCK.ObjectLockRetainUntilDate });
}

async function putDetails(bucket: Written, lacks: Rig['lacks']): Promise<void> {
  await bucket.put('tagged', 'x', {
    ContentType: 'text/x-test',
    Metadata: { owner: 'ann' },
    ...(!lacks.includes('tags') && TAGS),
  });
  await bucket.put('locked', 'x', lacks.includes('locks') ? {} : LOCK);
  await bucket.put('empty', '');
  await bucket.put('zipped', gzipSync('let a;'.repeat(999)), { ContentEncoding: 'gzip' });
  await bucket.putParts('parts', [1, 2]);
  await bucket.putParts('gaps', [1, 3, 4]);
}

async function migration(t: Test, { server, ours, theirs, lacks }: Rig): Promise<void> {
  const hasVersions = !lacks.includes('versions');
  const keys = await new Written(theirs, 'keys').create();
  const plain = await new Written(theirs, 'plain').create();
  const details = await new Written(theirs, 'details').create(!lacks.includes('locks'));
  const buckets = [details, keys, plain];
  const copyOf = ({ Bucket }: Written): Written => new Written(ours.client, Bucket);
  const run = async (conflicts: readonly string[], ...more: string[]): Promise<number> => {
    const from = server.entrance ?? server.endpoint;
    const outcome = await migrate(ours.pool, from, server.credentials, '--bucket', 'details,keys,plain', ...more);
    t.strictSame([...outcome.refused, ...Object.values(outcome.buckets).flatMap(({ error }) => error ?? [])], []);
    t.strictSame(
      outcome.problems.map((problem) => problem.replace(/: a client .*/, '')),
      conflicts,
    );
    t.equal(outcome.code, conflicts.length > 0 ? 10 : 0);
    return outcome.copied;
  };
  const agree = async (): Promise<void> => {
    for (const bucket of buckets) {
      t.strictSame(await bucket.wrongIn(copyOf(bucket)), [], `the contents of ${bucket.Bucket}`);
      t.strictSame(
        Object.keys(await listing(ours.client, bucket.Bucket)).filter((key) => !bucket.current.has(key)),
        [],
        'no other keys',
      );
    }
  };
  await until('the server stores', () => keys.put('early', 'before versioning').then(() => true), 120_000);
  if (hasVersions) await keys.versioning('Enabled');
  // The pages of the mock are MinIO's, which has its own run.
  await inParallel(server.backEnd === undefined ? MANY : MANY.slice(0, 10), 8, (key) => keys.put(key, key));
  for (const round of [1, 2]) {
    for (const key of [...ODD, 'early', 'gone', 'null']) await keys.put(key, `${key} ${round}`);
  }
  for (const key of ODD) await plain.put(key, key);
  for (const bucket of [keys, plain]) await bucket.put('folder/', '');
  const marker = await keys.remove('gone');
  await putDetails(details, lacks);
  // Some servers list whole seconds, which are all that orders a null version.
  await sleep(1100);
  if (hasVersions) await keys.versioning('Suspended');
  await keys.put('null', 'the null version is the newest');
  await run([]);
  await agree();
  await checkDetails(t, copyOf(details), lacks);
  const named = keys.versions.filter(({ key }) => hasVersions && !key.startsWith('many'));
  t.strictSame(
    await Promise.all(named.map(({ key, id }) => copyOf(keys).read(key, id))),
    named.map(({ digest }) => digest),
    'the old ids',
  );
  if (hasVersions) {
    t.equal(await copyOf(keys).read('early', 'null'), md5('before versioning'));
    await t.rejects(copyOf(keys).read('gone', marker), { name: 'MethodNotAllowed' });
    await keys.versioning('Enabled');
  }

  for (const bucket of [keys, plain]) {
    for (const key of ['a b', 'a+b', 'new', 'null']) await bucket.put(key, 'later');
    await bucket.remove('dir/a');
    await copyOf(bucket).put('a b', 'mine');
    await copyOf(bucket).remove('a+b');
    bucket.current.set('a b', md5('mine')).set('a+b', undefined);
  }
  t.equal(
    await run(['keys/a b', 'keys/a+b', 'plain/a b', 'plain/a+b'], '--delete'),
    hasVersions ? 5 : 4,
    'only the changes are copied',
  );
  await agree();
}

async function replication(t: Test, { ours: { pool, client }, theirs, address, lacks }: Rig): Promise<void> {
  const live = await new Written(client, 'live').create(true);
  const copy = await new Written(theirs, 'copy').create(!lacks.includes('locks'));
  await pool.ostraka(['target', 'add', pool.name, 'far', '--s3', address('copy')]);
  await pool.ostraka(['replication', 'add', pool.name, 'live', 'far']);
  const agree = async (what: string): Promise<void> => {
    await drain(pool);
    t.strictSame(await live.wrongIn(copy), [], what);
  };
  for (const round of [1, 2]) {
    for (const key of ODD) await live.put(key, `${key} ${round}`);
  }
  await putDetails(live, []);
  await agree('the first copies');
  await checkDetails(t, copy, lacks);
  const marker = await live.remove('a b');
  await agree('a deletion');
  await live.remove('a b', marker);
  live.current.set('a b', md5('a b 2'));
  await agree('an undelete');
  for (const Key of ['a+b', 'tagged', 'locked', 'gaps', 'zipped']) {
    t.equal((await client.send(new s3.HeadObjectCommand({ Bucket: 'live', Key }))).ReplicationStatus, 'COMPLETED', Key);
  }
  const [target] = await targetsOf(pool);
  t.strictSame([target?.lacks ?? [], target?.last_refusal], [lacks.filter((each) => each !== 'versions'), null]);
}

async function backup(t: Test, { ours: { pool }, theirs, address }: Rig): Promise<void> {
  await new Written(theirs, 'backups').create();
  const keyFile = join(pool.root, 'backup.key');
  const to = address('backups/pool');
  const path = (...names: string[]): string => join(pool.mountpoint, ...names);
  await writeFile(keyFile, randomBytes(64), { mode: 0o600 });
  await pool.ostraka([
    'backup',
    'add',
    pool.name,
    'far',
    '--to',
    to,
    '--backup-key-file',
    keyFile,
    '--keep',
    'yearly=1',
  ]);
  for (const bytes of [MiB, 2 * MiB, 10 * MiB]) {
    await writeFile(path('plain', 'file'), randomBytes(bytes));
    await pool.ostraka(['backup', 'run', pool.name, 'far']);
  }
  const from = ['--from', to, '--backup-key-file', keyFile];
  t.has(
    JSON.parse((await pool.ostraka(['backup', 'list', ...from, '--json'])).stdout),
    { length: 2 },
    'the second point is deleted',
  );
  await pool.ostraka(['backup', 'check', pool.name, 'far']);
  await pool.ostraka(['backup', 'restore', pool.name, ...from, '--path', '/plain', '--into', '/restored']);
  t.strictSame(differences(await digests(path('plain')), await digests(path('restored'))), []);
  await pool.ostraka(['check', pool.name]);
}

export async function runSuite(t: Test, server: Server, { lacks = [] }: Traits = {}): Promise<void> {
  const { endpoint, backEnd = endpoint, credentials, region = 'us-east-1' } = server;
  const profile = `server${new URL(endpoint).port}`;
  await appendFile(
    credentialsFile,
    `[${profile}]\naws_access_key_id=${credentials.accessKeyId}\naws_secret_access_key=${credentials.secretAccessKey}\n`,
  );
  const ours = await S3Pool.create(t, { disks: 3 });
  const checksums = {
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  } as const;
  // SeaweedFS can answer with 500 while it creates the volumes of a bucket.
  const theirs = ours.clientFor({ ...credentials }, { endpoint: backEnd, region, maxAttempts: 8, ...checksums });
  const address = (bucket: string): string => `s3://${bucket}?endpoint=${endpoint}&region=${region}&profile=${profile}`;
  for (const part of [migration, replication, backup]) {
    await t.test(part.name, { timeout: 600_000 }, (t) => part(t, { server, ours, theirs, address, lacks }));
  }
}
