/**
 * A low limit of open files makes a pool slower. It causes no error and no crash, and a limit that is too low is
 * refused at the start.
 */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';

const DISKS = 16;
/** Each mount leaves one more segment on each disk. */
const MOUNTS = 8;

const pool = await TestPool.create(t, { disks: DISKS, initArguments: ['--code', '14+2'] });
const files = new Map<string, Buffer>();

function mountWith(limit: number): Promise<RunResult> {
  const command = [process.execPath, mainProgram, 'mount', pool.name, pool.mountpoint];
  return run('prlimit', [`--nofile=${limit}:${limit}`, ...command], {
    env: { ...pool.env, NODE_OPTIONS: '' },
    mayFail: true,
  });
}

async function write(name: string, bytes = MiB): Promise<void> {
  const content = randomBytes(bytes);
  await writeFile(pool.at(name), content, { flush: true });
  files.set(name, content);
}

/** Reads all files at once, with a process for each, and returns the names of those that fail or differ. */
async function wrongFiles(): Promise<string[]> {
  const results = await Promise.all(
    [...files].map(async ([name, content]) => {
      const copy = join(pool.root, `copy-${name}`);
      const { code } = await run('cp', [pool.at(name), copy], { mayFail: true, limitMs: 300_000 });
      return code === 0 && (await readFile(copy)).equals(content) ? [] : [name];
    }),
  );
  return results.flat();
}

async function unmountCleanly(t: Test): Promise<void> {
  t.match(await pool.status(), { endangered_blobs: 0 });
  await pool.unmount();
  const complaints = (await pool.daemonLog()).filter((line) =>
    /EMFILE|too many open|internal error|ended with|is out|is offline/i.test(line),
  );
  t.same(complaints.slice(0, 5), [], 'the log shows no crash, no shortage and no disk that went offline');
}

for (let mount = 0; mount < MOUNTS; mount++) {
  await pool.mount();
  for (const name of ['a', 'b', 'c']) await write(`${name}${mount}`);
  await pool.unmount();
}

const refused = await mountWith(100);
const minimum = Number(/needs at least (\d+)/.exec(refused.stderr)?.[1]);

t.test('a limit that is too low is refused, with the limit that is needed', async (t) => {
  t.not(refused.code, 0);
  t.match(refused.stderr, /the limit of open files is 100, and a pool of 16 disks needs at least \d+/);
  t.not((await mountWith(minimum - 1)).code, 0);
  await rm(join(pool.root, 'state', `${pool.name}.log`));
});

for (const limit of [minimum, 256]) {
  t.test(`reads, writes, scrub, heal and unmount work with ${limit} descriptors`, async (t) => {
    // The scrub finds the shards of this segment missing, and they are rebuilt.
    const segments = join(pool.disks[limit % DISKS] ?? '', 'segments');
    await rm(join(segments, (await readdir(segments))[0] ?? ''));
    t.equal((await mountWith(limit)).code, 0);
    const reading = wrongFiles();
    await Promise.all([
      write(`new${limit}`, 20 * MiB),
      pool.ostraka(['scrub', pool.name], { mayFail: true, limitMs: 300_000 }),
    ]);
    t.same(await reading, []);
    await pool.ostraka(['heal', pool.name], { limitMs: 300_000 });
    await rm(pool.at(`new${limit}`));
    files.delete(`new${limit}`);
    await unmountCleanly(t);
  });
}

t.test('calls wait while no descriptor is available at all', async (t) => {
  await pool.mount();
  const pid = String(await pool.pid());
  await writeFile(pool.at('small'), 'for the replicas', { flush: true });
  // One shell lowers the limit and raises it again: starting a process would wait for the open file to be flushed. The
  // replicas are written every five seconds, and must meet the shortage too.
  const shortage = run('sh', [
    '-c',
    'prlimit --pid $1 --nofile=3: && sleep 7 && prlimit --pid $1 --nofile=1024:',
    'sh',
    pid,
  ]);
  await until('the limit is low', async () => /open files +3 /.test(await readFile(`/proc/${pid}/limits`, 'latin1')));
  const [wrong] = await Promise.all([wrongFiles(), write('during'), shortage]);
  t.same(wrong, []);
  t.same(await wrongFiles(), []);
  await unmountCleanly(t);
});
