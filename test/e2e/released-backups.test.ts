/**
 * Tests that the pools, backup stores and streams of commit 7e19a934 stay usable. That commit wrote
 * `golden/pool-backups-*.tar.xz`. Each holds a pool, the three points of its backup in `store/backup`, and streams of
 * the first and the third point. The third point lacks the end of /damaged, which the pool had given up. Never
 * regenerate the archives with a later version.
 */
import { lacksOwnNetwork } from '../support/cluster/rig/own-network.js';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { DeleteObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import { inspectDisk } from '../../src/pool/members/inspect.js';
import { BUCKET, TestStore } from '../data/disk/s3/test-store.js';
import {
  contentOf,
  expectAttributes,
  expectClean,
  filled,
  fillStore,
  STORE_ADDRESS,
  unpackPool,
} from '../support/golden.js';
import { lacking } from '../support/place.js';
import { mainProgram, TestPool, until } from '../support/pool.js';
import { run, type RunResult } from '../support/run.js';
import { S3Pool, type Credentials } from '../support/s3-pool.js';
import { longOnly } from '../support/tier.js';
import { describeTree } from '../support/tree.js';

const FEATURES = [
  'classes',
  'compression',
  'full-snapshots',
  'key-policies',
  'lineage',
  'locks',
  'lost-data',
  'outbox',
  'owner-quotas',
  'replicas',
  's3',
  'shard-digests',
  'single-sign-on',
  'snapshots',
  'versions',
];
const OWN_FEATURES = { encrypted: ['encryption', 'stores'], plain: ['sealed-secrets'] };
const WEBHOOK_PORT = 9300;
const INTACT_BYTES = 2 ** 17;
const DAMAGED = filled(2 * INTACT_BYTES, 'a damaged file');
/** Its user may write, but the key's own policy allows only reading. */
const READER = { accessKeyId: 'reader', secretAccessKey: 'secret-9' };

interface Answers {
  readonly admin: Credentials;
  /**
   * The versions of vault/report: one under retention, one under a legal hold, and one that follows the delete marker.
   */
  readonly versions: readonly string[];
  readonly marker: string;
  /** What `describeTree` found in /tree at each point. */
  readonly trees: readonly Record<string, string>[];
}

interface Fixture extends Answers {
  readonly pool: TestPool;
  readonly store: TestStore;
}

const treeAt = async (path: string): Promise<object> => Object.fromEntries(await describeTree(path));
const keyOf = ({ pool }: Fixture): string[] => ['--backup-key-file', join(pool.root, 'backup.key')];

async function deleteObjects(store: TestStore, keys: Iterable<string>): Promise<void> {
  for (const Key of keys) {
    await store.withClient((client) => client.send(new DeleteObjectCommand({ Bucket: BUCKET, Key })));
  }
}

async function unpack(t: Test, store: TestStore, kind: string): Promise<Fixture> {
  const pool = await unpackPool(t, `pool-backups-${kind}`);
  await deleteObjects(store, (await store.objects()).keys());
  await fillStore(store, join(pool.root, 'store'));
  return { pool, store, ...(JSON.parse(await readFile(join(pool.root, 'answers.json'), 'utf8')) as Answers) };
}

async function emptyPool(t: Test): Promise<S3Pool> {
  const s3 = S3Pool.around(t, await TestPool.create(t, { disks: 2 }), true);
  await s3.pool.ostraka(['s3', 'enable', s3.pool.name, '--listen', '127.0.0.1:0']);
  await s3.start();
  return s3;
}

/** Checks all of the third point except /damaged. */
async function expectNewest(t: Test, s3: S3Pool, { admin, versions, marker, trees }: Answers): Promise<void> {
  t.same(await treeAt(s3.pool.at('tree')), trees[2]);
  t.same(await treeAt(s3.pool.at('replica')), trees[0]);
  await expectAttributes(t, s3.pool.at('tree'));
  const client = s3.clientFor(admin);
  const reader = s3.clientFor(READER);
  const report = { Bucket: 'vault', Key: 'report' };
  for (const [at, VersionId] of versions.entries()) {
    t.ok(
      (await contentOf(client, { ...report, VersionId })).equals(filled(120_000, `version ${at + 1}`)),
      `version ${at + 1}`,
    );
  }
  await t.rejects(contentOf(client, { ...report, VersionId: marker }), { name: 'MethodNotAllowed' });
  for (const VersionId of versions.slice(0, 2)) {
    await t.rejects(client.send(new DeleteObjectCommand({ ...report, VersionId })), { name: 'AccessDenied' });
  }
  t.equal((await contentOf(reader, report)).length, 120_000);
  await t.rejects(reader.send(new PutObjectCommand({ ...report, Body: 'new' })), { name: 'AccessDenied' });
  await expectClean(t, s3.pool);
}

/** `readFile` would take the short read before the lost range for the end of the file. */
async function expectDamaged(t: Test, pool: TestPool): Promise<void> {
  const { stdout, stderr } = await run('cat', [pool.at('damaged')], { mayFail: true });
  t.ok(stdout === DAMAGED.toString('utf8', 0, INTACT_BYTES), 'the start is intact');
  t.match(stderr, 'Input/output error');
}

async function expectLoss(t: Test, pool: TestPool, { code, stdout, stderr }: RunResult): Promise<void> {
  t.equal(code, exitCodes.incomplete.code);
  t.match(stdout + stderr, /\/damaged\b/);
  await expectDamaged(t, pool);
}

async function restoreAll(t: Test, fixture: Fixture, from: string): Promise<[TestPool, RunResult]> {
  const s3 = await emptyPool(t);
  const command = ['backup', 'restore', s3.pool.name, '--from', from, ...keyOf(fixture), '--into', '/', '--accounts'];
  const result = await s3.pool.ostraka(command, { mayFail: true });
  await expectNewest(t, s3, fixture);
  return [s3.pool, result];
}

async function restoreOlder(t: Test, fixture: Fixture): Promise<void> {
  const { pool } = await emptyPool(t);
  const from = ['--from', fixture.store.address('backup'), ...keyOf(fixture)];
  const points = JSON.parse((await pool.ostraka(['backup', 'list', ...from, '--json'])).stdout) as { point: string }[];
  for (const at of [0, 1]) {
    const choice = ['--point', String(points[at]?.point), '--path', 'tree', '--exact'];
    await pool.ostraka(['backup', 'restore', pool.name, ...from, ...choice, '--into', `point${at}`]);
    t.same(await treeAt(pool.at(`point${at}`)), fixture.trees[at]);
  }
}

async function extractAll(t: Test, fixture: Fixture): Promise<void> {
  const { pool, store, trees } = fixture;
  const from = ['--from', store.address('backup'), ...keyOf(fixture)];
  const to = join(pool.root, 'extracted');
  const extracted = await pool.ostraka(['backup', 'extract', ...from, '--to', to], { mayFail: true });
  t.match(extracted, { code: exitCodes.incomplete.code, stderr: '/damaged: the backup lacks' });
  t.same(await treeAt(join(to, 'tree')), trees[2]);
  await expectAttributes(t, join(to, 'tree'), { withLocks: false });
  t.match(await pool.ostraka(['backup', 'find', ...from, 'report']), { stdout: '/vault/report' });
}

async function receiveStreams(t: Test, fixture: Fixture): Promise<void> {
  const s3 = await emptyPool(t);
  const { pool } = s3;
  const command = [process.execPath, mainProgram, 'receive', pool.name, '--into', '/', '--accounts'];
  const receive = (file: string, mayFail: boolean): Promise<RunResult> =>
    run('sh', ['-c', '"$@" <"$0"', join(fixture.pool.root, file), ...command], {
      env: { ...pool.env, NODE_OPTIONS: '' },
      mayFail,
    });
  await receive('whole.stream', false);
  t.same(await treeAt(pool.at('tree')), fixture.trees[0]);
  await expectLoss(t, pool, await receive('incremental.stream', true));
  await pool.ostraka(['backup', 'promote', pool.name, '/']);
  await expectNewest(t, s3, fixture);
}

async function openPool(t: Test, fixture: Fixture): Promise<void> {
  const { pool, trees, versions } = fixture;
  let events = '';
  const webhook = createServer((request, response) => {
    void text(request).then((body) => {
      if (request.headers.authorization === 'Bearer the-webhook-token') events += body;
      response.end();
    });
  });
  t.teardown(() => webhook.close().closeAllConnections());
  await once(webhook.listen(WEBHOOK_PORT, '127.0.0.1'), 'listening');
  const s3 = S3Pool.around(t, pool, true);
  await s3.start();
  await expectNewest(t, s3, fixture);
  for (const [at, name] of ['first', 'second'].entries()) {
    t.same(await treeAt(pool.at('.ostraka/snapshots', name, 'tree')), trees[at]);
  }
  await expectDamaged(t, pool);
  await t.rejects(writeFile(pool.at('replica/new'), ''), { code: 'EROFS' });
  t.match(
    (await pool.ostraka(['quota', 'list', pool.name])).stdout,
    /limited.*10\.0 MiB[^]*uid 1234 +391 KiB +1\.0 GiB/,
  );
  t.match((await pool.ostraka(['sso', 'list', pool.name])).stdout, '127.0.0.1:9200/realm');
  t.match((await pool.ostraka(['where', pool.at('tree/cold/archive')])).stdout, /\(1\+1\).*class COLD/);
  t.match((await pool.ostraka(['dedup', pool.name, '--status'])).stdout, /saves [1-9]/);
  await until('the backlog is delivered', async () => versions.every((id) => events.includes(id)));
}

async function continueBackup(t: Test, fixture: Fixture): Promise<void> {
  const { pool, store } = fixture;
  await writeFile(join(pool.root, 'copy'), DAMAGED);
  await pool.ostraka(['lost', 'put-back', pool.name, '/damaged', join(pool.root, 'copy'), '--unverified']);
  await writeFile(pool.at('new'), 'new');
  // The larger pack of the third point holds its data, and the other one its tree.
  const [[pack] = ['']] = [...(await store.objects('backup/packs/00000005/'))].sort(([, a], [, b]) => b - a);
  await deleteObjects(store, [pack]);
  t.has(await pool.json(['backup', 'run', pool.name, 'cloud']), { is_full: false });
  t.not((await store.objects(pack.replace(/-0+$/, '-'))).size, 0, 'the pack has a new generation');
  const [restored, { code }] = await restoreAll(t, fixture, store.address('backup'));
  t.equal(code, 0);
  t.ok(DAMAGED.equals(await readFile(restored.at('damaged'))));
  t.equal(await readFile(restored.at('new'), 'utf8'), 'new');
}

t.test('what the release wrote', { skip: lacksOwnNetwork || (await lacking()) }, async (t) => {
  await run('ip', ['link', 'set', 'lo', 'up']);
  const store = await TestStore.create(t, { listen: STORE_ADDRESS });
  for (const [kind, own] of Object.entries(OWN_FEATURES)) {
    await t.test(kind, { skip: kind === 'plain' && longOnly }, async (t) => {
      const fixture = await unpack(t, store, kind);
      const { root } = fixture.pool;
      t.same((await inspectDisk(join(root, 'disk1'))).superblock.features?.toSorted(), [...FEATURES, ...own].sort());
      const restores = (from: string) => async (t: Test) => expectLoss(t, ...(await restoreAll(t, fixture, from)));
      await t.test('the store restores', restores(store.address('backup')));
      await t.test('so does its copy in a directory', { skip: longOnly }, restores(join(root, 'store/backup')));
      await t.test('it is extracted without a pool', (t) => extractAll(t, fixture));
      await t.test('the streams are received', { skip: longOnly }, (t) => receiveStreams(t, fixture));
      await t.test('the pool opens with all features', (t) => openPool(t, fixture));
      await t.test('its next run is an increment that mends the store', (t) => continueBackup(t, fixture));
      await t.test('the older points still restore', { skip: longOnly }, (t) => restoreOlder(t, fixture));
    });
  }
});
