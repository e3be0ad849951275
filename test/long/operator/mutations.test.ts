/** Takes fixes out of a copy of the program, one at a time, and requires that the random operator notices each. */
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { run } from '../../operator/driver.js';
import { historyOf } from '../../operator/history.js';
import { buildMutant, mutations } from '../../operator/mutations.js';
import { leaveNothing } from '../../support/janitor.js';

for (const mutation of mutations) {
  t.test(mutation.name, async (t) => {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
    leaveNothing(folder);
    const program = await buildMutant(folder, mutation);
    const round = historyOf(mutation.seed);
    const count = round.steps.findIndex(({ action }) => action === mutation.action) + 1;
    const history = historyOf(mutation.seed, count);

    const broken = await run(history, { program });
    t.comment(`seed ${mutation.seed}, step ${broken.steps}: ${broken.error?.message}`);
    t.match(broken.error?.message, mutation.finding);
    t.equal(broken.steps, count);
    const fixed = await run(history);
    t.error(fixed.error, 'the same history passes with the fix');
  });
}
