/** Checks the outbox where it meets snapshots, streams, lifecycle rules and the deletion of buckets. */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { CHANGE_STEP_ROWS } from '../../../../src/base/limits.js';
import { passStep, START } from '../../../../src/frontend/s3/lifecycle/pass.js';
import { readOutboxRules } from '../../../../src/engine/namespace/api/outbox.js';
import { scanStep } from '../../../../src/copies/targets/scan.js';
import { root, rowsByTable } from '../../namespace/fixture.js';
import { outgoing, receiveStream, streamOf } from '../../history/mirrors/support.js';
import { rollBack } from '../../history/rollback/rig.js';
import { everything, OutboxRig } from './rig.js';

const RULE = {
  id: '',
  target: 'far',
  prefix: '',
  tags: [],
  enabled: true,
  priority: 0,
  delete_markers: true,
  existing: true,
};
const NO_RULES = { notification: [], replication: [] };

async function openVersioned(t: Test) {
  const rig = await OutboxRig.open(t);
  await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
  await rig.queues.define('far', () => ({
    ...must(rig.queues.get('hook'), 'the rig has it').target,
    name: 'far',
    kind: 's3',
  }));
  const replicate = () => rig.store.outbox.setRules(rig.bucket, () => ({ replication: [RULE] }));
  return { rig, replicate, copyRows: async () => (await rowsByTable(rig.objects.pool.index)).get('Z')?.length ?? 0 };
}

t.test('a rollback keeps the present rules, and forgets the copies of the versions that it removes', async (t) => {
  const { rig, replicate, copyRows } = await openVersioned(t);
  await rig.namespace.snapshots.create('s');
  await rig.watch(rig.bucket, { ...everything, id: 'newer' });
  const rules = await replicate();
  for (const key of 'aab') await rig.objects.put(key);
  await rig.take();
  t.match(await rollBack(rig.objects.pool, 's'), { failed: 0, omitted: 0 });
  t.same(readOutboxRules(rig.bucket), rules);
  t.same((await rig.lines()).sort(), ['Delete a', 'Delete a', 'Delete b']);
  t.equal(await copyRows(), 2, 'only the removal of each key remains to be sent');
});

t.test('a bucket that is made again, or arrives in a stream, says that it has lost its rules', async (t) => {
  const rig = await OutboxRig.open(t);
  const { pool } = rig.objects;
  const snapshot = await rig.namespace.snapshots.create('s');
  const received = await receiveStream(pool, await streamOf(await outgoing(pool, 's')), ['copy']);
  t.match(JSON.stringify(received), /photos-2\\" comes without its rules/);
  t.same(readOutboxRules(must(rig.store.buckets.get('photos-2'), 'it has arrived')), NO_RULES);

  await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
  t.match((await rollBack(pool, 's', 'photos')).omissions, [/loses its rules/, /restored without its rules/]);
  t.same(readOutboxRules(rig.bucket), NO_RULES);

  await rig.store.buckets.delete(rig.bucket);
  t.match(await rig.namespace.snapshots.restore(snapshot, ['photos'], ['photos']), { omitted: 1 });
  t.same(readOutboxRules(rig.bucket), NO_RULES);
});

t.test('a bucket that leaves its files behind leaves no rows of their copies', async (t) => {
  const { rig, replicate, copyRows } = await openVersioned(t);
  await replicate();
  for (let at = 0; at <= CHANGE_STEP_ROWS; at++) await rig.objects.put(`${at}`);
  await rig.store.buckets.delete(rig.bucket, true);
  t.equal(await copyRows(), 0);
});

t.test('a lifecycle rule spares a version until it is copied', async (t) => {
  const { rig, replicate } = await openVersioned(t);
  await rig.objects.put('a', 'never selected');
  await replicate();
  for (const text of ['pending', 'current']) await rig.objects.put('a', text);
  const configuration = {
    Rules: [{ ID: 'r', Status: 'Enabled' as const, Filter: {}, NoncurrentVersionExpiration: { NoncurrentDays: 1 } }],
  };
  const pass = { store: rig.store, configuration, uploadExpiryDays: 0, nowMs: Date.UTC(3000, 0), dryRun: false };
  const removed = async () => (await passStep({ ...pass, bucket: rig.bucket }, START)).actions.map(({ size }) => size);
  t.same(await removed(), [], 'the scan may still select the oldest');
  await rig.store.outbox.setRules(rig.bucket, () => ({ replication: [{ ...RULE, existing: false }] }));
  t.same(await removed(), ['never selected'.length]);
  await rig.store.outbox.setRules(rig.bucket, () => ({ replication: [] }));
  t.same(await removed(), ['pending'.length]);
});

t.test('an empty file that a listing has made a version gets its event and its copy', async (t) => {
  const { rig, replicate, copyRows } = await openVersioned(t);
  await replicate();
  await rig.write('photos/a', '');
  await rig.store.versions.of(rig.bucket, 'a', 9);
  await rig.write('photos/a', '1');
  t.same([await rig.lines(), await copyRows()], [['Put a 0', 'Put a 1'], 2]);
});

t.test('a scan copies only a bucket that may use the target', async (t) => {
  const { rig, replicate } = await openVersioned(t);
  await rig.objects.put('existing');
  await replicate();
  for (const [bucket, queued] of Object.entries({ other: 0, photos: 1 })) {
    await rig.queues.define('far', (old) => ({ ...must(old, 'it exists'), buckets: [bucket] }));
    await scanStep(rig.store, rig.queues, 'far');
    t.equal(rig.queues.get('far')?.next, queued);
  }
});

t.test('a directory can leave a path that is far longer than a key', async (t) => {
  const rig = await OutboxRig.open(t);
  const { namespace, bucket } = rig;
  const name = '\x01'.repeat(255);
  let parent = bucket.directory;
  for (let depth = 0; depth < 1000; depth++) ({ ino: parent } = await namespace.mkdir(parent, name, 0o755, root));
  await rig.mkdir('photos/d');
  await rig.write('photos/d/a', '1');
  await rig.take();
  const flags = { noReplace: false, exchange: false };
  await namespace.rename(bucket.directory, 'd', parent, 'd', flags);
  t.same(await rig.lines(), ['Delete d/a']);
  await namespace.rename(parent, 'd', bucket.directory, 'e', flags);
  t.same(await rig.lines(), ['Put e/a 1']);
});
