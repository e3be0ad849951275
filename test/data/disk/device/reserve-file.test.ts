/**
 * Tests the reserve for a full disk. It is allocated while there is ample space, released when there is none, and
 * allocated again later.
 */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { MiB } from '../../../../src/base/limits.js';
import { ReserveFile } from '../../../../src/data/disk/device/reserve-file.js';
import { SimulatedMachine } from '../../../support/simulated/machine.js';

void t.test('taken, released, and taken again', async (t) => {
  const machine = new SimulatedMachine(seededRandom(1));
  const medium = machine.addDisk('/d', { capacityBytes: 256 * MiB });
  const disk = machine.open('/d');
  const told: boolean[] = [];
  const reserve = new ReserveFile(disk, (held) => told.push(held));
  t.equal(reserve.heldBytes, 0);
  await reserve.check();
  t.equal(reserve.heldBytes, 4 * MiB);
  t.equal(medium.usedBytes(), 4 * MiB);
  const other = await disk.open('other', { create: true, write: true });
  await other.preallocate(0, 249 * MiB);
  await reserve.check();
  t.equal(reserve.heldBytes, 4 * MiB, '3 MiB are left: more than half of it');
  // The log runs out of space, and the reserve is released before it gets the error.
  await t.rejects(other.preallocate(249 * MiB, 5 * MiB), { code: 'ENOSPC' });
  await disk.onFull?.();
  t.equal(reserve.heldBytes, 0);
  await other.preallocate(249 * MiB, 5 * MiB);
  await reserve.check();
  t.equal(reserve.heldBytes, 0, 'no room yet');
  await other.punch(0, 100 * MiB);
  await reserve.check();
  t.equal(reserve.heldBytes, 4 * MiB);
  await other.preallocate(0, 97 * MiB);
  await reserve.check();
  t.equal(reserve.heldBytes, 0, 'also without a call that failed');
  t.same(told, [true, false, true, false]);
  // What an earlier life left is no reserve of this one.
  await other.punch(0, 100 * MiB);
  await reserve.check();
  reserve.end();
  t.equal(disk.onFull, undefined);
  const next = new ReserveFile(disk, () => undefined);
  medium.capacityBytes = 160 * MiB;
  await next.check();
  t.equal(next.heldBytes, 0);
  t.notOk(medium.has('ostraka.reserve'));
  // An offline disk must not cause a failure.
  machine.vanish(medium);
  await next.check();
});

void t.test(
  'none where the file system allocates nothing in advance: what is not taken does not count as free',
  async (t) => {
    const machine = new SimulatedMachine(seededRandom(1));
    const medium = machine.addDisk('/d', { capacityBytes: 256 * MiB });
    medium.wholeFiles = true;
    const reserve = new ReserveFile(machine.open('/d'), () => {
      t.fail('nothing was taken');
    });
    await reserve.check();
    await reserve.check();
    t.equal(reserve.heldBytes, 0);
    t.notOk(medium.has('ostraka.reserve'));
  },
);
