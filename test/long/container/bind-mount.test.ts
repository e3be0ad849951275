/** Runs the container of docs/guides/sharing.md, which keeps a file of the pool open while the daemon is replaced. */
import { readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { adapted, codeBlocks } from '../../support/code-blocks.js';
import { cannotResend } from '../../support/place.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { BASE, Engine, lacksEngine } from './engine.js';

/** Counts into one open file until /data/stop appears, and exits with 1 at the first error. */
const APP = `sh -ec 'exec 3>>/data/log; i=0; until [ -e /data/stop ]; do echo $((i += 1)) >&3; sync /data/log; sleep 0.1; done'`;

t.test('a container with a directory of the pool', { skip: await lacksEngine() }, async (t) => {
  const pool = await TestPool.create(t, { name: 'photos', disks: 3 });
  const engine = await Engine.create(t);
  await pool.mount();
  const [block = ''] = await codeBlocks('docs/guides/sharing.md', 'Containers', 'sh');
  const script = adapted(block, {
    '/srv/photos': pool.mountpoint,
    IMAGE: `--pull=never --network=none ${BASE} ${APP}`,
    'ostraka restart': `"${process.execPath}" "${mainProgram}" restart`,
  });
  const [start = '', restart = ''] = script.split(/^(?=.* restart photos)/m);
  const sh = (commands: string): Promise<unknown> =>
    engine.shell(commands, [], { env: { ...pool.env, ...engine.env, NODE_OPTIONS: '' } });
  const lines = async (): Promise<string[]> => (await readFile(pool.at('app', 'log'), 'utf8')).split('\n').slice(0, -1);
  const goesOn = async (): Promise<void> => {
    const count = (await lines().catch(() => [])).length;
    await until('the container writes', async () => (await lines()).length > count + 2, 120_000);
  };

  await sh(start);
  await goesOn();
  t.match(await sh(restart), { stdout: /^Restarted the daemon/ });
  await goesOn();
  await t.test('a crash of the daemon', { skip: cannotResend() }, async (t) => {
    await pool.killPid(await pool.pid());
    await t.resolves(goesOn());
  });

  t.match(
    (await pool.ostraka(['unmount', 'photos'], { mayFail: true })).code,
    /^[1-9]/,
    'the container keeps the pool mounted',
  );
  await writeFile(pool.at('app', 'stop'), '');
  t.equal((await engine.podman(['wait', 'app'])).stdout, '0\n', 'it has seen no error');
  const written = await lines();
  t.same(
    written,
    written.map((_, at) => String(at + 1)),
  );
  await t.resolves(pool.unmount());
});
