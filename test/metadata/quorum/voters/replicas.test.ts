/**
 * Tests when and how far durable replicas follow the quorum log. replica-feeder.test.ts covers which replica is updated
 * when.
 */
import t from 'tap';
import { journalMemory, memoryJournal } from '../../../../src/metadata/quorum/files/journal.js';
import { LOG_FILE_BYTES_MAX } from '../../../../src/metadata/quorum/files/voter-writer.js';
import { RECORD_HEADER_BYTES } from '../../../../src/metadata/quorum/format/record.js';
import { REPLICA_BATCH_ENTRY_BYTES } from '../../../../src/metadata/quorum/history/history.js';
import { REPLICA_BATCH_BYTES, REPLICA_INTERVAL_MS } from '../../../../src/metadata/quorum/limits.js';
import { REPLICA_BATCHES_BEHIND_MAX } from '../../../../src/metadata/quorum/voters/replica-feeder.js';
import { poolId, put, quiet, World } from '../world.js';

const lose = () => () => false;

void t.test('durable replicas follow late, logs are cut behind those of a majority', async (t) => {
  const world = await World.fresh(1);
  const journal = memoryJournal(journalMemory(2 ** 23), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal } });
  const total = Math.ceil(LOG_FILE_BYTES_MAX / 2 ** 20) + 6;
  for (let count = 0; count < total; count++) {
    for (let room = log.reserve(2 ** 20 - 100); room !== undefined; room = log.reserve(2 ** 20 - 100)) await room;
    log.append(Buffer.alloc(2 ** 20 - 100, 65 + (count % 26)));
  }
  await log.durable(log.head.position);
  const files = (): string[] =>
    world
      .medium(1)
      .paths()
      .filter((path) => path.includes('/log-'));
  world.clock.advance(REPLICA_INTERVAL_MS);
  await quiet();
  t.equal(log.voters()[0]?.replicaPosition, log.durablePosition);
  t.same(
    files(),
    ['quorum/log-0000001-00001', 'quorum/log-0000001-00002'],
    'the first file waits to become the next one',
  );
  await log.close();
  world.crash(true, lose);
  const { log: again } = await world.open();
  t.ok(again.writable);
  t.equal(world.working.state.data.length, total);
  await again.close();
});

void t.test('a batch that finds no room is applied in smaller parts, and the voters stay online', async (t) => {
  const world = await World.fresh(3);
  const { log } = await world.open();
  world.replicas.batchEntriesMax = 3;
  for (let count = 0; count < 20; count++) put(log, `entry ${count}`);
  await log.durable(log.head.position);
  world.clock.advance(REPLICA_INTERVAL_MS);
  for (let round = 0; round < 10; round++) await quiet();
  t.same(
    log.voters().map(({ state, replicaPosition }) => [state, replicaPosition]),
    Array.from({ length: 3 }, () => ['online', log.head.position]),
  );
  await log.close();
});

void t.test('a durable replica goes no further than the log beside it', async (t) => {
  const world = await World.fresh(3);
  const { log } = await world.open();
  const before = log.head.position;
  // What is written to the third voter's log stays on the way.
  world.medium(3).stalledPath = 'quorum/log-0000001-00001';
  await log.durable(put(log, 'a'));
  world.clock.advance(REPLICA_INTERVAL_MS);
  await quiet();
  const replicas = (): (number | undefined)[] =>
    world.voters.map((voter) => world.replicas.of(world.medium(voter).id).point?.position);
  t.equal(log.voters()[2]?.state, 'online');
  const [first, second, third] = replicas();
  t.same([first, second], [log.durablePosition, log.durablePosition]);
  t.ok(third !== undefined && third <= before, `${third}: the third log has ${before}, if it can be read`);
  world.machine.release(world.medium(3));
  await log.durable(put(log, 'b'));
  await quiet();
  world.clock.advance(REPLICA_INTERVAL_MS);
  await quiet();
  t.same(replicas(), world.voters.fill(log.durablePosition), 'then it follows');
  await log.close();
});

void t.test('appends wait while a majority of the replicas lacks several batches', async (t) => {
  const world = await World.fresh(3);
  const journal = memoryJournal(journalMemory(2 ** 23), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal } });
  let release = (): void => undefined;
  world.replicas.held = new Promise((resolve) => (release = resolve));
  const payload = Buffer.alloc(2 ** 20 - 100, 1);
  const each = Math.ceil(REPLICA_BATCH_BYTES / (payload.length + RECORD_HEADER_BYTES + REPLICA_BATCH_ENTRY_BYTES));
  let appended = 0;
  const append = async (): Promise<boolean> => {
    for (let turns = 0; log.reserve(payload.length) !== undefined; turns++) {
      if (turns === 20) return false;
      await quiet();
    }
    log.append(payload);
    appended++;
    return true;
  };
  while (await append()) t.ok(appended < 10 * each, `${appended} entries`);
  t.ok(
    appended >= (REPLICA_BATCHES_BEHIND_MAX + 1) * each - 1 && appended <= (REPLICA_BATCHES_BEHIND_MAX + 1) * each,
    `${appended} entries, ${each} to a batch`,
  );
  t.ok(log.writable);
  await log.durable(log.head.position);
  const waiting = log.reserve(payload.length);
  release();
  world.replicas.held = undefined;
  await waiting;
  t.ok(await append(), 'there is room as soon as they follow');
  await log.close();
  t.equal(world.replicas.of(world.medium(1).id).data.length, appended);
});

void t.test('a start does without the replica of a voter that goes offline while another one copies it', async (t) => {
  const world = await World.fresh(5);
  const { log } = await world.open();
  await log.durable(put(log, 'a'));
  await log.close();
  world.crash(true, lose);
  world.replicas.damage(world.medium(5).id);
  let release = (): void => undefined;
  world.replicas.copying = new Promise((resolve) => (release = resolve));
  world.medium(1).failNext('write', 'ENOSPC', 1000, 'quorum/mark-');
  const opening = world.open();
  await quiet();
  t.match(world.messages.join(), /voter 1 is offline/);
  release();
  const { log: again } = await opening;
  t.ok(again.writable);
  t.same(world.working.state.data.length, 1);
  await again.close();
});

for (const missing of [[], [3, 4, 5]]) {
  void t.test(
    `a replica turns out damaged as the working one is made from it, ${missing.length} voters are away`,
    async (t) => {
      const world = await World.fresh(5);
      const { log } = await world.open();
      await log.durable(put(log, 'a'));
      await log.close();
      world.crash(true, lose);
      world.replicas.unreadable = world.replicas.of(world.medium(1).id);
      const { log: again } = await world.open({ missing });
      t.equal(again.writable, missing.length === 0);
      t.same(world.working.state.data, ['a'], 'it is made from the next one');
      await again.close();
    },
  );
}
