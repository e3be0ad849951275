/**
 * Tests the promises of "Missing and slow disks" in docs/reference/file-system.md with devices that fail or hang below
 * their file systems. A fault lasts until the test ends it, so a step that returns has not waited for the disk. The
 * manual's times are not measured.
 */
import t from 'tap';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { until } from '../../support/pool.js';
import { DISK_BYTES, diskPath, DISKS, GuestPool, MOUNTPOINT, POOL, offlineDisks, WAIT_MS } from './guest-pool.js';
import { Writer } from './writer.js';

/** The targets of the device mapper, for a device. */
const TARGETS = {
  working: (device: string) => `linear ${device} 0`,
  failing: () => 'error',
  failingWrites: (device: string) => `flakey ${device} 0 0 1 1 error_writes`,
};
const SECTOR_BYTES = 512;
/** This many files include some that have shards on every disk. */
const FILES = 8;

const skip = await cannotEmulate('6.1');

/** Puts a device of the device mapper on each disk. A guest has no udev. */
class MappedDisks {
  constructor(private readonly guest: Guest) {}

  async #dmsetup(...args: readonly string[]): Promise<void> {
    await this.guest.run('dmsetup', ['--noudevsync', ...args]);
  }

  async #table(disk: number, target: keyof typeof TARGETS): Promise<string> {
    const sectors = (DISK_BYTES[disk] ?? 0) / SECTOR_BYTES;
    return `0 ${sectors} ${TARGETS[target](await this.guest.devicePath(disk))}`;
  }

  async create(): Promise<void> {
    await this.guest.run('modprobe', ['-a', 'dm-mod', 'dm-flakey']);
    for (const disk of DISKS) {
      const table = await this.#table(disk, 'working');
      await this.#dmsetup('create', `disk${disk}`, '--table', table);
    }
    await this.#dmsetup('mknodes');
  }

  /** Holds back all requests. The file system is not told. */
  suspend(disk: number): Promise<void> {
    return this.#dmsetup('suspend', '--nolockfs', '--noflush', `disk${disk}`);
  }

  resume(disk: number): Promise<void> {
    return this.#dmsetup('resume', `disk${disk}`);
  }

  async change(disk: number, target: keyof typeof TARGETS): Promise<void> {
    await this.#dmsetup('load', `disk${disk}`, '--table', await this.#table(disk, target));
    await this.#dmsetup('resume', '--nolockfs', '--noflush', `disk${disk}`);
  }
}

t.test('disks that fail and hang', { skip }, async (t) => {
  const guest = await Guest.start(t, { kernel: '6.1', processors: 1, diskBytes: DISK_BYTES });
  const mapped = new MappedDisks(guest);
  await mapped.create();
  const device = (disk: number): Promise<string> => Promise.resolve(`/dev/mapper/disk${disk}`);
  const pool = await GuestPool.create(t, guest, { device });
  const writer = new Writer(guest);

  const missed = async (disk: number): Promise<number[]> => {
    const status = await pool.statusWhen(`disk ${disk} is missed`, (each) => offlineDisks(each).includes(disk));
    return offlineDisks(status);
  };
  const repair = async (disk: number): Promise<void> => {
    await mapped.change(disk, 'working');
    await pool.mountDisks([disk]);
  };
  const writeProbe = `dd if=/dev/urandom of=${MOUNTPOINT}/probe bs=1M count=2 conv=fsync status=none`;

  await t.test('one disk fails all requests, and another its writes', async (t) => {
    await writer.start();
    await writer.advance(FILES);
    await mapped.change(0, 'failing');
    await writer.advance(FILES);
    t.same(await missed(0), [0], 'status reports the first');
    await mapped.change(1, 'failingWrites');
    await writer.advance(FILES);
    const isReadOnly = ({ code }: { code: string }): boolean => code === 'disk-read-only';
    const { problems } = await pool.statusWhen('a disk is read-only', (status) => status.problems.some(isReadOnly));
    t.match(problems.find(isReadOnly)?.message, diskPath(1), 'and the second, which ext4 has made read-only');
    await pool.unmountDisk(0);
    // The pool keeps a disk that it can still read, so this one must be taken offline for its repair.
    await pool.ostraka(['disk', 'offline', POOL, diskPath(1)]);
    await pool.unmountDisk(1);
    await writer.advance(FILES);
    t.equal(await writer.stop(), undefined, 'the writer got no error');
    t.equal(await guest.shell(`ls -A ${diskPath(0)}`), '', 'nothing is written into an empty mount point');
  });

  await t.test('a third disk fails', async (t) => {
    // The new daemon has nothing in its cache.
    await pool.ostraka(['restart', POOL]);
    await mapped.change(2, 'failing');
    await pool.dropCaches();
    const faults = await writer.faults();
    const otherFaults = faults.filter((fault) => !fault.endsWith(': EIO'));
    t.not(faults.length, 0, 'some files cannot be read');
    t.same(otherFaults, [], 'they give EIO, and all others are intact');
    await t.rejects(guest.shell(writeProbe), /Input\/output error|Read-only file system/, 'a write fails');
    t.has(await pool.status(), { health: 'failing' });

    await pool.unmountDisk(2);
    await repair(2);
    await until('a write succeeds', async () => (await guest.shell(writeProbe)) === '', WAIT_MS);
    t.same(await writer.faults(), [], 'when the disk is back, every file is intact');
  });

  await t.test('the other two return', async (t) => {
    await repair(0);
    await repair(1);
    await pool.ostraka(['disk', 'online', POOL, diskPath(1)]);
    t.has(await pool.healed(), { endangered_blobs: 0 }, 'the pool heals by itself');
  });

  await t.test('a disk hangs, and recovers', async (t) => {
    await writer.start();
    await writer.advance(FILES);
    await mapped.suspend(3);
    await writer.advance(FILES);
    t.same(await missed(3), [3], 'the writer goes on, and status reports the disk');
    await mapped.resume(3);
    await writer.advance(FILES);
    t.equal(await writer.stop(), undefined, 'the writer got no error');
    t.has(await pool.healed(), { endangered_blobs: 0 }, 'the pool takes the disk back, and heals');
  });

  await t.test('a disk hangs during the unmount', async (t) => {
    await writer.start();
    await writer.advance(FILES);
    await mapped.suspend(0);
    await writer.advance(FILES);
    t.equal(await writer.stop(), undefined, 'the writer got no error');
    const { stdout, stderr } = await pool.ostraka(['unmount', POOL]);
    t.match(stdout, /is unmounted/);
    t.match(stderr, `disk ${diskPath(0)} did not answer`, 'unmount names the disk');
    t.notMatch(stderr, /not durable/);

    await mapped.resume(0);
    await pool.mount();
    t.has(await pool.healed(), { endangered_blobs: 0 }, 'the next mount heals the pool');
  });

  await pool.remountWithout([4, 5]);
  t.same(await writer.faults(), [], 'the four disks that had faults hold every file');
  await pool.check(t);
});
