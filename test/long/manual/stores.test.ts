/** Runs the guide to disks in S3 stores. */
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { TestStore } from '../../data/disk/s3/test-store.js';

t.test('a pool is created on three stores', async (t) => {
  const machine = await Machine.withDisks(t, 'wide', ['x', 'y', 'z']);
  for (const name of ['a', 'b', 'c']) {
    const store = await TestStore.create(t);
    machine.replace({
      [`https://${name}.example.com`]: store.endpoint,
      [`profile=${name}`]: `profile=${store.profile}`,
    });
  }
  const guide = await Guide.open(t, 'docs/guides/stores.md', machine);
  await guide.finish();
});
