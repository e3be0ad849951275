/**
 * Tests that a voter returns soon after its disk accepts writes again, and that its log is not read continually until
 * then.
 */
import t from 'tap';
import type { QuorumLog } from '../../../../src/metadata/quorum/api/quorum-log.js';
import { VOTER_RETRY_MS } from '../../../../src/metadata/quorum/limits.js';
import { VOTER_RETRY_MS_MAX } from '../../../../src/metadata/quorum/voters/voter-retry.js';
import { put, quiet, World } from '../world.js';

const stateOf = (log: QuorumLog): string | undefined => log.voters()[1]?.state;

/** Of three voters the second one has no room for an entry. @param earlyMs by so much the next timer is early */
async function withFullVoter(earlyMs = 0): Promise<{ world: World; log: QuorumLog }> {
  const world = await World.fresh(3);
  const { clock } = world;
  const { log } = await world.open();
  world.medium(2).failNext('write', 'ENOSPC', 1, 'log-');
  clock.monotonicMs = () => clock.ms + earlyMs;
  await log.durable(put(log, 'a'));
  await quiet();
  clock.monotonicMs = () => clock.ms;
  return { world, log };
}

/** Time passes, a retry at a time. Returns how often the voter's first log file was read from its beginning. */
async function pass(world: World, ms: number): Promise<number> {
  let reads = 0;
  world.held = true;
  for (let passedMs = 0; passedMs < ms; passedMs += VOTER_RETRY_MS) {
    world.clock.advance(VOTER_RETRY_MS);
    await world.drive(undefined, ([next]) => {
      if (next?.voter === 2 && next.operation.kind === 'open' && next.operation.path === 'quorum/log-0000001-00001') {
        reads++;
      }
      return false;
    });
  }
  world.held = false;
  return reads;
}

for (const code of ['ENOSPC', 'EROFS'] as const) {
  void t.test(`a disk that says ${code} for an hour`, async (test) => {
    const { world, log } = await withFullVoter();
    test.equal(stateOf(log), 'behind');
    world.medium(2).failNext('open', code, Infinity, 'trial');
    test.equal(await pass(world, 3_600_000), 0, 'its log is not read');
    await log.durable(put(log, 'b'));
    world.medium(2).clearFaults();
    test.equal(await pass(world, VOTER_RETRY_MS), 1);
    test.equal(stateOf(log), 'online', 'it is back at once');
    test.same(
      world
        .medium(2)
        .paths()
        .filter((path) => path.includes('trial')),
      [],
    );
    await log.close();
  });
}

void t.test('a timer that is a little early costs no other round', async (test) => {
  const { world, log } = await withFullVoter(0.5);
  test.equal(await pass(world, VOTER_RETRY_MS), 1);
  test.equal(stateOf(log), 'online');
  await log.close();
});

void t.test('a disk that has some room, and too little each time', async (test) => {
  const { world, log } = await withFullVoter();
  world.medium(2).failNext('write', 'ENOSPC', Infinity, 'log-');
  const reads = await pass(world, 3_600_000);
  test.ok(reads >= 50 && reads <= 70, `its log is read ${reads} times`);
  world.medium(2).clearFaults();
  await pass(world, VOTER_RETRY_MS_MAX);
  test.equal(stateOf(log), 'online');
  await log.close();
});

void t.test(
  'a disk that has some room, and too little each time, while the log has no majority without it',
  async (test) => {
    const { world, log } = await withFullVoter();
    log.setVoterDisk(3, undefined);
    world.medium(2).failNext('write', 'ENOSPC', Infinity, 'log-');
    await pass(world, 600_000);
    test.equal(log.writable, false);
    world.medium(2).clearFaults();
    await pass(world, VOTER_RETRY_MS);
    test.equal(log.writable, true, 'nobody waits longer than need be');
    await log.close();
  },
);
