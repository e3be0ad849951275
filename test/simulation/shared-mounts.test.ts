/** Tests that the mounts of a cluster share files through crashes and cuts, and that the checks can fail. */
import t from 'tap';
import { MountLease } from '../../src/cluster/files/leader/leases.js';
import { Session } from '../../src/cluster/files/leader/session.js';
import { SharedMounts } from './shared-mounts.js';

const SEEDS = [1, 2, 3];
/** Not every history loses an answer at the right moment. */
const FAULTY_SEEDS_MAX = 20;

async function runSeeds(): Promise<void> {
  for (let seed = 1; seed <= FAULTY_SEEDS_MAX; seed++) await new SharedMounts(seed).run();
}

for (const seed of SEEDS) {
  void t.test(`seed ${seed}`, async (t) => {
    const history = new SharedMounts(seed);
    await history.run();
    t.ok(history.records.length > 25 && history.counts.length > 25 && history.names > 25, 'all kinds of work ran');
    t.ok(history.world.counts.crashes > 1, 'the leader crashed meanwhile');
  });
}

void t.test('without recalls, a mount sees an old state', async (t) => {
  t.capture(MountLease.prototype, 'recall');
  await t.rejects(runSeeds(), /^I11 coherence:/);
});

void t.test('without receipts, a change happens twice', async (t) => {
  t.capture(Session.prototype, 'keepReceipt');
  await t.rejects(runSeeds(), /^exactly once:/);
});
