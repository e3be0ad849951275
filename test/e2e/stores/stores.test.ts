/** Tests a pool whose disks are prefixes in another Ostraka pool. test/long/stores/ has the rest of its life. */
import t from 'tap';
import { inspectDisk } from '../../../src/pool/members/inspect.js';
import { credentialsFile, TestStore } from '../../data/disk/s3/test-store.js';
import { StorePool } from './store-pool.js';

t.test('a pool of stores keeps its data without one of them, and says what its index survives', async (t) => {
  const rig = await StorePool.prepare(t, await TestStore.create(t), 'wide');
  const { pool } = rig;
  const printed = await rig.run(
    'init',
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
