/**
 * Tests the alerts of real faults: a damaged shard, and a device that returns only errors while the pool is being
 * written.
 */
import t from 'tap';
import { open, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { kindsOf, startWebhook } from '../../admin/monitoring/alerts/rig.js';
import { TestPool, until } from '../../support/pool.js';
import { randomFile } from '../../support/tree.js';

const MiB = 1024 ** 2;

t.test('damage and a dying device are reported, and so is the end of each', async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 256 * MiB });
  const hook = await startWebhook(t);
  const reaches = (kind: string): Promise<void> =>
    until(kind, async () => kindsOf(hook.events()).includes(kind), 60_000);
  await pool.ostraka(['alert', 'add', pool.name, '--webhook', hook.url]);
  await pool.mount();
  await randomFile(pool.at('file'), 8 * MiB);
  await pool.unmount();
  const segments = join(pool.disks[1] ?? '', 'segments');
  for (const name of await readdir(segments)) {
    const file = await open(join(segments, name), 'r+');
    await file.write('damage', 100_000);
    await file.close();
  }
  await pool.mount();
  await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true });
  await reaches('damage-repaired');

  const { hardware } = (await pool.status()).disks[3] as { hardware?: { device: string } };
  t.equal(hardware?.device, pool.loops[3]);
  await Promise.all([pool.pullDisk(3), randomFile(pool.at('more'), 16 * MiB), readFile(pool.at('file'))]);
  await reaches('disk-offline');
  t.match(hook.events().at(-1)?.message, `Its device is ${hardware?.device}.`);
  await pool.attach(3, 256 * MiB);
  await pool.ostraka(['disk', 'replace', pool.name, '4', pool.disks[3] ?? '']);
  await reaches('disk-removed');
  await pool.unmount();
  t.same(kindsOf(hook.events()), ['damage-found', 'damage-repaired', 'disk-offline', 'disk-removed']);
});
