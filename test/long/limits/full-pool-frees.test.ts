/** On a full pool every operation that frees space works, whether file data or the index filled the disks. */
import {
  link,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  statfs,
  truncate,
  unlink,
  writeFile,
} from 'node:fs/promises';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const sh = (script: string, ...args: string[]) =>
  run('sh', ['-c', script, 'sh', ...args], { mayFail: true, limitMs: 600_000 });
const sizeOf = async (path: string): Promise<number> => (await stat(path)).size;

/** Repeats `step` until it fails with ENOSPC, and returns how often it succeeded. */
async function untilFull(step: (count: number) => Promise<unknown>): Promise<number> {
  for (let count = 0; ; count++) {
    try {
      await step(count);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOSPC') return count;
      throw error;
    }
  }
}

async function mounted(t: Test, diskBytes: number): Promise<TestPool> {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: diskBytes });
  await pool.mount();
  return pool;
}

async function noVoterRanOut(t: Test, pool: TestPool): Promise<void> {
  t.same(
    (await pool.daemonLog()).filter((line) => /voter.* is offline|read-only|not writable/.test(line)),
    [],
    'no voter ran out of space',
  );
}

t.test('file data filled the disks', async (t) => {
  const pool = await mounted(t, 64 * MiB);
  const old = Buffer.alloc(2 * MiB, 'old');
  const names = ['redirected', 'truncated', 'by-path', 'rewritten', 'punched', 'replaced', 'other', 'removed', 'kept'];
  for (const name of names) await writeFile(pool.at(name), old);
  await run('setfattr', ['-n', 'user.a', '-v', 'a', pool.at('kept')]);
  const logger = await open(pool.at('by-path'), 'a');
  let fills = 0;
  const nextFillPath = (): string => {
    const path = pool.at(`fill${fills}`);
    fills++;
    return path;
  };
  /** Each step frees space, so the pool is filled again before the next one. */
  const fill = async (): Promise<void> => {
    for (const bytes of [4 * MiB, 256 * 1024, 40_000]) {
      await untilFull(() => writeFile(nextFillPath(), Buffer.alloc(bytes, 'fill'), { flush: true }));
    }
    await untilFull(() => writeFile(nextFillPath(), Buffer.alloc(3000, 'fill')));
  };
  await fill();
  t.not((await sh('echo more >>"$1"', pool.at('kept'))).code, 0, 'a shell learns that its output was refused');
  const steps: Record<string, () => Promise<unknown>> = {
    ': > file': () => run('sh', ['-c', ': >"$1"', 'sh', pool.at('redirected')]),
    ftruncate: () => run('truncate', ['-s', '1000', pool.at('truncated')]),
    'truncate while another program writes': async () => {
      await run('perl', ['-e', 'truncate($ARGV[0], 0) or die $!', pool.at('by-path')]);
      // This is more than the truncation frees, so it is refused.
      await t.rejects(logger.writeFile(Buffer.alloc(16 * MiB)), { code: 'ENOSPC' });
      await logger.truncate(0);
    },
    'O_TRUNC and a short write': () => writeFile(pool.at('rewritten'), 'short'),
    'punching a hole': () =>
      run('fallocate', ['--punch-hole', '-o', '0', '-l', String(old.length), pool.at('punched')]),
    'a rename over a file': () => rename(pool.at('other'), pool.at('replaced')),
    removexattr: () => run('setfattr', ['-x', 'user.a', pool.at('kept')]),
    unlink: () => unlink(pool.at('removed')),
  };
  for (const [name, step] of Object.entries(steps)) {
    await fill();
    await t.resolves(step(), name);
  }
  await logger.close().catch(() => undefined);
  await pool.remount();
  t.same(await Promise.all(names.slice(0, 4).map((name) => sizeOf(pool.at(name)))), [0, 1000, 0, 5]);
  t.equal((await stat(pool.at('punched'))).blocks, 1, 'only the inode is left');
  t.ok((await readFile(pool.at('kept'))).equals(old), 'refused writes left the file as it was');
  await noVoterRanOut(t, pool);
});

/**
 * Each adds files to a directory until that is refused, and returns their number. Names of different rounds do not
 * collide.
 */
const growths: Record<string, (directory: string, round: number) => Promise<number>> = {
  async 'extended attributes'(directory, round) {
    const value = 'v'.repeat(60_000);
    const lines = Array.from({ length: 30 }, (_, name) => `user.a${name}="${value}"\n`).join('');
    const dump = `${directory}/../../dump`;
    return untilFull(async (count) => {
      await writeFile(`${directory}/${round}-${count}`, '');
      await writeFile(dump, `# file: ${directory}/${round}-${count}\n${lines}`);
      const { stderr } = await run('setfattr', [`--restore=${dump}`], { mayFail: true, limitMs: 600_000 });
      if (stderr !== '') throw Object.assign(new Error(stderr), stderr.includes('No space left') && { code: 'ENOSPC' });
    });
  },
  async names(directory, round) {
    const long = 'n'.repeat(240);
    const nameOf = (count: number): string => `${directory}/${(count * 7919) % 1_000_003}-${round}${long}`;
    return untilFull((count) =>
      count % 100 === 0 ? writeFile(nameOf(count), '') : link(nameOf(count - (count % 100)), nameOf(count)),
    );
  },
};

for (const [what, grow] of Object.entries(growths)) {
  t.test(`${what} filled the disks`, async (t) => {
    const pool = await mounted(t, 64 * MiB);
    await writeFile(pool.at('file'), Buffer.alloc(MiB, 'file'));
    await mkdir(pool.at('tree'));
    t.ok((await grow(pool.at('tree'), 0)) > 3, 'the index grew until it was refused');
    // Some seconds after the last change the voters free their logs, and there is room again. A report of room must
    // then be true.
    const look = async () => ({ blocks: (await statfs(pool.mountpoint)).bavail, status: await pool.status() });
    let seen = await look();
    for (let round = 1; round < 30 && (seen.blocks > 0 || seen.status.free_bytes > 0); round++) {
      await t.resolves(writeFile(pool.at(`tree/room${round}`), ''), 'the reported room exists');
      await grow(pool.at('tree'), round);
      seen = await look();
    }
    t.equal(seen.blocks, 0, 'df shows a full pool');
    t.match(seen.status, { free_bytes: 0, health: 'failing' }, 'so does status');
    await pool.remount();
    await truncate(pool.at('file'), 0);
    t.match(await sh('rm -r "$1"', pool.at('tree')), { code: 0, stderr: /^$/ });
    await pool.ostraka(['sync', pool.name]);
    await until(
      'there is room again',
      () => writeFile(pool.at('again'), Buffer.alloc(MiB), { flush: true }).then(() => true),
      120_000,
    );
    await rm(pool.at('again'));
    t.same(await readdir(pool.mountpoint), ['file']);
    await noVoterRanOut(t, pool);
    await pool.unmount();
  });
}
