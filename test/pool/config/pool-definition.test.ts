/**
 * Tests creating and changing pool definitions during failures and concurrent changes. The failures are injected into
 * Node's own calls, because no file system fails on demand.
 */
import t, { type Test } from 'tap';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { createPool, type CreatedPool } from '../../../src/pool/offline/create-pool.js';
import { importPool } from '../../../src/admin/offline/import-pool.js';
import { inspectDisk } from '../../../src/pool/members/inspect.js';
import { definedPools, readDefinition, writeDefinition } from '../../../src/pool/config/pool-definition.js';
import { openNativeDirectory } from '../../../src/data/disk/device/native-disk.js';
import { sleep } from '../../support/pool.js';
import { PoolRig } from '../pool-rig.js';

function failure(code: string): Error {
  return Object.assign(new Error(`${code}: injected`), { code });
}

/** Puts calls in the place of Node's until the test ends. */
function replace(t: Test, calls: Partial<typeof fs>): void {
  const before = { ...fs };
  const put = (these: Partial<typeof fs>): void => {
    Object.assign(fs, these);
    syncBuiltinESMExports();
  };
  put(calls);
  t.teardown(() => {
    put(before);
  });
}

/** The folder of the definitions cannot be synced. */
function failSync(t: Test, more: Partial<typeof fs> = {}, code = 'EIO'): void {
  const { open } = fs;
  replace(t, {
    open: async (path, ...rest) => {
      const handle = await open(path, ...rest);
      if (String(path).endsWith('/config')) handle.sync = () => Promise.reject(failure(code));
      return handle;
    },
    ...more,
  });
}

/** A second pool, on a new folder. */
async function makeAnother({ root, folders }: PoolRig, folder: string): Promise<CreatedPool> {
  const disk = join(root, folder);
  await fs.mkdir(disk);
  return createPool({ folders, name: 'another', disks: [disk], code: undefined, witnesses: [], zones: [] });
}

t.test('a pool whose definition cannot be made durable is not made', async (t) => {
  const rig = await PoolRig.create(t, 1);
  failSync(t);
  await t.rejects(makeAnother(rig, 'new'), { code: 'EIO' });
  t.same(await definedPools(rig.folders), ['p']);
  t.same(await fs.readdir(join(rig.root, 'new')), [], 'its disk is as it was');
});

t.test('a file system that cannot sync folders will do', async (t) => {
  const rig = await PoolRig.create(t, 1);
  failSync(t, {}, 'EINVAL');
  await makeAnother(rig, 'new');
  t.same(await definedPools(rig.folders), ['another', 'p']);
});

t.test('where the definition cannot be removed again, its disks stay as well', async (t) => {
  const rig = await PoolRig.create(t, 1);
  const { rm } = fs;
  failSync(t, {
    rm: (path, options) =>
      String(path).endsWith('/another.json') ? Promise.reject(failure('EROFS')) : rm(path, options),
  });
  await t.rejects(makeAnother(rig, 'new'), {
    code: 'EIO',
    message: /the pool was created, but/,
    hint: /ostraka import/,
  });
  t.same(await definedPools(rig.folders), ['another', 'p']);
  t.match(await inspectDisk(join(rig.root, 'new')), { superblock: { membership: { poolName: 'another' } } });
});

t.test('a file system without hard links: of two new pools with one name one is refused', async (t) => {
  const rig = await PoolRig.create(t, 1);
  replace(t, { link: () => Promise.reject(failure('EPERM')) });
  const made = await Promise.allSettled(['one', 'two'].map((folder) => makeAnother(rig, folder)));
  const refused = made.findIndex(({ status }) => status === 'rejected');
  t.match(made[refused], { reason: { code: 'EEXIST', message: /"another" already exists/ } });
  t.match(made[1 - refused], { status: 'fulfilled' });
  t.same(await definedPools(rig.folders), ['another', 'p']);
  t.same(await fs.readdir(join(rig.root, refused === 0 ? 'one' : 'two')), [], 'the other one left nothing');
  const disk = join(rig.root, refused === 0 ? 'two' : 'one');
  t.equal((await readDefinition(rig.folders, 'another')).members[0]?.directory, disk);
  await importPool({ folders: rig.folders, directories: [disk], name: 'imported' });
  t.equal((await readDefinition(rig.folders, 'imported')).members[0]?.directory, disk);
});

t.test('import of a pool that is known keeps what another process changes meanwhile', async (t) => {
  const rig = await PoolRig.create(t, 1);
  const other = await openNativeDirectory(rig.folders.config);
  await other.lock();
  const before = await readDefinition(rig.folders, 'p');
  const moved = join(rig.root, 'moved');
  await fs.rename(join(rig.root, 'disk0'), moved);
  const imported = importPool({ folders: rig.folders, directories: [moved], name: undefined });
  await Promise.race([imported, sleep(1000)]);
  await writeDefinition(rig.folders, { ...before, settings: { snapshotKeep: 3 } });
  await other.close();
  t.match((await imported).definition, { settings: { snapshotKeep: 3 }, members: [{ directory: moved }] });
  t.match(await readDefinition(rig.folders, 'p'), { settings: { snapshotKeep: 3 }, members: [{ directory: moved }] });
});
