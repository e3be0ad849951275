/** Tests the automatic upkeep of metadata files: verification after the start, and trimming of idle logs. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { filesIn, intact, LIMIT_MS, MARKED, Scene } from '../../pool/jobs/metadata-scene.js';
import { flipBit, rot } from '../../metadata/index/rot.js';
import { until } from '../../support/pool.js';

t.test('a start does not read the replicas; the background verification repairs them', async (test) => {
  const scene = await Scene.create(test);
  for (const path of scene.replicas) rot(path, MARKED);
  await scene.open();
  test.same(scene.rig.warnings, []);
  await until('they are repaired', async () => scene.replicas.every(intact), LIMIT_MS);
  test.ok(await scene.reboot());
});

t.test(
  'an idle pool trims its logs, and then starts from the working replica when no durable one can be opened',
  async (test) => {
    const scene = await Scene.create(test);
    await scene.open();
    await scene.fill('more', 100);
    await scene.pool.index.durable();
    const logBytes = (): number =>
      Math.max(
        ...scene.voters.map((voter) =>
          filesIn(join(voter, 'quorum'), 'log-').reduce((sum, path) => sum + statSync(path).size, 0),
        ),
      );
    test.ok(logBytes() > 5 * MiB);
    await until('the logs are small', () => Promise.resolve(logBytes() < 2 * MiB), LIMIT_MS);
    await scene.rig.close(scene.pool);
    for (const path of scene.replicas) flipBit(path, 0);
    await scene.open();
    test.ok(scene.pool.log.writable);
    await until(
      'all are online',
      () => Promise.resolve(scene.pool.log.voters().every(({ state }) => state === 'online')),
      LIMIT_MS,
    );
    test.ok(await scene.reboot());
  },
);
