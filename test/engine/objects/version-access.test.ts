/** Tests that a version which becomes current again is not open to users whom its directories kept out. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import {
  ACCESS_ACL,
  CAPABILITY,
  decodePosixAcl,
  encodePosixAcl,
  modeWithAcl,
} from '../../../src/engine/namespace/api/acl.js';
import { ACL_ENTRY } from '../../../src/engine/namespace/api/object-store.js';
import { checkRows } from '../namespace/check.js';
import { root, type Test } from '../namespace/fixture.js';
import { VersionRig } from './version-fixture.js';

const KEY = 'ann/notes/diary';
/** The mode 755, but user 7 has no access. */
const WITHOUT_ONE = encodePosixAcl(
  [
    [0x01, 7],
    [0x02, 0],
    [0x04, 5],
    [0x10, 5],
    [0x20, 5],
  ].map(([tag = 0, permissions = 0]) => ({ tag, permissions, id: 7 })),
);

async function modes(rig: VersionRig): Promise<string> {
  const found = [];
  for (const path of ['ann', 'ann/notes', KEY]) {
    found.push((await rig.namespace.getattr(await rig.s3.existing(path))).mode & 0o777);
  }
  await checkRows(rig.s3.pool.index);
  return found.map((mode) => mode.toString(8)).join(' ');
}

/** Writes two versions, calls `close` with the top directory between them, and removes the tree. */
async function removedTree(test: Test, close: (rig: VersionRig, ino: number) => unknown): Promise<VersionRig> {
  const rig = await VersionRig.open(test, { state: 'enabled', objectLock: true });
  await rig.write(KEY, 'first');
  await rig.write(KEY, 'second');
  await close(rig, await rig.s3.existing('ann'));
  await rig.unlink(KEY);
  for (const path of ['ann/notes', 'ann']) await rig.namespace.rmdir(...(await rig.place(path)));
  return rig;
}

const chmod = (rig: VersionRig, ino: number) => rig.namespace.setattr(ino, { mode: 0o700 }, root);
const ways: Record<string, (rig: VersionRig, ids: number[]) => Promise<unknown>> = {
  'a restore': ({ store, bucket }, ids) => store.versions.restore(bucket, KEY, must(ids[1], 'the second')),
  'a restore of a version from before the change': ({ store, bucket }, ids) =>
    store.versions.restore(bucket, KEY, must(ids[2], 'the first')),
  'deleting the marker': ({ store, bucket }, ids) => store.delete(bucket, KEY, { version: ids[0] }),
};

for (const [way, bringBack] of Object.entries(ways)) {
  void t.test(way, async (test) => {
    const after = async (
      close: Parameters<typeof removedTree>[1],
      meanwhile?: (rig: VersionRig) => Promise<unknown>,
    ): Promise<string> => {
      const rig = await removedTree(test, close);
      await meanwhile?.(rig);
      await bringBack(rig, await rig.ids(KEY));
      return modes(rig);
    };
    test.equal(await after(() => undefined), '755 755 644', 'open directories come back open');
    test.equal(await after(chmod), '700 700 644');
    test.equal(
      await after((rig, ino) => rig.namespace.setxattr(ino, ACCESS_ACL, WITHOUT_ONE, 0, root)),
      '700 700 644',
      'an ACL',
    );
    test.equal(
      await after(chmod, (rig) => rig.s3.put('ann/notes/other')),
      '755 755 600',
      'open directories have taken their place',
    );
  });
}

void t.test('a locked version with an ACL loses its permissions too', async (test) => {
  const rig = await removedTree(test, async (made, ino) => {
    await made.namespace.setxattr(await made.s3.existing(KEY), ACCESS_ACL, WITHOUT_ONE, 0, root);
    await chmod(made, ino);
  });
  const { store, bucket, namespace } = rig;
  const [marker, newest] = await rig.ids(KEY);
  await store.versions.lock(bucket, KEY, { legalHold: true }, newest);
  await rig.s3.put('ann/notes/other');
  await store.delete(bucket, KEY, { version: marker });
  test.equal(await modes(rig), '755 755 700');
  test.equal(
    modeWithAcl(0, decodePosixAcl(must(await namespace.getxattr(await rig.s3.existing(KEY), ACCESS_ACL), 'the ACL'))),
    0o700,
  );
  test.equal(await rig.read(KEY), 'second');
});

for (const isDeleted of [false, true]) {
  void t.test(`a restore undoes no tightening of a ${isDeleted ? 'deleted' : 'current'} file`, async (test) => {
    const rig = await VersionRig.open(test, { state: 'enabled', objectLock: true });
    await rig.write(KEY, 'first');
    const first = must(await rig.store.head(rig.bucket, KEY), 'it exists').version;
    await rig.write(KEY, 'second');
    await rig.namespace.setattr(await rig.s3.existing(KEY), { mode: 0o600 }, root);
    await rig.write(KEY, 'third');
    if (isDeleted) await rig.unlink(KEY);
    await rig.store.versions.restore(rig.bucket, KEY, must(first, 'it has an id'));
    test.match(await modes(rig), / 600$/);
  });
}

for (const isLocked of [false, true]) {
  void t.test(
    `deleting the current version ${isLocked ? 'changes no locked' : 'undoes no tightening of an'} earlier one`,
    async (test) => {
      const rig = await VersionRig.open(test, { state: 'enabled', objectLock: true });
      const { namespace, store, bucket, s3 } = rig;
      await s3.put(KEY, 'first', { metadata: new Map([[ACL_ENTRY, 'its own']]) });
      const ino = await s3.existing(KEY);
      await namespace.setattr(ino, { mode: 0o4755 }, root);
      await namespace.setxattr(ino, CAPABILITY, Buffer.alloc(20), 0, root);
      if (isLocked) await store.versions.lock(bucket, KEY, { legalHold: true });
      await s3.put(KEY, 'second');
      await namespace.setattr(await s3.existing(KEY), { mode: 0o640 }, root);
      await store.delete(bucket, KEY, { version: (await rig.ids(KEY))[0] });
      await checkRows(s3.pool.index);
      test.same(
        [await rig.history(KEY), (await namespace.getattr(ino)).mode & 0o7777],
        [['first'], isLocked ? 0o4755 : 0o740],
      );
      test.equal((await namespace.getxattr(ino, CAPABILITY))?.length, isLocked ? 20 : undefined);
      test.equal(
        (await store.head(bucket, KEY))?.metadata.get(ACL_ENTRY),
        'its own',
        'S3 gives each version its own ACL',
      );
    },
  );
}

for (const isLocked of [false, true]) {
  void t.test(
    `deleting a version and then its delete markers ${isLocked ? 'changes no locked one' : 'undoes no tightening'}`,
    async (test) => {
      const rig = await VersionRig.open(test, { state: 'enabled', objectLock: true });
      const { namespace, store, bucket, s3 } = rig;
      await s3.put(KEY, 'first');
      if (isLocked) await store.versions.lock(bucket, KEY, { legalHold: true });
      await s3.put(KEY, 'second');
      await namespace.setattr(await s3.existing(KEY), { mode: 0o600 }, root);
      for (let count = 0; count < 3; count++) await store.delete(bucket, KEY);
      for (const version of (await rig.ids(KEY)).slice(0, -1).reverse()) await store.delete(bucket, KEY, { version });
      test.same([await rig.history(KEY), await modes(rig)], [['first'], `755 755 ${isLocked ? 644 : 600}`]);
    },
  );
}
