/** Uses one tree through S3 and a real mount at once (I11), on a healthy pool and with two disks missing. */
import { createHash, randomBytes } from 'node:crypto';
import { mkdir, open, readdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { errnoNumber } from '../../../src/base/errors.js';
import { MiB } from '../../../src/base/limits.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { bySoak, byTier } from '../../support/tier.js';
import { loseTwoDisks, TestBucket, unless } from './bucket.js';
import { ModelActor } from './model-actor.js';

const served = await S3Pool.create(t);
const { pool } = served;
const alice = served.clientFor(await served.createKey('alice', '--uid', '1234', '--gid', '2345'));

async function model(t: Test, bucket: TestBucket, firstSeed: number): Promise<void> {
  const [rounds, actors, steps] = byTier([1, 2, 40], [bySoak(1, 3), 5, 80]);
  await mkdir(bucket.at('shared'));
  for (let round = 0; round < rounds; round++) {
    const seeds = Array.from({ length: actors }, (_, actor) => firstSeed + round * actors + actor);
    await Promise.all(seeds.map((seed) => t.resolves(new ModelActor(bucket, seed).run(steps), `seed ${seed}`)));
  }
}

/** Repeats each action of `others` for as long as the actions of `main` run, and returns the errors of all. */
async function race(
  main: readonly (() => Promise<unknown>)[],
  others: readonly (() => Promise<unknown>)[],
  times = 1,
): Promise<string[]> {
  const errors: string[] = [];
  const attempt = (action: () => Promise<unknown>): Promise<unknown> =>
    action().catch((error: unknown) => errors.push(String(error)));
  let running = main.length;
  await Promise.all([
    ...main.map(async (action) => {
      for (let i = 0; i < times; i++) await attempt(action);
      running--;
    }),
    ...others.map(async (action) => {
      while (running > 0) await attempt(action);
    }),
  ]);
  return errors.slice(0, 5);
}

async function races(t: Test, bucket: TestBucket): Promise<void> {
  const times = byTier(25, 250);
  const put = (key: string) => (): Promise<void> => bucket.put(key, randomBytes(8).toString('hex').repeat(300));
  const mustExist = async (): Promise<void> => {
    if (!/^(.{16})\1{299}$/.test(await readFile(bucket.at('kept'), 'latin1'))) {
      throw new Error('the content is a mixture');
    }
  };
  const mustBeListed = async (): Promise<void> => {
    if ((await readdir(bucket.at())).filter((name) => name === 'kept').length !== 1) {
      throw new Error('the name is not listed once');
    }
  };
  await put('kept')();
  t.same(
    await race([put('kept'), put('kept')], [mustExist, mustBeListed], times),
    [],
    'a key that is replaced is always there',
  );

  const create = async (): Promise<void> => (await open(bucket.at('fleeting'), 'a')).close();
  const remove = (): Promise<void> => bucket.delete('fleeting');
  t.same(
    await race([put('fleeting'), put('fleeting'), remove, remove], [create], times),
    [],
    'O_CREAT always opens a file',
  );

  const move = (from: string, to: string) => (): Promise<void> =>
    rename(bucket.at(from), bucket.at(to)).catch(unless('ENOENT'));
  const differences: string[] = [];
  for (let i = 0; i < times; i++) {
    differences.push(
      ...(await race([put('a'), () => bucket.delete('b')], [move('a', 'b'), move('b', 'a'), () => bucket.read('a')])),
    );
    const sizes = await bucket.sizes();
    if (String((await readdir(bucket.at())).sort()) !== String([...sizes.keys()])) {
      differences.push(`${i}: the listing`);
    }
    for (const key of ['a', 'b']) {
      // An open would notice a deleted inode and look the name up again. Only its attributes show that the kernel still
      // has it.
      const links = (await stat(bucket.at(key)).catch(unless('ENOENT')))?.nlink ?? -1;
      if (links !== (sizes.has(key) ? 1 : -1)) differences.push(`${i}: ${key} has ${links} links`);
      if (String(await bucket.read(key)) !== String((await bucket.get(key))?.content)) {
        differences.push(`${i}: the content of ${key}`);
      }
    }
  }
  t.same(differences.slice(0, 5), [], 'both front ends agree after renames that raced with S3');
}

async function keptVersions(t: Test, bucket: TestBucket): Promise<void> {
  // The sockets' buffers hold only a part of this, so the daemon reads the rest after the key is replaced.
  const old = Buffer.alloc(byTier(24, 96) * MiB, randomBytes(100_003));
  const source = pool.at(`${bucket.name}-source`);
  const replacements = {
    PUT: (key: string) => bucket.put(key, 'new'),
    rename: (key: string) => rename(source, bucket.at(key)),
    cp: (key: string) => run('cp', [source, bucket.at(key)]),
  };
  for (const [how, replace] of Object.entries(replacements)) {
    await writeFile(source, 'new');
    await writeFile(bucket.at(how), old);
    const body = (await bucket.client.send(new s3.GetObjectCommand(bucket.names(how)))).Body as Readable;
    await replace(how);
    t.equal(String((await bucket.get(how))?.content), 'new', `a later GET sees the ${how}`);
    const digest = createHash('md5');
    for await (const piece of body) digest.update(piece as Buffer);
    t.equal(digest.digest('hex'), createHash('md5').update(old).digest('hex'), 'the GET under way does not');
  }
}

async function ownersAndQuotas(t: Test, name: string): Promise<void> {
  const ownerOf = async (path: string): Promise<string> => (await run('stat', ['-c', '%u:%g %a', path])).stdout.trim();
  const own = await TestBucket.create(served, name, alice);
  await own.put('d/file', 'text', { ContentType: 'text/plain' });
  t.same(await Promise.all(['', 'd', 'd/file'].map((key) => ownerOf(own.at(key)))), [
    '1234:2345 700',
    '1234:2345 755',
    '1234:2345 644',
  ]);
  t.equal(
    (await run('getfattr', ['--only-values', '-n', 'user.s3.content-type', own.at('d/file')])).stdout,
    'text/plain',
  );
  await pool.ostraka([
    'bucket',
    'create',
    pool.name,
    `${name}-fixed`,
    '--owner',
    'alice',
    '--uid',
    '77',
    '--gid',
    '88',
  ]);
  const fixed = new TestBucket(served, `${name}-fixed`, alice);
  await fixed.put('file', '');
  t.equal(await ownerOf(fixed.at('file')), '77:88 644', "the bucket's ids take precedence");

  await pool.ostraka(['quota', 'set', own.at(), '--bytes', '3M']);
  const large = Buffer.alloc(2 * MiB, 'large');
  await writeFile(own.at('mounted'), large);
  await t.rejects(own.put('stored', large), { name: 'QuotaExceeded' });
  const upload = async (): Promise<void> => {
    const id = await own.startUpload('stored');
    await own.complete('stored', id, [await own.putPart('stored', id, 1, large)]);
  };
  await t.rejects(upload(), { name: 'QuotaExceeded' });
  const copy = new s3.CopyObjectCommand({ ...own.names('stored'), CopySource: `${name}/mounted` });
  await t.rejects(alice.send(copy), { name: 'QuotaExceeded' });
  t.equal(await own.read('stored'), undefined);
  await own.delete('mounted');
  await own.put('stored', large);
  const refusal = await writeFile(own.at('mounted'), large).catch((error: unknown) => error);
  t.match(refusal, { errno: -errnoNumber('EDQUOT') }, 'an object counts against the mount too');
}

for (const [round, state] of byTier(['degraded'], ['healthy', 'degraded']).entries()) {
  const bucket = (name: string): Promise<TestBucket> => TestBucket.create(served, `${state}-${name}`);
  if (state === 'degraded') {
    t.test('two disks are lost', async (t) => {
      await loseTwoDisks(served);
      t.equal((await pool.status()).disks.filter((disk) => disk.state !== 'online').length, 2);
    });
  }
  t.test(`${state}: random changes agree with the model`, async (t) => model(t, await bucket('model'), 100 * round));
  t.test(`${state}: changes of one name race`, async (t) => races(t, await bucket('races')));
  t.test(`${state}: a GET keeps its version`, async (t) => keptVersions(t, await bucket('versions')));
  t.test(`${state}: owners and quotas`, (t) => ownersAndQuotas(t, `${state}-alice`));
}

t.test('the kernel accepted every reply and notification', async (t) => {
  t.same(
    (await pool.daemonLog()).filter((line) => /could not be notified|[A-Z]{4,} failed|internal error/.test(line)),
    [],
  );
});
