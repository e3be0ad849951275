/** Tests that a restore widens no access, and that it says where it therefore differs from the snapshot. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import {
  ACCESS_ACL,
  aclWithin,
  DEFAULT_ACL,
  encodePosixAcl,
  type PosixAcl,
} from '../../../../src/engine/namespace/api/acl.js';
import { ACL_ENTRY } from '../../../../src/engine/namespace/api/object-store.js';
import { openPool, ROOT, root, writeFile, type Pool, type Test } from '../../namespace/fixture.js';
import { BucketRig } from '../../objects/fixture.js';
import { inoAt, restore } from './restore-rig.js';

const OWNER = 0x01;
const USER = 0x02;
const OWNING_GROUP = 0x04;
const GROUP = 0x08;
const MASK = 0x10;
const OTHER = 0x20;
const aclOf = (...entries: number[][]): PosixAcl =>
  entries.map(([tag = 0, permissions = 0, id = 0]) => ({ tag, permissions, id }));
const withUser = (permissions: number): Buffer =>
  encodePosixAcl(aclOf([OWNER, 7], [USER, permissions, 7], [OWNING_GROUP, 5], [MASK, 7], [OTHER, 0]));

/** Makes /home/file, both of user 5. */
async function home(
  test: Test,
  folderMode: number,
  fileMode: number,
): Promise<Pool & { folder: number; file: number }> {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { ino: folder } = await namespace.mkdir(ROOT, 'home', folderMode, root);
  const file = await writeFile(namespace, folder, 'file', Buffer.from('text'));
  for (const ino of [folder, file]) await namespace.setattr(ino, { uid: 5, gid: 5 }, root);
  await namespace.setattr(file, { mode: fileMode }, root);
  return { ...pool, folder, file };
}

async function accessAt(pool: Pool, ...paths: string[]): Promise<string> {
  const found = [];
  for (const path of paths) {
    const { mode, uid } = await pool.namespace.getattr(await inoAt(pool, path));
    found.push(`${uid}:${(mode & 0o7777).toString(8)}`);
  }
  return found.join(' ');
}

void t.test(
  'a tightened mode, a new owner and a removed set-id bit stay, unless the old permissions are asked for',
  async (test) => {
    const pool = await home(test, 0o777, 0o4755);
    const { namespace, folder, file } = pool;
    await namespace.snapshots.create('s');
    await namespace.setattr(folder, { mode: 0o1750, uid: 6 }, root);
    await namespace.setattr(file, { mode: 0o770 }, root);
    const { omissions, reasons } = await restore(pool, '/');
    test.equal(await accessAt(pool, 'home', 'home/file'), '6:1750 5:750');
    test.same(omissions, ['permissions /home', 'permissions /home/file']);
    test.match(
      reasons,
      /the owner is 6:5 instead of 5:5 and the mode is 1750 instead of 777.*\nthe mode is 750 instead of 4755/,
    );
    test.same((await restore(pool, '/', { oldPermissions: true })).omissions, []);
    test.equal(await accessAt(pool, 'home', 'home/file'), '5:777 5:4755');
  },
);

void t.test('a file that was closed and then deleted comes back closed', async (test) => {
  const pool = await home(test, 0o755, 0o644);
  const { namespace, folder, file } = pool;
  await namespace.snapshots.create('s');
  await namespace.setattr(file, { mode: 0o600 }, root);
  await namespace.snapshots.create('later');
  await namespace.unlink(folder, 'file', root);
  test.same((await restore(pool, '/home/file')).omissions, ['permissions /home/file']);
  test.equal(await accessAt(pool, 'home/file'), '5:600');
});

void t.test('permissions that were widened since go back', async (test) => {
  const pool = await home(test, 0o700, 0o600);
  const { namespace, folder } = pool;
  await namespace.snapshots.create('s');
  await namespace.setattr(folder, { mode: 0o777 }, root);
  await namespace.unlink(folder, 'file');
  await namespace.setattr(
    await writeFile(namespace, folder, 'file', Buffer.from('bait')),
    { mode: 0o666, uid: 9 },
    root,
  );
  test.same((await restore(pool, '/')).omissions, []);
  test.equal(await accessAt(pool, 'home', 'home/file'), '5:700 5:600');
});

void t.test('a reduced ACL, a removed default ACL and removed capabilities stay so', async (test) => {
  const pool = await home(test, 0o770, 0o770);
  const { namespace, folder, file } = pool;
  await namespace.setxattr(folder, DEFAULT_ACL, withUser(7), 0, root);
  await namespace.setxattr(file, ACCESS_ACL, withUser(7), 0, root);
  await namespace.setxattr(file, 'security.capability', Buffer.from('all'), 0, root);
  await namespace.snapshots.create('s');
  await namespace.removexattr(folder, DEFAULT_ACL, root);
  await namespace.setxattr(file, ACCESS_ACL, withUser(4), 0, root);
  await namespace.removexattr(file, 'security.capability', root);
  test.match(
    (await restore(pool, '/')).reasons,
    /default ACL is not restored.*\nthe ACL is reduced and the capabilities are left out/,
  );
  const restored = await inoAt(pool, 'home/file');
  test.not(restored, file);
  test.same([await namespace.listxattr(folder), await namespace.listxattr(restored)], [[], [ACCESS_ACL]]);
  test.same(await namespace.getxattr(restored, ACCESS_ACL), withUser(4));
});

void t.test('a file from a private directory stays private wherever it goes', async (test) => {
  const pool = await home(test, 0o700, 0o644);
  const { namespace, folder } = pool;
  await namespace.snapshots.create('s');
  test.same((await restore(pool, 'home/file', { to: 'home/beside' })).omissions, []);
  test.same((await restore(pool, 'home/file', { to: 'new/deep/file' })).omissions, []);
  test.same((await restore(pool, 'home/file', { to: 'open' })).omissions, ['permissions /open']);
  test.equal(await accessAt(pool, 'home/beside', 'new', 'new/deep/file', 'open'), '5:644 5:700 5:644 5:600');

  for (const name of ['file', 'beside']) await namespace.unlink(folder, name);
  await namespace.rmdir(ROOT, 'home');
  const { ino: other } = await namespace.mkdir(ROOT, 'home', 0o755, root);
  await namespace.setattr(other, { uid: 9 }, root);
  await restore(pool, 'home/file');
  test.equal(await accessAt(pool, 'home', 'home/file'), '9:755 5:600', 'another directory has taken the place');
  await namespace.rename(other, 'file', other, 'mine', { noReplace: false, exchange: false });
  test.match(await restore(pool, '/'), { files: 0, failed: 1, reasons: /private to user 5, and one of user 9/ });
});

void t.test('an S3 ACL comes back only if the object still has it', async (test) => {
  const rig = await BucketRig.open(test);
  const { store, bucket, pool } = rig;
  const keys = ['deleted', 'same', 'tightened'];
  const metadata = new Map([[ACL_ENTRY, 'public']]);
  for (const key of keys) await rig.put(key, 'old', { metadata });
  await pool.namespace.snapshots.create('s');
  await store.delete(bucket, 'deleted');
  await rig.put('same', 'new', { metadata });
  await store.updateMetadata(bucket, 'tightened', new Map([[ACL_ENTRY, undefined]]));
  const acls = () =>
    Promise.all(keys.map(async (key) => must(await store.head(bucket, key), key).metadata.get(ACL_ENTRY)));
  test.same((await restore(pool, '/')).omissions, ['s3-acl /photos/deleted', 's3-acl /photos/tightened']);
  test.same(await acls(), [undefined, 'public', undefined]);
  await restore(pool, '/', { oldPermissions: true });
  test.same(await acls(), ['public', 'public', 'public']);
});

function randomAcl(random: Random): PosixAcl {
  const named = (tag: number): number[][] =>
    [1, 2].flatMap((id) => (random.below(3) === 0 ? [[tag, random.below(8), id]] : []));
  const users = named(USER);
  const groups = named(GROUP);
  const mask = users.length + groups.length > 0 ? [[MASK, random.below(8)]] : [];
  return aclOf([OWNER, 7], ...users, [OWNING_GROUP, random.below(8)], ...groups, ...mask, [OTHER, random.below(8)]);
}

/** Follows the algorithm of acl(5), for a user who is not the owner. */
function permissionsOf(acl: PosixAcl, gid: number, user: number, groups: readonly number[]): number {
  const mask = acl.find(({ tag }) => tag === MASK)?.permissions ?? 7;
  const own = acl.filter(({ tag, id }) => tag === USER && id === user);
  const ofGroups = acl.filter(
    ({ tag, id }) => (tag === GROUP && groups.includes(id)) || (tag === OWNING_GROUP && groups.includes(gid)),
  );
  const matching = own.length > 0 ? own : ofGroups;
  return matching.length === 0
    ? must(acl.at(-1), 'others').permissions
    : matching.reduce((all, each) => all | each.permissions, 0) & mask;
}

void t.test('a reduced ACL grants no user more than either of its sources', async (test) => {
  const random = seededRandom(1);
  const widened = [];
  for (let round = 0; round < 2000; round++) {
    const [wanted, limit] = [0, 1].map(() => ({ mode: 0, gid: 1 + random.below(3), acl: randomAcl(random) }));
    if (wanted === undefined || limit === undefined) continue;
    const reduced = aclWithin(wanted, limit);
    for (let who = 0; who < 24; who++) {
      const of = (acl: PosixAcl, gid: number): number =>
        permissionsOf(
          acl,
          gid,
          1 + (who >> 3),
          [1, 2, 3].filter((group) => (who >> (group - 1)) & 1),
        );
      if (of(reduced, wanted.gid) & ~(of(wanted.acl, wanted.gid) & of(limit.acl, limit.gid))) {
        widened.push({ wanted, limit, who });
      }
      if (of(aclWithin(wanted, wanted), wanted.gid) !== of(wanted.acl, wanted.gid)) widened.push({ wanted, who });
    }
  }
  test.same(widened.slice(0, 1), []);
});
