/**
 * Simulates complete pools. Some histories must keep all invariants, and running one seed twice must produce the same
 * calls.
 */
import t from 'tap';
import { bySoak, byTier } from '../support/tier.js';
import { run } from './driver.js';
import { historyOf } from './history.js';
import { killedWorkers, profiles } from './mutations/profiles.js';
import { testSeeds } from './seeds.js';

const seedsUpTo = (last: number): number[] => Array.from({ length: last }, (_, at) => at + 1);
/** These add what the first 32 lack: a long history with workers, seven disks, and rare requests to heal and drain. */
const RARE_SEEDS = [42, 49, 51, 82, 89, 193];
const longSeeds = bySoak([...seedsUpTo(32), ...RARE_SEEDS], seedsUpTo(300));

await testSeeds(t, byTier(seedsUpTo(15), longSeeds));

await t.test('so do some on disks that can free only whole files', async (test) => {
  for (let seed = 31; seed <= byTier(33, 40); seed++) {
    const history = historyOf(seed);
    const { error } = await run({ ...history, shape: { ...history.shape, wholeFiles: true } });
    test.equal(error?.message, undefined, `seed ${seed}`);
  }
});

await t.test('and some in which workers are killed while they have drafts and readers open', async (test) => {
  let killed = 0;
  let digest = '';
  for (let seed = byTier(1, 20); seed >= 1; seed--) {
    const result = await run(killedWorkers(seed));
    test.equal(result.error?.message, undefined, `seed ${seed}`);
    killed += result.tally.get('workers: killed with open handles') ?? 0;
    ({ digest } = result);
  }
  test.ok(killed > 0);
  test.equal((await run(killedWorkers(1))).digest, digest, 'the kills depend only on the seed');
});

await t.test('deduplication shares data, whether the operator or the setting starts it', async (test) => {
  const { error, tally } = await run(profiles.duplicates(1));
  test.equal(error?.message, undefined);
  for (const what of [
    'found by dry runs',
    'freed by the setting',
    'freed by the operator',
    'that extents came to share in calm periods',
  ]) {
    test.ok(tally.has(`dedup: bytes ${what}`), what);
  }
});

await t.test('the same seed does the same, whatever ran before it', async (test) => {
  // Seed 7 has an encrypted pool with classes, snapshots, versions and deduplication.
  for (const seed of byTier([7], [2, 7, 11])) {
    const first = await run(historyOf(seed));
    await run(historyOf(seed + 100));
    const second = await run(historyOf(seed));
    test.equal(second.digest, first.digest, `seed ${seed}`);
    test.same(second.counts, first.counts);
  }
});
