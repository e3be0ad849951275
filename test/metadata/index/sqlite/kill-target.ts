/**
 * This process applies seeded entries to a working replica, from the replica's current position, until
 * sqlite-working.test.ts kills it. It prints the position before which everything is committed.
 */
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { openWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { silent } from '../engines.js';
import { seededEntry } from '../seeded-entries.js';

const replica = await openWorkingReplica({
  directory: must(process.argv[2], 'folder'),
  bootId: must(process.argv[3], 'boot'),
  clock: systemClock,
  log: silent,
});
if (replica.point === undefined) await replica.rebuildFrom(undefined);
process.stdout.write(`open ${replica.point?.position ?? -1}\n`);
for (let round = 0; ; round++) {
  for (let i = 0; i < 50; i++) replica.apply(seededEntry(must(replica.point, 'it follows')));
  if (round % 4 === 3) {
    await replica.flush();
    process.stdout.write(`committed ${must(replica.point, 'it follows').position}\n`);
  }
  await systemClock.yield();
}
