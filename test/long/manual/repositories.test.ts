/** Runs the guide to backup repositories. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { untilBackedUp } from '../../support/manual/scheduled-backup.js';

t.test('a pool is backed up to a removable disk', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c', 'usb']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    head -c 3M /dev/urandom >/srv/photos/a.jpg`);
  const guide = await Guide.open(t, 'docs/guides/repositories.md', machine);
  await guide.run('backup add');
  await untilBackedUp(machine.pool, 'usb');
  await guide.run('backup run', { exitCode: 5 });
  await machine.pool.mountDisk(3);
  await machine.shell('cp backup.key copy-from-the-safe.key');
  await guide.finish();
});
