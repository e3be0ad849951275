/** Runs the guide to space. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('the space of punched holes is reclaimed', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    head -c 64M /dev/urandom >/srv/photos/image
    ostraka sync photos
    for mib in $(seq 0 4 60); do fallocate --punch-hole -o $((mib << 20)) -l 1M /srv/photos/image; done
    ostraka sync photos`);
  const guide = await Guide.open(t, 'docs/guides/space.md', machine);
  await guide.run('ostraka status', { eventually: true });
  await guide.finish();
});
