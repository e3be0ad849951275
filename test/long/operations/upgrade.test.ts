/**
 * Tests an upgrade from the released version, using that version's own program. The test builds it from the
 * repository's history, unless OSTRAKA_RELEASE names a directory with an existing build. The release uses this
 * checkout's packages, which is why cli-table3 and picocolors are development dependencies.
 */
import { open, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { fingerprint } from '../../pool/copied-pool.js';
import { exists, TestPool } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { releasedProgram } from './release.js';

const { skip, program } = await releasedProgram(t, '0fb6daf', process.env.OSTRAKA_RELEASE);

function released(pool: TestPool, args: readonly string[], mayFail = false): Promise<RunResult> {
  return run('env', ['NODE_OPTIONS=', process.execPath, program, ...args], { env: pool.env, mayFail });
}

async function mountReleased(t: Parameters<typeof TestPool.create>[0]): Promise<TestPool> {
  const pool = await TestPool.create(t, { raw: true });
  await released(pool, ['init', pool.name, '--disk', ...pool.disks]);
  await released(pool, ['mount', pool.name, pool.mountpoint]);
  return pool;
}

t.test(
  'restart takes over a mount of the released version, which refuses the pool from then on',
  { skip },
  async (t) => {
    const pool = await mountReleased(t);
    const tree = join(packageRoot, 'src');
    await run('cp', ['-a', tree, pool.at('tree')]);
    const file = await open(pool.at('open'), 'w+');
    t.teardown(() => file.close().catch(() => undefined));
    await file.write(Buffer.alloc(3_000_000, 'before '));
    await pool.ostraka(['restart', pool.name]);
    await file.write(Buffer.alloc(3_000_000, 'after '));
    await file.close();
    await pool.remount();
    t.ok(
      (await readFile(pool.at('open'))).equals(
        Buffer.concat([Buffer.alloc(3_000_000, 'before '), Buffer.alloc(3_000_000, 'after ')]),
      ),
    );
    t.equal((await run('diff', ['-r', tree, pool.at('tree')], { mayFail: true })).code, 0);
    await pool.unmount();
    const { pool_id: id } = (await pool.json(['status', pool.name])) as { pool_id: string };
    t.notMatch((await readdir('/dev/shm/ostraka-0')).join(), id, 'neither version left anything in shared memory');

    const before = await Promise.all(pool.disks.map(fingerprint));
    for (const command of [
      ['mount', pool.name, pool.mountpoint],
      ['check', pool.name, '--repair'],
      ['import', '--name', 'again', '--disk', ...pool.disks],
    ]) {
      const { code, stderr } = await released(pool, command, true);
      t.not(code, 0, command.join(' '));
      t.match(stderr, 'format version 3');
    }
    t.same(await Promise.all(pool.disks.map(fingerprint)), before);
  },
);

t.test(
  'files that were only in the journal of a killed daemon of the released version are kept',
  { skip },
  async (t) => {
    const pool = await mountReleased(t);
    await released(pool, ['settings', pool.name, 'commit-interval=30s']);
    const names = Array.from({ length: 10 }, (_, index) => `file${index}`);
    for (const name of names) await writeFile(pool.at(name), name);
    await pool.kill9();
    await pool.mount();
    t.same(await Promise.all(names.map((name) => readFile(pool.at(name), 'utf8'))), names);
  },
);

t.test(
  'snapshots need a restart, after which the kernel drops what it cached of the released /.ostraka',
  { skip },
  async (t) => {
    const pool = await mountReleased(t);
    const control = pool.at('.ostraka');
    await writeFile(pool.at('file'), 'content');
    t.same(
      [(await stat(control)).mode & 0o777, (await readdir(control)).length, await exists(`${control}/snapshots`)],
      [0o500, 3, false],
    );
    t.match((await pool.ostraka(['snapshot', 'create', pool.name], { mayFail: true })).stderr, /"ostraka restart"/);
    await pool.ostraka(['restart', pool.name]);
    await pool.ostraka(['snapshot', 'create', pool.name, 'first']);
    t.same([(await stat(control)).mode & 0o777, (await readdir(control)).length], [0o555, 4]);
    t.equal(await readFile(`${control}/snapshots/first/file`, 'utf8'), 'content');
  },
);
