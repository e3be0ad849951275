/** Tests that the other voters' logs keep the entries that a slow voter needs, but only for a limited time. */
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { journalMemory, memoryJournal } from '../../../../src/metadata/quorum/files/journal.js';
import type { QuorumLog } from '../../../../src/metadata/quorum/api/quorum-log.js';
import { LOG_FILE_BYTES_MAX } from '../../../../src/metadata/quorum/files/voter-writer.js';
import { REPLICA_INTERVAL_MS, VOTER_RETRY_MS } from '../../../../src/metadata/quorum/limits.js';
import { LOG_KEPT_BYTES_MAX } from '../../../../src/metadata/quorum/voters/voter-link.js';
import { poolId, quiet, World } from '../world.js';

const states = (log: QuorumLog): string[] => log.voters().map((voter) => voter.state);

/** Appends entries of one MiB each, makes them durable, and applies them to the replicas of the voters that keep up. */
async function write(world: World, log: QuorumLog, mebibytes: number): Promise<void> {
  for (let count = 0; count < mebibytes; count++) {
    for (let room = log.reserve(MiB - 100); room !== undefined; room = log.reserve(MiB - 100)) await room;
    log.append(Buffer.alloc(MiB - 100, 65 + (count % 26)));
  }
  await log.durable(log.head.position);
  world.clock.advance(REPLICA_INTERVAL_MS);
  await quiet();
}

const logsOf = (world: World, voter: number): string[] =>
  world
    .medium(voter)
    .paths()
    .filter((path) => path.includes('/log-'));

void t.test('a voter that is slow for a while follows from the logs of the others', async (t) => {
  const world = await World.fresh(3);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal } });
  world.medium(3).stalledPath = 'quorum/log-0000001-00001';
  await write(world, log, LOG_FILE_BYTES_MAX / MiB + 6);
  t.equal(log.voters()[0]?.replicaPosition, log.durablePosition, 'the others need their first log files no more');
  world.machine.release(world.medium(3));
  await quiet();
  t.same(log.voters()[2], { ...log.voters()[2], state: 'online', syncedPosition: log.head.position });
  t.notOk(
    world.messages.some((message) => message.includes('voter 3')),
    'and was never out',
  );
  await write(world, log, 2);
  t.equal(logsOf(world, 1).length, 2, 'then the logs are cut: one, and a spare one');
  await log.close();
});

void t.test('a voter that is slow to come back finds what it needs, however much is written meanwhile', async (t) => {
  const world = await World.fresh(3);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal }, missing: [3] });
  const mebibytesOfFile = LOG_FILE_BYTES_MAX / MiB;
  await write(world, log, mebibytesOfFile + 6);
  t.equal(log.voters()[0]?.replicaPosition, log.durablePosition, 'the logs of the others begin late');
  // It gets a copy of a replica, and then its disk is slow.
  world.medium(3).stalledPath = 'quorum/log-0000001-00001';
  log.setVoterDisk(3, world.openDisk(3));
  await quiet();
  t.equal(states(log)[2], 'behind');
  await write(world, log, 2 * mebibytesOfFile + 6);
  world.machine.release(world.medium(3));
  await quiet();
  t.same(
    log.voters()[2],
    { ...log.voters()[2], state: 'online', syncedPosition: log.head.position },
    'it caught up, in one go',
  );
  t.equal(world.messages.filter((message) => message.includes('copy of another')).length, 1);
  // Then the logs are cut.
  await write(world, log, 2);
  for (const voter of [1, 2]) t.equal(logsOf(world, voter).length, 2, 'one, and a spare one');
  await log.close();
});

void t.test('a voter that does not get on is not waited for: logs are cut all the same', async (t) => {
  const world = await World.fresh(3);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal }, missing: [3] });
  world.medium(3).stalledPath = 'quorum/log-0000001-00001';
  log.setVoterDisk(3, world.openDisk(3));
  for (let step = 0; step * LOG_FILE_BYTES_MAX < LOG_KEPT_BYTES_MAX + 3 * LOG_FILE_BYTES_MAX; step++) {
    await write(world, log, LOG_FILE_BYTES_MAX / MiB);
  }
  const files = logsOf(world, 1);
  t.ok(files.length <= 2, files.join());
  world.machine.release(world.medium(3));
  await quiet();
  world.clock.advance(VOTER_RETRY_MS);
  await quiet();
  t.equal(states(log)[2], 'online', 'it begins again');
  await log.close();
});
