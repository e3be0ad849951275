/**
 * Tests SCSI disks that are unplugged while programs read and write, and that return under other device names. One has
 * ext4 and one XFS, which refuses a second mount for as long as the daemon holds on to the first. On this
 * kernel ext4 is not told that its device has gone: it answers from the caches, and a write makes it read-only.
 */
import t from 'tap';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { DISK_BYTES, diskPath, GuestPool, offlineDisks } from './guest-pool.js';
import { Writer } from './writer.js';

const EXT4_DISK = 1;
const XFS_DISK = 2;
const UNPLUGGED = [EXT4_DISK, XFS_DISK];
/** The last disk has ext4 and no vote, so nothing writes to it while the pool is idle. */
const IDLE_DISK = 5;
const OTHERS = [0, 4];
/** This many files include some that have shards on every disk. */
const FILES = 8;

const skip = await cannotEmulate('6.1');

t.test('two disks are unplugged during I/O, and return under other names', { skip }, async (t) => {
  const guest = await Guest.start(t, { kernel: '6.1', processors: 1, diskBytes: DISK_BYTES });
  const pool = await GuestPool.create(t, guest, { xfsDisks: [XFS_DISK] });
  const oldNames = await Promise.all(UNPLUGGED.map((disk) => guest.devicePath(disk)));
  const { daemon_pid } = await pool.healed();
  const bringBack = async (disks: readonly number[]): Promise<void> => {
    for (const disk of disks) await pool.unmountDisk(disk);
    await pool.mountDisks(disks);
    await pool.statusWhen('the disks are taken back', (status) => offlineDisks(status).length === 0);
  };

  await guest.unplug(IDLE_DISK);
  const idle = await pool.statusWhen('an idle disk is missed', ({ health }) => health !== 'good');
  t.same(offlineDisks(idle), [IDLE_DISK], 'the loss of an idle disk is noticed');
  await guest.plug(IDLE_DISK);
  await bringBack([IDLE_DISK]);

  const writer = new Writer(guest);
  await writer.start();
  await writer.advance(FILES);

  const gone: number[] = [];
  for (const disk of UNPLUGGED) {
    await guest.unplug(disk);
    gone.push(disk);
    await writer.advance(FILES);
    const status = await pool.statusWhen('the disk is missed', (each) => offlineDisks(each).includes(disk));
    const messages = status.problems.map(({ message }) => message);
    t.same(offlineDisks(status), gone, `status misses disk ${gone.join(' and ')}, and no other`);
    t.match(messages.join('\n'), diskPath(disk), 'a problem names the disk');
    t.has(status, { health: 'endangered', disks_may_fail: 2 - gone.length }, 'status counts the loss');
  }

  // The dead mounts still occupy the old names.
  for (const disk of UNPLUGGED) await guest.plug(disk);
  for (const disk of UNPLUGGED) {
    const name = await guest.devicePath(disk);
    t.notOk(oldNames.includes(name), `disk ${disk} returns as ${name}`);
  }
  await bringBack(UNPLUGGED);
  await writer.advance(FILES);
  t.equal(await writer.stop(), undefined, 'the writer got no error');
  t.has(await pool.healed(), { daemon_pid, endangered_blobs: 0 }, 'the same daemon has healed the pool');

  await pool.remountWithout(OTHERS);
  t.same(await writer.faults(), [], 'every file is intact without two other disks');
  await pool.check(t);
});
