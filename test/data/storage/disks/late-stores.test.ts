/**
 * Tests that a store which is slow with a write stays online, and is bypassed only if it is much slower than the
 * others.
 */
import t from 'tap';
import type { Disk } from '../../../../src/data/disk/device/disk.js';
import { LateDisks } from '../../../../src/data/storage/disks/late-disks.js';
import { ManualClock } from '../../disk/manual-clock.js';

/** Returns what happens to three disks whose writes take these times. */
async function write(durationsMs: readonly number[], { remote = true, spare = false }): Promise<string[]> {
  const clock = new ManualClock();
  const events: string[] = [];
  const note = (what: string) => (disk: number) => void events.push(`${what} ${disk}`);
  const disks = new LateDisks({
    clock,
    m: 1,
    isOnline: () => true,
    budgetMs: () => 1000,
    tooLate: note('offline'),
    bypassed: note('bypassed'),
  });
  const asked = durationsMs.map((ms, index) => ({
    disk: index + 1,
    object: { remote } as Disk,
    done: clock.sleep(ms),
  }));
  const ended = disks.all(asked, { spare: () => spare, lateAfterMs: () => 250 });
  await clock.advance(Math.max(...durationsMs));
  await ended;
  return events;
}

t.same(await write([100, 100, 8000], { remote: false }), ['offline 3']);
t.same(await write([100, 100, 8000], {}), []);
t.same(await write([100, 100, 8000], { spare: true }), ['bypassed 3']);
t.same(await write([2000, 4000, 6000], { spare: true }), [], 'the stores share a link');
