/** Tests a pool whose disks are prefixes in another Ostraka pool. test/long/stores/ has the rest of its life. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { DoctorCheck, DoctorReport } from '../../../src/admin/doctor/report.js';
import { inspectDisk } from '../../../src/pool/members/inspect.js';
import { credentialsFile, TestStore } from '../../data/disk/s3/test-store.js';
import { StorePool } from './store-pool.js';

t.test('a pool of stores keeps its data without one of them, and says what its index survives', async (t) => {
  const rig = await StorePool.prepare(t, await TestStore.create(t), 'wide');
  const { pool } = rig;
  const printed = await rig.run(
    'init',
    '--fewer-index-copies',
    ...[0, 1, 2].flatMap((index) => ['--disk', rig.address(index), '--zone', `z${index}`]),
  );
  t.match(printed, /Any 1 of the 3 zones may be lost/);
  t.match(printed, /the index has only 1 copy/);
  await pool.mount();
  await rig.write('file', 1_000_000);
  const { disks, messages, index } = await rig.status();
  t.match(
    disks,
    [0, 1, 2].map((each) => ({ path: rig.address(each), voter: false, state: /online|suspect/ })),
  );
  t.match([messages.join(), index], [/only 1 copy/, { survives: 0 }]);
  t.match(
    (await inspectDisk(disks[3]?.path ?? '')).superblock.features?.join(),
    /stores/,
    'older releases refuse the pool',
  );
  await pool.unmount();

  for (const proxy of rig.proxies.slice(0, 1)) proxy.always = ({ response }) => void response.destroy();
  await pool.mount();
  t.same(await rig.damagedFiles(), []);
  const units = await rig.run('systemd install', '--serve', '--print');
  t.ok(
    units.includes(`Environment=AWS_SHARED_CREDENTIALS_FILE=${credentialsFile}`) &&
      units.includes('After=network-online.target'),
  );
  t.notMatch(units, /s3:|s3\\x3a|NodeVersionSupport/);
});

t.test('init refuses a pool whose index would be lost before its data', async (t) => {
  const store = await TestStore.create(t);
  const rig = await StorePool.prepare(t, store, 'thin', 2);
  const [first = '', second = ''] = rig.pool.disks;
  const stores = [0, 1, 2].map((index) => rig.address(index));
  const init = (...more: string[]): Promise<string> => rig.run('init', '--disk', ...stores, ...more);
  for (const more of [[], ['--dry-run'], ['--witness', first], [first, '--code', '3+1'], [first, '--code', '2+2']]) {
    await t.rejects(init(...more), /the index would have only 1 copy[^]*--fewer-index-copies/, more.join(' '));
  }
  t.equal((await store.objects('thin/')).size, 0, 'the stores are untouched');
  t.match(await init('--witness', first, second), /is ready: 3 disks, code 2\+1, 3 voters/);
});

t.test("the doctor's remedy lets a pool of stores survive its system disk", async (t) => {
  const rig = await StorePool.prepare(t, await TestStore.create(t), 'mended', 3);
  const { pool } = rig;
  const [first = '', second = '', third = ''] = pool.disks;
  const stores = [0, 1, 2].map((index) => rig.address(index));
  const redundancy = async (): Promise<DoctorCheck | undefined> => {
    const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
    return (JSON.parse(stdout) as DoctorReport).points.find(({ id }) => id === 'redundancy');
  };
  await rig.run('init', '--fewer-index-copies', '--disk', ...stores);
  const command = 'ostraka disk add mended DIR --witness';
  const advice = { state: 'open', message: /only 1 copy.*Add 2 witnesses/, command };
  t.match(await redundancy(), advice, 'while the pool is closed');
  t.match(await rig.run('disk add', first, '--witness'), /is now witness 5 .* and is a voter/);

  await pool.mount();
  await t.rejects(rig.run('disk add', rig.address(3), '--witness'), /a store cannot be a witness/);
  await rig.run('disk add', second, '--witness');
  await t.rejects(rig.run('disk add', third, '--witness'), /has the 3 voters that its code needs/);
  t.notMatch((await redundancy())?.message, /the index has only/);
  await rig.write('synced', 1_000_000);
  await pool.unmount();

  for (const folder of ['config', 'state']) await rm(join(pool.root, folder), { recursive: true });
  await pool.ostraka(['import', '--disk', ...stores, first, second]);
  await pool.mount();
  t.same(await rig.damagedFiles(), []);
  await rig.write('later', 1000);
});
