/** Tests that a flush's data sync never waits for a caller that is itself waiting for space in the log. */
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { journalMemory, memoryJournal } from '../../../../src/metadata/quorum/files/journal.js';
import { poolId, put, quiet, World } from '../world.js';

void t.test('an append that waited before data is synced goes on while it is', async (t) => {
  const world = await World.fresh(3);
  let syncs = 0;
  let endFirst = (): void => undefined;
  let appended = (): void => undefined;
  const first = new Promise<void>((resolve) => (endFirst = resolve));
  // A disk fails. Its shards can move only after the index records it as offline (I2), which another caller is about to
  // commit.
  const declared = new Promise<void>((resolve) => (appended = resolve));
  const syncData = async (): Promise<boolean> => {
    syncs++;
    await (syncs === 1 ? first : declared);
    return true;
  };
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { syncData, journal } });
  put(log, 'a');
  const durable = log.durable(log.head.position);
  // Commits continue during a long data sync.
  const payload = Buffer.alloc(MiB - 100, 65);
  for (let count = 0; count < 64; count++) {
    for (let room = log.reserve(payload.length); room !== undefined; room = log.reserve(payload.length)) await room;
    log.append(payload);
  }
  t.equal(syncs, 1);
  world.held = true;
  endFirst();
  await quiet();
  // The barrier is on its way to the voters.
  let done = false;
  const declare = async (): Promise<void> => {
    for (let room = log.reserve(50); room !== undefined; room = log.reserve(50)) await room;
    log.append(Buffer.alloc(50, 66));
    done = true;
    appended();
  };
  const declaring = declare();
  t.notOk(done, 'it waits');
  world.held = false;
  await world.drive(undefined);
  await durable;
  for (let second = 0; second < 120; second++) {
    world.clock.advance(1000);
    await quiet();
  }
  t.ok(syncs > 1, 'the next flush syncs data');
  t.ok(done, 'what that waits for is committed');
  if (!done) return;
  await declaring;
  await log.durable(log.head.position);
  await log.close();
});
