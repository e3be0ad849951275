/** Space comes back in a full pool whose disks cannot punch holes (I18). */
import t from 'tap';
import { KiB, MiB } from '../../src/base/limits.js';
import { readFile, writeFile } from '../pool/pool-rig.js';
import { World } from './world/world.js';

const FILE_BYTES = 512 * KiB;
const HOUR_MS = 3_600_000;

await t.test('every fifth file is replaced, so that no segment becomes empty', async (t) => {
  const shape = {
    disks: 3,
    code: { k: 2, m: 1 },
    capacityMiB: 48,
    shardKiB: 256,
    segmentKiB: 1024 * 1024,
    wholeFiles: true,
  };
  const world = new World({ ...shape, durability: 'interval' }, 2);
  await world.create();
  const pool = await world.start();
  const content = Buffer.from(world.random.bytes(FILE_BYTES));
  const use = async (): Promise<void> => {
    const names: string[] = [];
    while ((await pool.storage.capacity(true)).usableFreeBytes > 3 * MiB) {
      const name = `file-${names.length}`;
      await writeFile(pool, name, content);
      names.push(name);
    }
    const replaced = names.filter((_, at) => at % 5 === 0);
    for (const name of replaced) await pool.namespace.unlink(1, name);
    for (const name of replaced) await writeFile(pool, name, content);
    t.ok(replaced.length * FILE_BYTES > 12 * MiB, 'the new files needed the space of the old ones');
    for (const name of names) t.ok(content.equals(await readFile(pool, name)), name);
  };
  await world.within(use(), HOUR_MS, 'the writes');
  await world.stop();
});
