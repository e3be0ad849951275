/**
 * Tests that a power cut of the whole machine just after sync(2), syncfs(2) or umount(2) loses nothing, on kernels that
 * send no SYNCFS (I22). e2e/host/sync tests the machine's own kernel.
 */
import t from 'tap';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { ALL_WRITTEN, countWritten, WRITE_AND_SYNC } from '../../support/write-and-sync.js';
import { DISK_BYTES, GuestPool, MOUNTPOINT, POOL } from './guest-pool.js';

const CALLS = { '6.1': ['sync', 'syncfs', 'umount'], '6.12': ['sync'] };

for (const [kernel, calls] of Object.entries(CALLS)) {
  t.test(`Linux ${kernel}`, { skip: await cannotEmulate(kernel) }, async (t) => {
    const guest = await Guest.start(t, { kernel, processors: 1, diskBytes: DISK_BYTES });
    const pool = await GuestPool.create(t, guest);
    // Nothing becomes durable by itself before the cut.
    await pool.ostraka(['settings', POOL, 'commit-interval=60s']);
    await guest.run('sync', ['-f', '/scratch']);

    for (const call of calls) {
      const { daemon_pid: daemon } = await pool.status();
      await guest.run('/usr/bin/python3', [WRITE_AND_SYNC, MOUNTPOINT, call, String(daemon)]);
      await guest.cutPower();
      t.notMatch(await guest.kernelLog(), /\b(BUG|WARNING): /);
      await pool.boot();
      t.equal(await guest.shell(countWritten(`${MOUNTPOINT}/${call}`)), ALL_WRITTEN, `after ${call}`);
    }
  });
}
