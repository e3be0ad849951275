/** Tests that the commit path refuses every change that the kernel could not be told about (I11). */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { codeOf } from '../namespace/fixture.js';
import { VersionRig } from './version-fixture.js';

void t.test('while the mount is away, nothing that the kernel may have cached changes', async (test) => {
  const rig = await VersionRig.open(test);
  const { namespace, store, bucket } = rig;
  await rig.write('key', 'first');
  const snapshot = await namespace.snapshots.create('one');
  await rig.write('key', 'second');
  const [current = 0, older = 0] = await rig.ids('key');
  await rig.write('held', 'text');
  const ino = await rig.s3.existing('held');
  const changes: Record<string, () => Promise<unknown>> = {
    'deleting a version': () => store.delete(bucket, 'key', { version: current }),
    'restoring a version': () => store.versions.restore(bucket, 'key', older),
    'a PUT': () => rig.s3.put('other'),
    'a lock': () => namespace.locker.set(ino, undefined, { legalHold: true }),
    'a new bucket': () => store.buckets.create({ name: 'other', owner: '', creator: { uid: 0, gid: 0 } }),
    'restoring from a snapshot': () => namespace.snapshots.restore(snapshot, [], ['copy']),
    'taking a snapshot': () => namespace.snapshots.create('two'),
    'deleting a snapshot': () => namespace.snapshots.delete('one'),
  };
  namespace.objects.changes.isMountAway = () => true;
  for (const [what, change] of Object.entries(changes)) test.equal(await codeOf(change), 'EBUSY', what);
  test.same(await rig.history('key'), ['second', 'first']);
  await store.buckets.configure(bucket, 'tags', 'a=b');
  test.equal(
    must(store.buckets.get(bucket.name), 'the bucket').settings.get('tags'),
    'a=b',
    'the kernel caches no setting',
  );
  namespace.objects.changes.isMountAway = () => false;
  for (const [what, change] of Object.entries(changes)) test.equal(await codeOf(change), 'none', what);
});
