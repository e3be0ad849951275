/** Simulates a list of seeds. Their histories must keep all invariants, and together cover the main kinds of event. */
import type { Test } from 'tap';
import { run } from './driver.js';
import { describeStep, historyOf } from './history.js';

export async function testSeeds(t: Pick<Test, 'test'>, seeds: readonly number[]): Promise<void> {
  await t.test(`${seeds.length} seeds hold all invariants`, async (test) => {
    let crashes = 0;
    let faults = 0;
    const seen = new Set<string>();
    for (const seed of seeds) {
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
    test.ok([...seen].some((what) => what.startsWith('workers: killed')));
    test.ok(seen.has('extents read after a return to an index backup'));
    const dedup = ['dedup: bytes freed by the operator', 'dedup: crashes during a run'];
    for (const what of [
      ...blobs,
      ...dedup,
      'pools: encoded with classes and snapshots',
      'crashes during a conversion',
    ]) {
      test.ok(seen.has(what), what);
    }
  });
}
