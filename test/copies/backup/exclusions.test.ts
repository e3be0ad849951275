/** Changes the exclusions of a backup between its runs, and during one. */
import t from 'tap';
import { excludedEverywhere } from '../../../src/admin/doctor/uncovered.js';
import { ROOT } from '../../engine/namespace/fixture.js';
import { writeNoise } from './damage-support.js';
import { type Machine, pair } from './machines.js';

const has = async (vault: Machine, name: string): Promise<boolean> =>
  Object.keys(await vault.tree('copy')).some((path) => path.endsWith(name));

t.test('an interrupted run does not go on with a file that is excluded now', async (t) => {
  const { nas, vault } = await pair(t);
  await nas.copy();
  await writeNoise(nas, 'film', 3_000_000);
  vault.faults = { breaksAfterBytes: 1_500_000 };
  await t.rejects(nas.copy());
  vault.faults = {};
  await nas.define({ exclude: ['film'] });
  t.has(await nas.copy(), { resumed: false, is_full: false });
  t.notOk(await has(vault, 'film'));

  await nas.define({ exclude: undefined });
  const [backup] = await nas.definitions.all();
  t.same(excludedEverywhere(await nas.definitions.all()), ['Backup "b" excludes "film".'], 'until the next run');
  t.same(backup && excludedEverywhere([backup, { ...backup, snapshots: [] }]), [], 'unless another has all');
  t.has(await nas.copy(), { is_full: false });
  t.ok(await has(vault, 'film'));
  t.same(excludedEverywhere(await nas.definitions.all()), []);
});

t.test('excluded files may all vanish, and a mirror without them does not replace its source', async (t) => {
  const { nas, vault } = await pair(t, { exclude: ['*.tmp'] });
  for (let number = 0; number < 60; number++) await nas.write(`${number}.tmp`);
  await nas.copy();
  for (let number = 1; number < 60; number++) await nas.pool.namespace.unlink(ROOT, `${number}.tmp`);
  await nas.copy();
  t.equal((await nas.report()).mass_change, undefined);

  await vault.backupContext.mirrors.promote(['copy']);
  await vault.define({ path: ['copy'] }, 'ssh://nas/tank');
  await t.rejects(vault.copy({ force: true }), /excludes some files/);
});
