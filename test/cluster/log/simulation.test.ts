/** Runs the log on a model of etcd with many seeds, and shows that the world notices when a guard is removed. */
import t from 'tap';
import type { RevisionCondition } from '../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { headKey } from '../../../src/cluster/log/layout.js';
import { bySoak, byTier, longOnly } from '../../support/tier.js';
import { World } from './world.js';

const STEPS = 60;
const first = Number(process.env.OSTRAKA_SEED ?? 1);

async function run(seed: number, ignores?: (condition: RevisionCondition) => boolean): Promise<World> {
  const world = new World(seed, ignores);
  await world.run(STEPS).catch((error: unknown) => {
    throw new Error(`seed ${seed}: ${String(error)}`, { cause: error });
  });
  return world;
}

t.test('no acknowledged entry is lost, and a replaced leader changes nothing', async (t) => {
  const totals = new Map<string, number>();
  for (let seed = first; seed < first + byTier(2, bySoak(6, 20)); seed++) {
    for (const [name, count] of Object.entries((await run(seed)).counts)) {
      totals.set(name, (totals.get(name) ?? 0) + count);
    }
  }
  for (const [name, count] of totals) t.ok(count > 0, `${name}: ${count}`);
});

t.test('a run depends only on its seed', { skip: longOnly }, async (t) => {
  const once = await run(2);
  const again = await run(2);
  t.same(again.accepted.at(-1)?.point, once.accepted.at(-1)?.point);
});

for (const [guard, ignored, violation] of [
  ["the leader's key", leaderKey(0), /replaced leader answered/],
  ['the revision of the head', headKey(0), /does not continue the log/],
] as const) {
  t.test(`the simulation fails without the condition on ${guard}`, async (t) => {
    const runAll = async (): Promise<void> => {
      for (let seed = 1; seed <= 10; seed++) await run(seed, ({ key }) => key === ignored);
    };
    await t.rejects(runAll(), violation);
  });
}

for (const evidence of [
  { stores: true, nodes: true },
  { stores: true, nodes: false },
  { stores: false, nodes: true },
]) {
  t.test(`a restored etcd halts the cluster, with the evidence ${JSON.stringify(evidence)} (I14)`, async (t) => {
    for (let seed = first; seed < first + byTier(2, bySoak(6, 30)); seed++) {
      await t.resolves(new World(seed).runRollback(8, evidence), `seed ${seed}`);
    }
  });
}

t.test('the simulation fails if no evidence of a rollback is kept', async (t) => {
  await t.rejects(
    new World(1).runRollback(8, { stores: false, nodes: false }),
    /continued the older log|is not halted/,
  );
});
