/** Runs the short guides that a new pool needs, one after another. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { MiB } from '../../../src/base/limits.js';

t.test('a pool is planned, mounted, examined and restarted', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c'], 1024 * MiB);
  await machine.addDisk('d', 512 * MiB);
  for (const page of ['docs/start/install.md', 'docs/start/planning.md']) {
    const guide = await Guide.open(t, page, machine);
    await guide.finish();
  }

  const mounting = await Guide.open(t, 'docs/start/mounting.md', machine);
  await mounting.run('ostraka unmount', { exitCode: 4 });
  await mounting.finish();

  await machine.pool.mount();
  const doctor = await Guide.open(t, 'docs/guides/doctor.md', machine);
  await doctor.run('ostraka doctor', { exitCode: 7, eventually: true });
  await doctor.finish();

  const tasks = await Guide.open(t, 'docs/guides/tasks.md', machine);
  await tasks.run('ostraka tasks', { eventually: true });
  await tasks.finish();

  const upgrading = await Guide.open(t, 'docs/start/upgrading.md', machine);
  // This needs a cluster of an old release, which long/operations/upgrade-cluster has.
  await upgrading.skip('ostraka restart big');
  await upgrading.finish();
});
