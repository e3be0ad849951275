/** Tests on which machine and drive the doctor finds a backup, and what it finds in none. */
import t from 'tap';
import { isOnOtherMachine } from '../../../src/admin/doctor/machines.js';
import { uncoveredPaths } from '../../../src/admin/doctor/uncovered.js';
import { parseMountTable } from '../../../src/frontend/fuse/mount-table.js';
import { diskOnSameDrive } from '../../../src/pool/members/devices.js';
import { pair } from '../../copies/backup/machines.js';
import { ROOT, root } from '../../engine/namespace/fixture.js';

const resolve = async (host: string) => [{ address: host === 'home.test' ? '127.0.1.1' : '203.0.113.9' }];

t.test('no name makes this machine another one', async (t) => {
  for (const [address, isOther] of Object.entries({
    '/mnt/usb': false,
    'ssh://localhost/tank/nas': false,
    's3://copies/p?endpoint=http://[::1]:9000': false,
    's3://copies/p?endpoint=http://home.test:9000': false,
    's3://copies/p?endpoint=https://far.test': true,
    'ssh://far.test/tank/nas': true,
  })) {
    t.equal(await isOnOtherMachine({ target: { address } }, resolve), isOther, address);
  }
  const { nas } = await pair(t);
  await nas.copy();
  t.equal(await isOnOtherMachine(await nas.definitions.get('b'), resolve), false, 'the other end of ssh tells');
});

t.test('partitions and the members of a btrfs lead to their drive', async (t) => {
  const link = (target: string) => t.fixture('symlink', target);
  const sysfs = t.testdir({
    sda: { sda1: { partition: '' }, sda2: { partition: '' }, sda3: { partition: '' } },
    sdb: {},
    sdc: {},
    dev: { block: { '8:1': link('../../sda/sda1'), '8:2': link('../../sda/sda2'), '8:16': link('../../sdb') } },
    fs: { btrfs: { id: { devices: { sdc: link('../../../../sdc'), sda3: link('../../../../sda/sda3') } } } },
  });
  const mounts = parseMountTable(
    [
      '1 0 8:16 / / rw - ext4 /dev/sdb rw',
      '2 1 8:1 / /disk rw - ext4 /dev/sda1 rw',
      '3 1 8:2 / /spare rw - ext4 /dev/sda2 rw',
      '4 1 0:40 / /both rw - btrfs /dev/sdc rw',
    ].join('\n'),
  );
  const driveOf = async (path: string) => (await diskOnSameDrive(mounts, path, ['/disk/pool'], sysfs))?.drive;
  t.same(await Promise.all(['/spare/nas', '/both/nas', '/nas'].map(driveOf)), ['sda', 'sda', undefined]);
});

t.test('what no backup covers', async (t) => {
  const { nas } = await pair(t);
  const { namespace } = nas.pool;
  const home = await namespace.mkdir(ROOT, 'home', 0o755, root);
  for (const name of ['ann', 'bob']) await namespace.mkdir(home.ino, name, 0o755, root);
  const ofAnn = { path: ['home', 'ann'] };
  t.same(await uncoveredPaths(nas.backupContext, [ofAnn]), ['/first', '/home/bob']);
  t.same(await uncoveredPaths(nas.backupContext, [ofAnn, { path: ['home'] }]), ['/first']);
  t.same(await uncoveredPaths(nas.backupContext, [ofAnn, { path: [] }]), []);
});
