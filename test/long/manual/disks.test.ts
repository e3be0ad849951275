/** Runs the guide to changing disks. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('a file outlasts the change of most of its disks', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c', 'd', 'e']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    head -c 128M /dev/urandom | tee film >/srv/photos/film
    ostraka sync photos`);
  const guide = await Guide.open(t, 'docs/guides/disks.md', machine);
  await guide.run('disk list', { eventually: true });
  await guide.run('drain photos /mnt/b', { exitCode: 2 });
  await guide.runUntil('disk online');
  await machine.pool.mountDisk(2);
  await guide.runUntil('ostraka unmount');
  await machine.pool.remount();
  await t.resolves(machine.shell('cmp film /srv/photos/film'));
  await guide.finish();
});
