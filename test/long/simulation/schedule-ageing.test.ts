/**
 * Runs two years of the schedule that `setup` proposes, on a simulated pool that is a third full and whose files are
 * rewritten again and again. No write may fail (I18).
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { DAY_SECONDS } from '../../../src/base/limits.js';
import { DEFAULT_SNAPSHOTS, parseSnapshots } from '../../../src/cli/commands/starting/setup-questions.js';
import { check } from '../../../src/engine/durability/check/check.js';
import { ScheduledPool } from '../../simulation/scheduled-pool.js';

const DAYS = 730;
const MONTH_DAYS = 365 / 12;

/** Each returns how many files have been rewritten by the end of a day, in units of all files. */
const PATTERNS: Readonly<Record<string, (day: number) => number>> = {
  'a few files each day': (day) => day / MONTH_DAYS,
  'all files in the middle of each month': (day) => Math.floor(day / MONTH_DAYS + 0.5),
};

for (const [pattern, rewrittenBy] of Object.entries(PATTERNS)) {
  t.test(pattern, (t) =>
    ScheduledPool.run(async (scene) => {
      const files = scene.files(0, 1 / 3);
      const present = await scene.write(files);
      await scene.scheduler.change(parseSnapshots(DEFAULT_SNAPSHOTS));
      const { snapshots } = scene.namespace;
      /** The first file as each snapshot must show it. */
      const shown = new Map<string, Buffer | undefined>();
      const later = async (seconds: number): Promise<void> => {
        await scene.later(seconds);
        const { name } = must(snapshots.all().at(-1), 'the newest stays');
        if (!shown.has(name)) shown.set(name, present[0]);
      };

      let rewritten = 0;
      for (let day = 1; day <= DAYS; day++) {
        await later(DAY_SECONDS / 2);
        for (; rewritten < Math.floor(rewrittenBy(day) * files.length); rewritten++) {
          const at = rewritten % files.length;
          const [content] = await scene.write(files.slice(at, at + 1));
          present[at] = must(content, 'it is written');
        }
        await later(DAY_SECONDS / 2);
      }

      t.ok(
        scene.givenWay.length > 10,
        `${scene.givenWay.length} snapshots gave way, and these stay: ${scene.snapshots.join(' ')}`,
      );
      const oldest = must(snapshots.all()[0], 'one').created.seconds;
      t.ok(scene.clock.now().seconds - oldest > 14 * DAY_SECONDS, 'history reaches back for two weeks');
      for (const { name } of snapshots.all()) t.ok(shown.get(name)?.equals(await scene.drive.read('f0', name)), name);
      t.same((await check({ index: scene.pool.index, clock: scene.clock })).findings, []);
    }),
  );
}
