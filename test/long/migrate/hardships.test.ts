/**
 * Migrates from a source that misleads or changes, into buckets that are in use, and into a pool that lacks disks or
 * space.
 */
import { randomBytes } from 'node:crypto';
import { rename } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { FaultyProxy, historiesOf, migrate, settingsOf } from '../../copies/migration/support.js';
import { S3Pool } from '../../support/s3-pool.js';

const [old, fresh] = await Promise.all([
  S3Pool.create(t, { mounted: false, disks: 3 }),
  S3Pool.create(t, { mounted: false, disks: 6 }),
]);
const { pool } = fresh;
const proxy = await FaultyProxy.before(t, old.endpoint);
const run = (bucket: string, ...more: string[]) =>
  migrate(pool, proxy.endpoint, old.credentials, '--bucket', bucket, ...more);
const command = (line: string) => pool.ostraka(line.split(' ').toSpliced(2, 0, pool.name));
const put = (to: S3Pool, Bucket: string, Key: string, Body: string | Buffer = Key) =>
  to.client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Buffer.from(Body), ContentType: 'a/b' }));
const keysOf = async (Bucket: string) => Object.keys(await historiesOf(fresh.client, Bucket));
const enableVersioning = (Bucket: string) =>
  old.client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));

async function create(at: S3Pool, Bucket: string, ...keys: string[]): Promise<void> {
  await at.client.send(new s3.CreateBucketCommand({ Bucket }));
  for (const key of keys) await put(at, Bucket, key);
}

async function expireAfter(at: S3Pool, Bucket: string, Days: number): Promise<void> {
  const Rules = [{ ID: 'old', Status: 'Enabled', Filter: {}, Expiration: { Days } } as const];
  await at.client.send(new s3.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules } }));
}

/** Acts once, when the source has answered a request that matches. */
function when(pattern: RegExp, act: () => Promise<unknown>): void {
  proxy.fault = async ({ url = '' }) => {
    if (!pattern.test(url)) return undefined;
    proxy.fault = () => undefined;
    await act();
    return undefined;
  };
}

await t.test('a source that changes during the run fails it, and the next run catches up', async (t) => {
  await create(old, 'busy', 'a');
  const everything = () => migrate(pool, proxy.endpoint, old.credentials);
  when(/^\/busy\/a$/, () => create(old, 'late', 'a'));
  t.match(await everything(), { code: 1, refused: [{ bucket: 'late', reason: /during the run/ }] });
  when(/^\/busy\?.*list-type/, () => enableVersioning('busy'));
  t.match(await everything(), { code: 1, problems: [/^busy\/: the versioning .* has changed/] });
  await put(old, 'busy', 'b');
  when(/^\/busy\/b\?versionId/, () => put(old, 'busy', 'a', 'again'));
  t.match(await everything(), { code: 1, problems: [/^busy\/a: the key has changed/] });
  t.match(await everything(), { code: 0, copied: 1 });
  t.match(await historiesOf(fresh.client, 'busy'), { a: [{ Size: 5 }, { Size: 1 }], b: [{ Size: 1 }] });
});

await t.test(
  '--delete does not trust another server, an empty bucket, or one that has lost its versioning',
  async (t) => {
    await t.rejects(
      migrate(pool, old.endpoint, old.credentials, '--bucket', 'late', '--delete'),
      /was copied from[^]*--new-address/,
    );
    await old.client.send(new s3.DeleteObjectCommand({ Bucket: 'late', Key: 'a' }));
    t.match(await run('late', '--delete'), { code: 10, problems: [/lists nothing at all/] });
    t.strictSame(await keysOf('late'), ['a']);
    await put(old, 'late', 'z');
    t.match(await run('late', '--delete'), { code: 0 });
    t.strictSame(await keysOf('late'), ['z']);
    proxy.fault = ({ url = '' }) =>
      url.includes('versioning') ? (body) => body.write(body.toString().replace('Enabled', 'Unknown')) : undefined;
    t.match(await run('busy', '--delete'), {
      buckets: { busy: { removed_versions: 0 } },
      problems: [/lost its versioning/],
    });
    proxy.fault = () => undefined;
  },
);

await t.test("the source's settings neither expire nor publish the objects of this pool's clients", async (t) => {
  await create(old, 'shared', 'theirs');
  await create(fresh, 'shared', 'ours');
  await expireAfter(old, 'shared', 1);
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::shared/*' }];
  await old.client.send(
    new s3.PutBucketPolicyCommand({ Bucket: 'shared', Policy: JSON.stringify({ Version: '2012-10-17', Statement }) }),
  );
  t.match(await run('shared'), {
    code: 10,
    copied: 1,
    problems: [/lifecycle rules: .* also expire/, /policy: .* also publish/],
  });
  const { lifecycle, policy } = await settingsOf(fresh.client, 'shared');
  t.strictSame([lifecycle, policy], [undefined, undefined]);
  await fresh.client.send(new s3.DeleteObjectCommand({ Bucket: 'shared', Key: 'ours' }));
  t.match(await run('shared'), { code: 0 });
  t.strictSame(await settingsOf(fresh.client, 'shared'), await settingsOf(old.client, 'shared'));
});

await t.test(
  'lifecycle rules that the source does not have are dropped before the keys are copied, or listed',
  async (t) => {
    await expireAfter(old, 'shared', 9000);
    await put(old, 'shared', 'new');
    let rules: unknown = 'unread';
    when(/^\/shared\/new$/, async () => (rules = (await settingsOf(fresh.client, 'shared')).lifecycle));
    t.match(await run('shared'), { code: 0 });
    t.equal(rules, undefined);
    t.strictSame(await settingsOf(fresh.client, 'shared'), await settingsOf(old.client, 'shared'));
    await expireAfter(fresh, 'late', 1);
    t.match(await run('late'), { code: 10, problems: [/can expire the copied versions/] });
  },
);

await t.test(
  'a pool with two missing disks, a snapshot and a quota takes a bucket from a source that is away for a while',
  async (t) => {
    await create(old, 'hard', 'a', 'b/c');
    await enableVersioning('hard');
    await put(old, 'hard', 'a', randomBytes(9_000_000));
    await old.client.send(new s3.DeleteObjectCommand({ Bucket: 'hard', Key: 'b/c' }));
    await command('bucket create hard --owner admin');
    await command('target add dead --webhook http://127.0.0.1:1/');
    await command('notification add hard dead --event created');
    await command('quota set --user admin --bytes 1M');
    await command('snapshot create before');
    await pool.unmount();
    for (const disk of pool.disks.slice(-2)) await rename(disk, `${disk}.away`);
    await fresh.start();
    t.match(await run('hard'), { code: 1, buckets: { hard: { error: /user "admin"/ } } });
    await command('quota set --user admin --bytes 1G');
    let cuts = 4;
    proxy.fault = ({ url = '' }) => {
      if (!url.includes('versions=')) return undefined;
      cuts--;
      return cuts >= 0 ? 'cut' : undefined;
    };
    t.match(await run('hard'), { code: 0 });
    const expected = await historiesOf(old.client, 'hard');
    t.strictSame(await historiesOf(fresh.client, 'hard'), expected);
    await command('snapshot rollback before --yes');
    t.strictSame(await keysOf('hard'), []);
    t.match(await run('hard'), { code: 0, copied: 4 });
    t.strictSame(await historiesOf(fresh.client, 'hard'), expected);
    await pool.unmount();
    for (const disk of pool.disks.slice(-2)) await rename(`${disk}.away`, disk);
    await pool.ostraka(['check', pool.name]);
  },
);

await t.test(
  'a full pool fails the run, and goes on once it has room',
  { skip: process.getuid?.() !== 0 },
  async (t) => {
    const small = await S3Pool.create(t, { mounted: false, disks: 3, loopBytes: 300 << 20 });
    await create(small, 'ballast');
    await create(old, 'large');
    await put(old, 'large', 'a', randomBytes(20 << 20));
    const ballast = randomBytes(8 << 20);
    let count = 0;
    while (count < 100 && (await put(small, 'ballast', String(count), ballast).then(Boolean, () => false))) count++;
    const again = () => migrate(small.pool, old.endpoint, old.credentials, '--bucket', 'large');
    t.match(await again(), { code: 1, copied: 0, buckets: { large: { error: /space|full/ } } });
    while (count > 0) {
      count--;
      await small.client.send(new s3.DeleteObjectCommand({ Bucket: 'ballast', Key: String(count) }));
    }
    t.match(await again(), { code: 0, copied: 1 });
  },
);
