/**
 * Runs random operations on one file after another and compares each with a shadow copy, first on ext4 to validate the
 * exerciser. OSTRAKA_EXERCISE_SECONDS sets the duration (default 12) and OSTRAKA_SEED the first seed. A failure prints
 * its seed and the preceding operations.
 */
import { writeFile } from 'node:fs/promises';
import t, { type Test } from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { Exerciser, type ExerciserTarget } from '../../posix/exerciser.js';
import { buildAgent, cannotRun, ext4 } from '../../posix/targets.js';
import { TestPool } from '../../support/pool.js';
import { bySoak } from '../../support/tier.js';
import { MixedPool } from '../faults/mixed-pool.js';

const OPERATIONS = 1500;
const seconds = Number(process.env.OSTRAKA_EXERCISE_SECONDS ?? bySoak(12, 25));
const firstSeed = Number(process.env.OSTRAKA_SEED ?? Math.floor(Math.random() * 1_000_000));
/** Only what is clean goes: the exerciser has synced its own. */
const dropCaches = (): Promise<void> => writeFile('/proc/sys/vm/drop_caches', '3');
const skip = await cannotRun();

async function exercise(t: Test, target: ExerciserTarget, forSeconds: number): Promise<void> {
  const end = performance.now() + forSeconds * 1000;
  let operations = 0;
  for (let seed = firstSeed; seed === firstSeed || performance.now() < end; seed++) {
    const exerciser = new Exerciser(target, seededRandom(seed), `file-${seed}`);
    try {
      await exerciser.run(OPERATIONS);
    } catch (error) {
      t.fail(`OSTRAKA_SEED=${seed}: ${error instanceof Error ? error.message : String(error)}`);
      return;
    }
    operations += exerciser.operations;
    t.pass(`seed ${seed}`);
  }
  t.comment(`${operations} operations from seed ${firstSeed} on`);
}

t.test('ext4', { skip }, async (t) => {
  const agent = await buildAgent(t);
  const directory = await ext4(t, 512 * 1024 ** 2);
  await exercise(t, { directory, agent, dropCaches, remount: undefined }, Math.min(3, seconds));
});

t.test('Ostraka', { skip }, async (t) => {
  const agent = await buildAgent(t);
  const pool = await TestPool.create(t);
  await pool.mount();
  const target = { directory: pool.mountpoint, agent, dropCaches, remount: () => pool.remount() };
  await exercise(t, target, seconds);
  t.equal(
    (await pool.ostraka(['check', pool.name, '--data'], { mayFail: true, limitMs: 600_000 })).code,
    0,
    'and it checks, with all data',
  );
  await pool.unmount();
});

t.test('Ostraka, encrypted and compressed, with snapshots and conversions', { skip }, async (t) => {
  const agent = await buildAgent(t);
  const mixed = await MixedPool.create(t);
  const { pool } = mixed;
  let calls = 0;
  const disturb = async (): Promise<void> => {
    if (calls % 8 === 0) await pool.ostraka(['snapshot', 'create', pool.name, 'recent']);
    const deletes = calls % 8 === 6;
    calls++;
    if (deletes) await pool.ostraka(['snapshot', 'delete', pool.name, 'recent']);
    await mixed.convert();
  };
  await exercise(
    t,
    { directory: mixed.work, agent, dropCaches, remount: () => pool.remount(), compressible: true, disturb },
    seconds,
  );
  await mixed.converted();
  t.same(await mixed.verify(), [], 'the other files and the first snapshot are intact');
  t.same(await mixed.check(), []);
  await pool.unmount();
});
