/** Runs the guide to snapshots. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('a deleted file is found, restored and rolled back', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    mkdir /srv/photos/2024
    for name in beach hills; do head -c 3M /dev/urandom >/srv/photos/2024/$name.jpg; done`);
  const guide = await Guide.open(t, 'docs/guides/snapshots.md', machine);
  await guide.run('delete photos audit', { exitCode: 6 });
  await guide.finish();
});
