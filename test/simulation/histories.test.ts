/** Simulates complete pools. Some histories must keep all invariants, and running one seed twice must produce the same calls. */
import t from 'tap';
import { byTier } from '../support/tier.js';
import { run } from './driver.js';
import { describeStep, historyOf } from './history.js';

const SEEDS = byTier(15, 300);

await t.test(`the first ${SEEDS} seeds hold all invariants`, async (test) => {
  let crashes = 0;
  let faults = 0;
  const seen = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const history = historyOf(seed);
    const { error, counts, tally } = await run(history);
    for (const what of tally.keys()) seen.add(what);
    crashes += counts.crashes;
    faults += counts.faults;
    if (error !== undefined) test.fail(`seed ${seed}: ${error.message}`, { steps: history.steps.map(describeStep) });
  }
  test.ok(crashes > 50 && faults > 50, `${crashes} crashes, ${faults} faults`);
  const blobs = ['clear', 'encrypted', 'encrypted and compressed', 'encrypted and compressed in another class'].map(
    (kind) => `blobs: ${kind}`,
  );
  test.ok(seen.has('extents read after a return to an index backup'));
  for (const what of [...blobs, 'pools: encoded with classes and snapshots', 'crashes during a conversion']) test.ok(seen.has(what), what);
});

await t.test('so do some on disks that can free only whole files', async (test) => {
  for (let seed = 31; seed <= byTier(33, 40); seed++) {
    const history = historyOf(seed);
    const { error } = await run({ ...history, shape: { ...history.shape, wholeFiles: true } });
    test.equal(error?.message, undefined, `seed ${seed}`);
  }
});

await t.test('the same seed does the same, whatever ran before it', async (test) => {
  // Seed 7 has an encrypted pool with classes, snapshots and versions.
  for (const seed of byTier([7], [2, 7, 11])) {
    const first = await run(historyOf(seed));
    await run(historyOf(seed + 100));
    const second = await run(historyOf(seed));
    test.equal(second.digest, first.digest, `seed ${seed}`);
    test.same(second.counts, first.counts);
  }
});
