/** Runs the guide to deduplication. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('two copies of a file come to share their data', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    head -c 16M /dev/urandom | tee /srv/photos/film >/srv/photos/copy
    ostraka sync photos`);
  const guide = await Guide.open(t, 'docs/guides/dedup.md', machine);
  await guide.run('ostraka status', { eventually: true });
  await guide.finish();
});
