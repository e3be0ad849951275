/** Runs the guide to storage classes. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('directories get their own code, compression and disks', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c', 'd', 'w', 'x', 'y', 'z']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c,d} --code 2+1
    ostraka mount photos /srv/photos
    mkdir /srv/photos/{2019,apps}
    head -c 4M /dev/urandom >/srv/photos/2019/cover.jpg
    head -c 2M /dev/urandom >/srv/photos/apps/database
    ostraka sync photos`);
  const guide = await Guide.open(t, 'docs/guides/classes.md', machine);
  await guide.run('class list', { eventually: true });
  await machine.shell('for disk in /mnt/{w,x,y,z}; do ostraka disk add photos $disk; done');
  await guide.run('WIDE', { exitCode: 2 });
  await guide.finish();
});
