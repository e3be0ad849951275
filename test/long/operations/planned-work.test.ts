/** Disks that are taken offline under load can really be unmounted, and `destroy` finishes after a power cut. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacking } from '../../support/place.js';
import { exists, mainProgram, sleep, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';

const MiB = 1024 ** 2;

t.test('planned work on two disks', { skip: await lacking('mkfs.ext4', 'script'), timeout: 600_000 }, async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 512 * MiB });
  const { name } = pool;
  const verb = (...args: string[]): Promise<RunResult> => pool.ostraka(args, { mayFail: true });
  const report = async (): Promise<StatusReport> => (await pool.json(['status', name])) as StatusReport;
  const content = randomBytes(3 * MiB);
  const writer = { files: 0, stops: false };
  await pool.mount();
  const writing = (async () => {
    for (; !writer.stops; writer.files++) {
      await writeFile(pool.at(String(writer.files % 20)), content);
      await sleep(50);
    }
  })();
  await until('files are written', async () => writer.files >= 20, 120_000);
  for (const i of [0, 1]) {
    await pool.ostraka(['disk', 'offline', name, String(i + 1)]);
    await t.resolves(run('umount', [must(pool.disks[i], 'a disk')]), 'a plain umount works at once');
  }
  const before = writer.files;
  t.match(await verb('disk', 'offline', name, '3'), { code: 4, stderr: /cannot be taken offline/ });
  await until('more files are written', async () => writer.files > before + 5);
  writer.stops = true;
  await writing;
  t.match(await verb('disk', 'online', name, '1'), { code: 5, stderr: /cannot be used yet/ });
  for (const i of [0, 1]) await pool.mountDisk(i);
  await until('disk 1 returns by itself', async () => (await report()).disks[0]?.present === true);

  await pool.kill9();
  await pool.mount();
  t.match(
    await report(),
    { disks: [{ present: true }, { present: false, taken_offline: true }] },
    'disk 2 stays offline after kill -9',
  );
  t.match(await verb('check', name), { code: 7, stdout: /Disk 2 .* taken offline/ });
  t.match(await verb('disk', 'online', name, '2', '--watch'), { code: 0, stdout: /Heal has finished/ });
  await until('the pool is healthy', async () => (await report()).health === 'good', 120_000);
  await pool.unmount();
  for (const disk of ['3', '4']) await pool.ostraka(['disk', 'offline', name, disk]);
  await pool.mount();
  for (let i = 0; i < 20; i++) {
    t.ok((await readFile(pool.at(String(i)))).equals(content), 'disks 1 and 2 have caught up');
  }
  await pool.unmount();
  for (const disk of ['3', '4']) await pool.ostraka(['disk', 'online', name, disk]);

  // An immutable file stops `destroy` halfway, and the power is cut there.
  const stuck = `${must(pool.disks[5], 'a disk')}/ostraka.lineage`;
  await run('chattr', ['+i', stuck]);
  t.match(await verb('destroy', name, '--confirm', name), { code: 6, stderr: /only partly destroyed/ });
  await pool.cutPower({ daemonRuns: false });
  t.match(await verb('mount', name, pool.mountpoint), { code: 5, stderr: /partly destroyed/ });
  if (await exists(stuck)) await run('chattr', ['-i', stuck]);
  const typed = (text: string): Promise<RunResult> =>
    run(
      'sh',
      ['-c', 'echo "$1" | script -qec "$2 $3 destroy $4" /dev/null', 'sh', text, process.execPath, mainProgram, name],
      {
        env: pool.env,
        mayFail: true,
      },
    );
  t.match(await typed('yes'), { code: 2, stdout: /Type the pool's name[^]*nothing was removed/ });
  t.match(await typed(name), { code: 0, stdout: /was interrupted[^]*was destroyed/ });
  for (const disk of pool.disks) t.same(await readdir(disk), ['lost+found']);
  await t.resolves(pool.init());
});
