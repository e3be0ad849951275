/** Runs moves and splits under faults with many seeds, and shows that the world notices when a guard is removed. */
import t from 'tap';
import { SplitBuckets } from '../../../src/engine/namespace/transactions/split-buckets.js';
import { bySoak, byTier } from '../../support/tier.js';
import { World } from './world.js';

const first = Number(process.env.OSTRAKA_SEED ?? 1);
const seeds = (count: number): number[] =>
  Array.from({ length: Number(process.env.OSTRAKA_SEEDS ?? count) }, (_, at) => first + at);

for (const ending of ['calm', 'etcd is lost'] as const) {
  t.test(`no key is lost, repeated or stranded: ${ending}`, async (t) => {
    for (const seed of seeds(byTier(2, bySoak(12, 60)))) {
      const world = new World(seed);
      await t.resolves(world.run(ending), `seed ${seed}`);
      t.ok(Object.values(world.counts).every(Boolean), JSON.stringify(world.counts));
    }
  });
}

async function runAll(run: (seed: number) => Promise<void>): Promise<void> {
  for (let seed = 1; seed <= 40; seed++) await run(seed);
}

t.test('the checker fails if a move does not freeze its keys', async (t) => {
  t.capture(SplitBuckets.prototype, 'freeze');
  await t.rejects(
    runAll((seed) => new World(seed).run('calm')),
    /not linearizable/,
  );
});

t.test('the simulation fails if a move waits for no checkpoint', async (t) => {
  await t.rejects(
    runAll((seed) => new World(seed, false).run('etcd is lost')),
    /is lost|skipped/,
  );
});
