/** Runs the guide to quotas. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

t.test('quotas are set, listed and exceeded', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c']);
  await machine.shell(`
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    ostraka key create photos alice
    ostraka bucket create photos scans
    mkdir /srv/photos/raw
    head -c 4M /dev/urandom >/srv/photos/raw/a.dng
    head -c 16M /dev/urandom >film.mov`);
  const guide = await Guide.open(t, 'docs/guides/quotas.md', machine);
  await guide.run('quota list', { eventually: true });
  await guide.run('cp film.mov', { exitCode: 1 });
  await guide.finish();
});
