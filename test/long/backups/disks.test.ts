/** Copies between pools that differ in their codes and in their encryption, while each lacks two disks. */
import { readdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { until, type TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { describeTree, differences, randomFile } from '../../support/tree.js';
import { copiesOf, Pair, reaches, skip, writeMany } from './rig.js';

const MARKER = 'plaintextmarker';
const PLAIN = { disks: 6, initArguments: ['--code', '4+2'] };
const ENCRYPTED = { disks: 5, initArguments: ['--code', '3+2'], encrypt: true };

async function moveDisks(pool: TestPool, numbers: readonly number[], from: string, to: string): Promise<void> {
  await pool.unmount();
  for (const disk of numbers.map((number) => pool.disks[number] ?? '')) await rename(disk + from, disk + to);
  await pool.mount();
}

/** Returns the files with the marker on a pool's disks, in its folders, and in its shared memory. */
async function withMarker({ root, name }: TestPool): Promise<string> {
  const { poolId } = await readDefinition(
    { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') },
    name,
  );
  const memory = '/dev/shm/ostraka-0';
  const shared = (await readdir(memory)).filter((file) => file.endsWith(poolId)).map((file) => join(memory, file));
  return (await run('grep', ['-rlaF', '--exclude-dir=mnt', MARKER, root, ...shared], { mayFail: true })).stdout;
}

for (const [kind, title, options] of [
  ['ssh', 'from a plain pool to an encrypted one', { source: PLAIN, other: ENCRYPTED }],
  ['ssh', 'from an encrypted pool to a plain one', { source: ENCRYPTED, other: PLAIN }],
  ['store', 'from a plain pool through a store to an encrypted one', { source: PLAIN, other: ENCRYPTED }],
] as const) {
  void t.test(title, { skip }, async (t) => {
    const pair = await Pair.create(t, kind, options);
    const { source, other, restorer } = pair;
    const [plain, encrypted] = options.source === PLAIN ? [source, other] : [other, source];
    await writeFile(source.at(`${MARKER}-name`), MARKER.repeat(1_500_000));
    await writeMany(source.at('many'), 50, MARKER);
    await randomFile(source.at('large'), 9 * MiB);
    await Promise.all([moveDisks(source, [0, 1], '', '.away'), moveDisks(other, [1, 2], '', '.away')]);

    if (kind === 'ssh') {
      await pair.define('--limit', '6M');
      const running = pair.attempt();
      t.ok(
        await reaches(running, async () => ((await copiesOf(source)).backups[0]?.running?.done_bytes ?? 0) > 20 * MiB),
      );
      await other.kill9();
      await running;
      t.equal(await withMarker(encrypted), '', 'an interrupted transfer leaves no plaintext');
      await other.mount();
      await pair.define();
    }
    t.match(await pair.run(), { notes: { length: 0 } });
    await pair.hasCopy(t);
    await writeFile(source.at('large'), MARKER.repeat(1000), { flag: 'r+' });
    await rename(source.at('many'), source.at(`${MARKER}-directory`));
    t.match(await pair.run(), { is_full: false });
    const wanted = await describeTree(source.mountpoint);
    t.match(await pair.restore('again'), { code: 0 });
    t.same(differences(wanted, await describeTree(restorer.at('again'))), [], 'a restore works without the disks too');
    t.equal(await withMarker(encrypted), '');
    t.not(await withMarker(plain), '', 'the search finds plaintext');
    if (kind === 'store') {
      t.equal((await run('grep', ['-rlaF', MARKER, pair.store.folder], { mayFail: true })).stdout, '');
    }

    const heal = async (pool: TestPool, numbers: readonly number[]): Promise<void> => {
      await moveDisks(pool, numbers, '.away', '');
      await until('the pool is healed', async () => (await pool.status()).endangered_blobs === 0, 180_000);
    };
    await Promise.all([heal(source, [0, 1]), heal(other, [1, 2])]);
    await moveDisks(other, [0, 3], '', '.away');
    await pair.hasCopy(t, wanted);
    await heal(other, [0, 3]);
    await pair.leavesNothing(t);
  });
}
