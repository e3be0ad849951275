/** Kills either side of a restore. The files appear together, and the repeated command continues. */
import { readdir, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { describeTree, differences, randomFile } from '../../support/tree.js';
import { isApplying, KINDS, Pair, reaches, skip, writeMany } from './rig.js';

const FILE_BYTES = 96 * MiB;
/** A test that has missed the publication tries again in another directory. */
const ATTEMPTS_MAX = 8;

for (const kind of KINDS) {
  void t.test(`a restore survives kill -9: ${kind}`, { skip }, async (t) => {
    const pair = await Pair.create(t, kind);
    const { source, other, restorer } = pair;
    await randomFile(source.at('large'), FILE_BYTES);
    await writeMany(source.at('many'), 1500, 'text');
    const original = await describeTree(source.mountpoint);
    await source.ostraka(['key', 'create', source.name, 'alice']);
    await pair.define('--accounts');
    await pair.run();
    const usedBytes = async (): Promise<number> => (await restorer.status()).used_bytes;
    let exact = 0;
    const daemon = { kill: () => restorer.kill9(), start: () => restorer.mount() };
    const target = kind === 'ssh' ? { kill: () => other.kill9(), start: () => other.mount() } : pair.store;

    await t.test('the target and then the daemon, while the data travels', async (t) => {
      const before = await usedBytes();
      const first = pair.restore('first', '--limit', '4M');
      t.ok(await reaches(first, async () => (await usedBytes()) >= before + 8 * MiB));
      await target.kill();
      await target.start();
      const reached = await usedBytes();
      t.ok(
        await reaches(first, async () => (await usedBytes()) >= reached + 16 * MiB),
        'the restore outlasts the restart of its target',
      );
      await daemon.kill();
      const { code, stderr } = await first;
      t.comment(stderr);
      t.not(code, 0);
      await daemon.start();
      t.same(await readdir(restorer.at('first')), [], 'no file appears early');
      await t.resolves(writeFile(restorer.at('first', 'new'), ''), 'the directory is writable');
      await rm(restorer.at('first', 'new'));
      const kept = (await usedBytes()) - before;
      t.ok(kept >= 8 * MiB, `${kept} bytes are kept`);
      const running = pair.restore('first');
      t.notOk(
        await reaches(running, async () => (await usedBytes()) < before + kept),
        'the restore does not discard them',
      );
      t.match(await running, { code: 0 });
      t.same(differences(original, await describeTree(restorer.at('first'))), []);
    });

    await t.test('the daemon, while it publishes', async (t) => {
      const options = ['--exact', '--path', 'many', ...(kind === 'store' ? ['--accounts'] : [])];
      let into: string | undefined;
      for (let attempt = 0; into === undefined && attempt < ATTEMPTS_MAX; attempt++) {
        exact++;
        const running = pair.restore(`second${attempt}`, ...options);
        if (await reaches(running, () => isApplying(restorer), 5)) {
          into = `second${attempt}`;
          await daemon.kill();
        }
        await running;
      }
      await daemon.start();
      t.match(await pair.restore(into ?? '', ...options), {
        code: 4,
        stderr: /an earlier restore of this point is complete/,
      });
      t.match(
        (await restorer.ostraka(['user', 'list', restorer.name])).stdout,
        /alice/,
        'and has brought the accounts',
      );
      t.same(differences(await describeTree(source.at('many')), await describeTree(restorer.at(into ?? ''))), []);
      await t.resolves(writeFile(restorer.at(into ?? '', 'new'), ''), 'the directory is writable');
    });
    await pair.leavesNothing(t, kind === 'ssh' ? exact : 0);
  });
}
