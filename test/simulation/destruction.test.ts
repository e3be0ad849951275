/** Runs the histories of destruction.ts. OSTRAKA_SEEDS=FIRST-LAST chooses others. */
import t from 'tap';
import { bySoak, byTier } from '../support/tier.js';
import { Destruction } from './destruction.js';

// Seed 12 cuts the power while a repair is not yet durable.
const [first = 1, last = first] = (process.env.OSTRAKA_SEEDS ?? byTier('2-3', bySoak('1-12', '1-24')))
  .split('-')
  .map(Number);

t.test('a pool that grows from one disk survives every loss that its status allows', async (t) => {
  const tally = new Map<string, number>();
  for (let seed = first; seed <= last; seed++) {
    const history = new Destruction(seed);
    await t.resolves(history.run(), `seed ${seed}`);
    for (const [what, count] of history.world.tally) tally.set(what, count + (tally.get(what) ?? 0));
  }
  for (const what of [
    'claims of 1',
    'claims of 2',
    'losses of zones',
    'changes of the index that were cut short',
    'index-place',
    'disk-remove',
  ]) {
    t.ok(tally.has(what), `${what}: ${tally.get(what)}`);
  }
});
