/**
 * Tests the reuse of a trimmed log file as the next one. After any power cut or disk failure, no entry may be missing
 * and the file's old entries must not reappear.
 */
import t, { type Test } from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import type { Survival } from '../../../support/simulated/file.js';
import { journalMemory, memoryJournal } from '../../../../src/metadata/quorum/files/journal.js';
import type { QuorumLog } from '../../../../src/metadata/quorum/api/quorum-log.js';
import { writePromise, LOG_FILE_BYTES_MAX } from '../../../../src/metadata/quorum/files/voter-writer.js';
import { REPLICA_INTERVAL_MS, VOTER_RETRY_MS } from '../../../../src/metadata/quorum/limits.js';
import { poolId, put, quiet, settle, World } from '../world.js';

/** What a power cut leaves of what was not synced. */
const survivals: Record<string, Survival> = {
  nothing: () => () => false,
  all: () => () => true,
  names:
    ({ kind }) =>
    () =>
      kind === 'name',
  'all but names':
    ({ kind }) =>
    () =>
      kind !== 'name',
  'each second sector': () => (sector) => sector % 2 === 0,
};

const logs = (world: World): string[] =>
  world
    .medium(1)
    .paths()
    .filter((path) => path.includes('/log-'))
    .map((path) => path.slice(-5));

/** So many entries of a MiB, durable. */
async function append(log: QuorumLog, count: number): Promise<void> {
  for (let written = 0; written < count; written++) {
    for (let room = log.reserve(MiB - 100); room !== undefined; room = log.reserve(MiB - 100)) await room;
    log.append(Buffer.alloc(MiB - 100, 65 + (written % 26)));
  }
  await log.durable(log.head.position);
}

/** The next entry begins the third log file, which was the first one. */
async function full(test: Test, voters: number): Promise<{ readonly world: World; readonly log: QuorumLog }> {
  const world = await World.fresh(voters);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal } });
  const write = async (count: number): Promise<void> => {
    await append(log, count);
    world.clock.advance(REPLICA_INTERVAL_MS);
    await quiet();
  };
  await write(LOG_FILE_BYTES_MAX / MiB + 4);
  test.same(logs(world), ['00001', '00002'], 'the first file is no part of the log any more, and stays');
  while (world.medium(1).file('quorum/log-0000001-00002').size < LOG_FILE_BYTES_MAX) await write(1);
  return { world, log };
}

void t.test('a power cut while a log file is used again', async (t) => {
  const { world, log } = await full(t, 1);
  const { data } = world.working.state;

  world.held = true;
  put(log, 'next');
  const durable = log.durable(log.head.position);
  const steps: string[] = [];
  for (await settle(); world.pending.length > 0; await settle()) {
    for (const [left, survival] of Object.entries(survivals)) {
      const cut = world.copy();
      cut.crash(true, survival);
      const { log: again } = await cut.open();
      const where = `${steps.at(-1) ?? 'nothing'} was done, ${left} survived`;
      t.ok(again.writable, where);
      t.same(cut.working.state.data.slice(0, data.length), data, 'nothing is missing');
      t.same(
        cut.working.state.data.slice(data.length).filter((each) => each !== 'next'),
        [],
        'and nothing is there twice',
      );
      await again.durable(put(again, 'later'));
      await again.close();
    }
    const [call] = world.pending.splice(0, 1);
    steps.push(call?.operation.kind ?? '');
    call?.run();
  }
  await durable;
  t.ok(steps.includes('rename'), steps.join());
  t.same(logs(world), ['00002', '00003']);
  world.held = false;
  await log.close();
});

const failures = [
  ['rename', '-00001'],
  ['open', '-00003'],
  ['size', '-00003'],
  ['write', '-00003'],
  ['syncDirectory', 'quorum'],
  ['sync', '-00003'],
] as const;

for (const [kind, path] of failures) {
  void t.test(`a disk that fails at that: ${kind}`, async (t) => {
    const { world, log } = await full(t, 3);
    world.medium(1).failNext(kind, 'EIO', 1, path);
    await log.durable(put(log, 'next'));
    await quiet();
    t.not(log.voters()[0]?.state, 'online', 'its voter does not count');
    world.clock.advance(VOTER_RETRY_MS);
    await quiet();
    t.equal(log.voters()[0]?.state, 'online', 'until it has begun again');
    t.notOk(logs(world).includes('00001'), 'without the spare file');
    const { data } = world.working.state;
    await log.close();
    world.crash(true, survivals['nothing']);
    const { log: again } = await world.open({ missing: [3] });
    t.same(world.working.state.data, data);
    await again.close();
  });
}

void t.test('the 100,000th log file of a mount is found as the others are', async (t) => {
  const world = await World.fresh(1);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal } });
  // A returning voter continues after its existing files.
  log.setVoterDisk(1, undefined);
  const disk = world.openDisk(1);
  await (await disk.open('quorum/log-0000001-99998', { create: true, write: true })).close();
  log.setVoterDisk(1, disk);
  await quiet();
  await append(log, LOG_FILE_BYTES_MAX / MiB + 4);
  t.ok(world.medium(1).has('quorum/log-0000001-100000'));
  const { data } = world.working.state;
  world.crash(true, survivals['nothing']);
  const { log: again } = await world.open();
  t.ok(again.writable);
  t.same(world.working.state.data, data);
  await again.close();
});

void t.test('log files stay where they are once somebody else has promised', async (t) => {
  const world = await World.fresh(1);
  const journal = memoryJournal(journalMemory(8 * MiB), { poolId, bootId: 'b' });
  const { log } = await world.open({ options: { journal, markIntervalMs: 1e9 } });
  let release = (): void => undefined;
  world.replicas.held = new Promise((resolve) => (release = resolve));
  // The replica begins with what the first file has.
  await append(log, LOG_FILE_BYTES_MAX / MiB + 1);
  await quiet();
  await append(log, LOG_FILE_BYTES_MAX / MiB + 5);
  release();
  world.replicas.held = undefined;
  await quiet();
  t.same(logs(world), ['00001', '00002', '00003'], 'the first one is spare');

  // The replica follows, and the second file is due for removal. A new leader promises before the mark records that,
  // and may rely on the file.
  world.held = true;
  world.clock.advance(REPLICA_INTERVAL_MS);
  let marked = false;
  await world.drive(
    undefined,
    (pending) =>
      (marked = pending.some(({ operation }) => operation.kind === 'write' && operation.path.includes('/mark-'))),
  );
  t.ok(marked);
  world.held = false;
  await writePromise(world.openDisk(1), { poolId, voter: 1 }, log.epoch + 1);
  await world.drive(undefined);
  await quiet();
  t.same(logs(world), ['00001', '00002', '00003']);
  await log.close();
});
