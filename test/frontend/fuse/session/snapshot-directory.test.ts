/** Tests what a real mount cannot reach in a test's time: a slot that is used again, and very large inode numbers. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { SnapshotDirectory, SNAPSHOTS_INO } from '../../../../src/frontend/fuse/session/snapshot-directory.js';
import { SNAPSHOT_SLOTS } from '../../../../src/metadata/index/schema/snapshot-rows.js';
import type { Snapshot, SnapshotTree } from '../../../../src/engine/namespace/api/snapshots.js';
import { codeOf, O_RDONLY, openPool, ROOT, root, writeFile } from '../../../engine/namespace/fixture.js';

const options = { since: { seconds: 1, nanoseconds: 0 }, setId: false, devices: false };

t.test('a handle does not reach the next snapshot in its slot, whose inodes have another generation', async (test) => {
  const { namespace } = await openPool(test);
  const { snapshots } = namespace;
  await writeFile(namespace, ROOT, 'file', Buffer.from('content'));
  const first = await snapshots.create('first');
  const second = await snapshots.create('second');
  let current = first;
  const inLastSlot = (): Snapshot => ({ ...current, slot: SNAPSHOT_SLOTS - 1 });
  const store = { all: () => [inLastSlot()], get: inLastSlot, inSlot: inLastSlot, tree: () => snapshots.tree(current) };
  const directory = new SnapshotDirectory({ ...options, store });
  const top = must(await directory.lookup(SNAPSHOTS_INO, 'first'), 'the snapshot exists');
  const file = must(await directory.lookup(top.ino, 'file'), 'the file exists');
  test.ok(Number.isSafeInteger(file.ino));
  const handle = await directory.open(file.ino, O_RDONLY, root);
  test.equal(await directory.seek(file.ino, handle, 0, 'hole'), 7);
  current = second;
  test.equal(await codeOf(() => directory.read(file.ino, handle, 0, 7)), 'ESTALE');
  test.not((await directory.getattr(file.ino)).generation, file.generation);
});

t.test('an inode number that would reach into the next slot is refused', async (test) => {
  const { snapshots } = (await openPool(test)).namespace;
  const snapshot = await snapshots.create('one');
  const real = snapshots.tree(snapshot);
  const lookup: SnapshotTree['lookup'] = async () => ({ ...(await real.getattr(ROOT)), ino: 2 ** 38 });
  const tree = (): SnapshotTree => ({ getattr: (ino: number) => real.getattr(ino), lookup }) as SnapshotTree;
  const directory = new SnapshotDirectory({
    ...options,
    store: { all: () => [snapshot], get: () => snapshot, inSlot: () => snapshot, tree },
  });
  const top = must(await directory.lookup(SNAPSHOTS_INO, 'one'), 'the snapshot exists');
  test.equal(await codeOf(() => directory.lookup(top.ino, 'late')), 'EOVERFLOW');
});
