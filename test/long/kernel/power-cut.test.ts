/**
 * Tests that whatever `fsync` has acknowledged survives a power cut of the whole machine (I2, I7), on ext4 and on XFS.
 *
 * A cut loses all memory: the daemon, its journal, the page cache and the requests that are on their way to a disk. It
 * also loses each write to a fresh block of a pool's disk that no flush has followed, as a volatile cache would. These
 * are not simulated: the loss of an unflushed write to a block that was written before, torn blocks, a disk that
 * ignores flushes, and a volatile cache of the system disk.
 */
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { DISK_BYTES, DISKS, GuestPool, offlineDisks } from './guest-pool.js';
import { Writer } from './writer.js';

/** This disk is no part of the pool. It shows that a cut loses what the header says. */
const PROBE_DISK = DISKS.length;
/** For each cut, the files that are acknowledged before it, and the disks that are gone after it. */
const CUTS = [
  { files: 14, removed: [] },
  { files: 17, removed: [0, 3] },
];

const skip = await cannotEmulate('6.1');

async function writeProbe(guest: Guest): Promise<void> {
  const dd = `dd of=${await guest.devicePath(PROBE_DISK)} bs=4k oflag=direct`;
  await guest.shell(`printf flushed | ${dd} conv=sync,fsync; printf unflushed | ${dd} conv=sync seek=1`);
}

async function readProbe(guest: Guest): Promise<string> {
  return guest.shell(`head -c 8k ${await guest.devicePath(PROBE_DISK)} | tr -d '\\0'`);
}

for (const [fileSystem, xfsDisks] of Object.entries({ ext4: [], XFS: DISKS })) {
  t.test(`power cuts with disks on ${fileSystem}`, { skip }, async (t) => {
    const guest = await Guest.start(t, { kernel: '6.1', processors: 1, diskBytes: [...DISK_BYTES, MiB] });
    const pool = await GuestPool.create(t, guest, { xfsDisks });
    const writer = new Writer(guest);
    await writeProbe(guest);

    for (const { files, removed } of CUTS) {
      await pool.healed();
      await writer.start();
      await writer.advance(files);
      await guest.cutPower();
      t.match(await writer.stop(), /the guest has stopped/, 'the cut interrupts the writer');

      await pool.boot(removed);
      t.same(await writer.faults(), [], `every acknowledged file is intact on ${DISKS.length - removed.length} disks`);
      t.same(offlineDisks(await pool.status()), removed, 'the pool uses all disks that are there');
    }

    await pool.check(t);
    t.equal(await readProbe(guest), 'flushed', 'a disk has lost the write that was not flushed');
  });
}
