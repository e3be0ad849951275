/** `destroy` removes all of one pool's files and nothing else, and can be resumed at any point. */
import { randomBytes } from 'node:crypto';
import { cp, mkdir, readdir, readFile, rename, rm, symlink, writeFile as put } from 'node:fs/promises';
import { join, relative } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import { reportClosedPool } from '../../../src/admin/monitoring/status/closed-pool-report.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { sharedPath } from '../../../src/pool/config/shared-files.js';
import { createPool } from '../../../src/pool/offline/create-pool.js';
import { destroyLeftovers, destroyPool, type DestroyOptions } from '../../../src/admin/offline/destroy-pool.js';
import { importPool } from '../../../src/admin/offline/import-pool.js';
import { NativeDirectory } from '../../../src/data/disk/device/native-disk.js';
import { readFstabLines } from '../../../src/pool/config/fstab.js';
import { exists, until } from '../../support/pool.js';
import { PoolRig, writeFile } from '../../pool/pool-rig.js';
import { longOnly } from '../../support/tier.js';
import { ask } from '../ask.js';

function options({ folders }: PoolRig, name = 'p'): DestroyOptions {
  return { folders, name, confirm: () => Promise.resolve(), progress: () => undefined };
}

/** Everything but directories, without following links. */
async function filesBelow(root: string, folder = root): Promise<string[]> {
  const found: string[] = [];
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    found.push(...(entry.isDirectory() ? await filesBelow(root, path) : [relative(root, path)]));
  }
  return found.sort();
}

async function usedPool(t: Parameters<typeof PoolRig.create>[0], disks: number): Promise<PoolRig> {
  const rig = await PoolRig.create(t, disks);
  const pool = await rig.open();
  await writeFile(pool, 'file', randomBytes(1 << 20));
  await pool.jobs.start('snapshot');
  await until('the index is backed up', async () => pool.jobs.lastResult('snapshot') !== undefined);
  await rig.close(pool);
  return rig;
}

function create(rig: PoolRig, name: string, disks: readonly string[]): Promise<unknown> {
  return createPool({ folders: rig.folders, name, disks, code: undefined, witnesses: [], zones: [] });
}

t.test('nothing is left, and the directories can be used again', async (t) => {
  const rig = await usedPool(t, 2);
  const journal = await sharedPath(rig.folders, await readDefinition(rig.folders, 'p'), 'journal');
  const pool = await rig.open();
  await t.rejects(destroyPool(options(rig)), { code: 'EBUSY' }, 'an open pool is refused');
  await rig.close(pool);
  await put(journal, 'left by a killed daemon');
  const before = await filesBelow(rig.root);
  const confirm = async (): Promise<void> => {
    await t.rejects(rig.open(), { code: 'EBUSY' }, 'the disks are locked while it asks');
    throw new OperatingError('ECANCELED', 'no');
  };
  await t.rejects(destroyPool({ ...options(rig), confirm }), { code: 'ECANCELED' });
  t.same(await filesBelow(rig.root), before);

  const shown: number[] = [];
  const result = await destroyPool({ ...options(rig), progress: (done, total) => shown.push(done / total) });
  t.match(result, { disks: [{ role: 'data' }, { role: 'data' }, { role: 'witness' }] });
  t.same([result.kept, result.skipped, shown.at(-1)], [[], [], 1]);
  t.same(await filesBelow(rig.root), []);
  t.equal(await exists(journal), false);
  await t.resolves(create(rig, 'p', rig.disks(2)));
});

t.test("users' files, other pools and the targets of links stay", async (t) => {
  const rig = await usedPool(t, 4);
  const at = (path: string): string => join(rig.root, path);
  const mine = [
    'disk0/notes',
    'disk0/quorum/replica/notes',
    'disk0/segments/1-0.seg.bak',
    'disk0/segments/9-9.seg/1-0.seg',
    'outside/1-0.seg',
  ];
  for (const folder of ['outside', 'disk0/segments/9-9.seg']) await mkdir(at(folder));
  for (const path of mine) await put(at(path), path);
  await symlink(at('outside/1-0.seg'), at('disk0/segments/8-8.seg'));
  await rm(at('disk1/segments'), { recursive: true });
  await symlink(at('outside'), at('disk1/segments'));
  await rename(at('disk3'), at('away'));
  await mkdir(at('disk3'));
  await create(rig, 'other', [at('disk3')]);
  const other = await filesBelow(at('disk3'));
  await t.rejects(destroyLeftovers(options(rig), [at('away')]), { code: 'EBUSY', message: /still a member/ });

  const { kept, skipped } = await destroyPool(options(rig));
  t.match(skipped, { length: 1, 0: { number: 4, missing: true, reason: /another pool, "other"/ } });
  t.same(
    kept.map((path) => relative(rig.root, path)),
    [...mine.slice(0, 3), 'disk0/segments/8-8.seg', 'disk0/segments/9-9.seg', 'disk1/segments'],
  );
  for (const path of mine) t.equal(await readFile(at(path), 'utf8'), path);
  t.same(await filesBelow(at('disk1')), ['segments']);
  t.same(await readdir(at('disk2')), []);
  t.same(await filesBelow(at('disk3')), other);

  await t.rejects(destroyLeftovers(options(rig), [at('away'), at('disk3')]), { code: 'EEXIST' });
  await t.rejects(destroyLeftovers(options(rig), [at('outside')]), { code: 'ENOENT' });
  t.same(await readdir(at('outside')), ['1-0.seg'], 'not even a lock file was written');
  await destroyLeftovers(options(rig), [at('away')]);
  t.same(await readdir(at('away')), []);
});

t.test("destroying a copy leaves the original's disk, which the copy's definition names", async (t) => {
  const rig = await PoolRig.create(t, 3);
  const copies = rig.disks(2).map((disk) => `${disk}.copy`);
  for (const disk of rig.disks(2)) await cp(disk, `${disk}.copy`, { recursive: true });
  await importPool({ folders: rig.folders, directories: copies, name: 'copy' });
  t.match(await destroyPool(options(rig, 'copy')), { disks: { length: 2 }, skipped: [{ number: 3, missing: false }] });
  t.ok((await rig.open()).diskSet.members().every(({ disk }) => disk !== undefined));
});

t.test('an interrupted run never leaves a pool that opens, and the next one continues', async (t) => {
  const rig = await usedPool(t, 3);
  const definition = await readDefinition(rig.folders, 'p');
  // Each run may make one more change to a disk, so that some run stops after every single change.
  let allowed = 0;
  for (const method of ['rename', 'unlink', 'removeDirectory'] as const) {
    const real = must(Object.getOwnPropertyDescriptor(NativeDirectory.prototype, method), 'a method');
    const call = real.value as (...paths: string[]) => Promise<void>;
    NativeDirectory.prototype[method] = function (this: NativeDirectory, ...paths: string[]) {
      const stops = rig.disks(3).includes(this.directory) && paths[0] !== 'ostraka.lock' && allowed-- <= 0;
      return stops ? Promise.reject(new OperatingError('EIO', 'the power is gone')) : call.apply(this, paths);
    };
    t.teardown(() => Object.defineProperty(NativeDirectory.prototype, method, real));
  }
  const segments = async (): Promise<number> =>
    (await filesBelow(rig.root)).filter((path) => path.endsWith('.seg')).length;
  const all = await segments();
  let runs = 0;
  for (; runs < 200; runs++) {
    const result = await destroyPool(options(rig)).catch(() => undefined);
    if (result !== undefined) break;
    await t.rejects(rig.open(), { message: /partly destroyed/ });
    const superblocks = (await filesBelow(rig.root)).some((path) => path.endsWith('/ostraka.superblock'));
    t.ok(!superblocks || (await segments()) === all, 'no data goes while an older release could open a disk');
    if (runs === 0) {
      t.match(await reportClosedPool(rig.folders, definition, undefined), { problems: [{ code: 'destroyed' }] });
    }
    allowed = 1;
  }
  t.ok(runs > 20, `${runs} runs were interrupted`);
  t.same(await filesBelow(rig.root), []);
});

t.test(
  'a removed witness goes too, and a run that has lost the definition is finished',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 2);
    await mkdir(join(rig.root, 'new'));
    const pool = await rig.open();
    await ask(pool, { verb: 'disk-add', directory: join(rig.root, 'new'), zone: null });
    t.match(await ask(pool, { verb: 'disk-remove', disk: '3', force: false }), {
      gone: true,
      disk: { role: 'witness' },
    });
    await rig.close(pool);
    const progress = (done: number, total: number): void => {
      if (done === total) throw new OperatingError('EIO', 'the power is gone');
    };
    await t.rejects(destroyPool({ ...options(rig), progress }));
    await rm(join(rig.folders.config, 'p.json'));
    t.match(await destroyPool(options(rig)), { resumed: true });
    t.same(await filesBelow(rig.root), []);
  },
);

t.test('fstab lines', async (t) => {
  const lines = [
    'p /a ostraka defaults 0 0',
    '# p /a ostraka',
    'pp /b ostraka',
    'p /c ext4',
    ' p\t/d fuse.ostraka ro\r',
  ];
  const folder = t.testdir({ fstab: lines.join('\n') });
  const found = await readFstabLines('p', join(folder, 'fstab'));
  t.same(
    found.map(({ number }) => number),
    [1, 5],
  );
});
