/**
 * Runs a part of the POSIX conformance suite on the forwarding mount of a leader. With etcd, it would take many times
 * as long.
 */
import { chmod } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { listMountsAtPath } from '../../../src/frontend/fuse/mount-table.js';
import { FAMILIES } from '../../posix/cases/index.js';
import { ENDLESS_ON_A_NODE, ostrakaExceptions } from '../../posix/exceptions.js';
import { runSuite } from '../../posix/suite.js';
import { buildAgent, cannotRun } from '../../posix/targets.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

/** The families that depend most on the kernel's caches, and those of locks, which the leader keeps. */
const CHOSEN =
  /^(unlink|mkdir and rmdir|times that a call|access times|open O_TMPFILE|read and write|O_APPEND|holes|fallocate|long files|copy_file_range|mmap|statfs|set-id bits)|lock/;
const families = FAMILIES.filter(({ name }) => CHOSEN.test(name)).map(({ name, cases }) => ({
  name,
  cases: cases.filter((each) => !ENDLESS_ON_A_NODE.test(each.name)),
}));
const program = fileURLToPath(new URL('../../cluster/files/forwarding-mount.js', import.meta.url));

void t.test('a forwarding mount', { skip: await cannotRun() }, async (t) => {
  const agent = await buildAgent(t);
  const pool = await TestPool.create(t);
  const { mountpoint } = pool;
  const serving = run(process.execPath, [program, pool.name, mountpoint], {
    env: pool.env,
    limitMs: 1_800_000,
    mayFail: true,
  });
  const mounted = until('it is mounted', async () => (await listMountsAtPath(mountpoint)).length > 0, 200_000);
  t.equal(await Promise.race([mounted, serving]), undefined);
  for (const folder of [pool.root, mountpoint]) await chmod(folder, 0o755);
  await runSuite(
    t,
    { name: 'a node', directory: mountpoint, agent, exceptions: ostrakaExceptions, every: 40 },
    families,
  );
  await run('umount', ['-i', mountpoint]);
  t.match(await serving, { code: 0 });
  await pool.ostraka(['check', pool.name]);
});
