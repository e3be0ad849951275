/** Tests that a signal during the start of a foreground command leaves no mount, no process and no unusable pool. */
import t from 'tap';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openNativeDirectory } from '../../src/data/disk/device/native-disk.js';
import { UNFINISHED_MARK } from '../../src/data/disk/identity/superblock-file.js';
import { ForegroundCommand, isMounted } from '../support/foreground.js';
import { pidsOf } from '../support/janitor.js';
import { TestPool, type Teardown } from '../support/pool.js';
import { byTier } from '../support/tier.js';

function startDemo(t: Teardown, pool: TestPool): ForegroundCommand {
  const args = ['demo', pool.mountpoint, '--port', '0', '--console-port', '0'];
  return new ForegroundCommand(t, args, { ...pool.env, XDG_DATA_HOME: join(pool.root, 'data') });
}

for (const signal of byTier<NodeJS.Signals[]>(['SIGINT'], ['SIGINT', 'SIGTERM', 'SIGHUP'])) {
  t.test(`${signal} as soon as the pool is mounted`, async (t) => {
    const pool = await TestPool.create(t);
    const command = new ForegroundCommand(t, ['mount', pool.name, pool.mountpoint, '--foreground'], pool.env);
    await command.mounts(pool.mountpoint);
    await writeFile(pool.at('file'), signal);
    command.signal(signal);
    t.equal(await command.ended, 0);
    t.notOk(isMounted(pool.mountpoint), 'nothing is mounted when the command has ended');
    await pool.mount();
    t.equal(await readFile(pool.at('file'), 'utf8'), signal);
    await pool.unmount();
  });
}

for (const verb of ['mount', 'serve']) {
  t.test(`Ctrl-C while "${verb}" waits for the disks`, async (t) => {
    const pool = await TestPool.create(t);
    const disk = await openNativeDirectory(pool.disks[0] ?? '');
    t.teardown(() => disk.close());
    await disk.lock();
    const place = verb === 'mount' ? [pool.mountpoint] : [];
    const command = new ForegroundCommand(t, [verb, pool.name, ...place, '--foreground'], pool.env);
    await command.prints(/Looking for the disks/);
    command.signal('SIGINT');
    t.equal(await command.ended, 'SIGINT');
    t.same(await pidsOf([pool.root]), [], 'the daemon has ended first');
    t.notMatch(command.output, /ostraka: /, 'no error is reported');
  });
}

t.test('Ctrl-C as soon as the demo is mounted', async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const demo = startDemo(t, pool);
  await demo.mounts(pool.mountpoint);
  demo.signal('SIGINT');
  t.equal(await demo.ended, 0);
  t.notOk(isMounted(pool.mountpoint));
  await demo.prints(/Unmounted/);
  t.notMatch(demo.output, /warning/);
});

t.test('the demo starts after its creation was interrupted', async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const disks = [1, 2, 3, 4, 5, 6].map((number) => join(pool.root, 'data/ostraka/demo', `disk${number}`));
  for (const disk of disks) await mkdir(disk, { recursive: true });
  await pool.ostraka(['init', 'demo', '--disk', ...disks]);
  // This is the state just before the creation is complete.
  for (const disk of disks) await writeFile(join(disk, UNFINISHED_MARK), '');
  await rm(join(pool.root, 'config/demo.json'));

  const demo = startDemo(t, pool);
  await demo.prints(/Ctrl-C unmounts|ostraka: /);
  t.match(demo.output, /Created pool "demo"[^]*Ctrl-C unmounts/);
  await writeFile(pool.at('file'), 'content');
  demo.signal('SIGINT');
  t.equal(await demo.ended, 0);

  // A disk that was offline keeps its mark, and the pool is still in use.
  await writeFile(join(disks[0] ?? '', UNFINISHED_MARK), '');
  await rm(join(pool.root, 'config/demo.json'));
  const again = startDemo(t, pool);
  await again.prints(/Ctrl-C unmounts|ostraka: /);
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content', 'a finished pool is imported');
  again.signal('SIGINT');
  t.equal(await again.ended, 0);
});
