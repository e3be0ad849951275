/**
 * Snapshots of a real tree: the loss of two disks, and kill -9 and a restart of the daemon during a restore and a
 * deletion.
 */
import { readdir, readFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { buildTree, everythingIn } from '../../e2e/snapshots/tree.js';
import { shell } from '../../support/place.js';
import { exists, mainProgram, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { describeTree } from '../../support/tree.js';

const LONG = { limitMs: 600_000 };
const pool = await TestPool.create(t, { loopBytes: 256 * MiB });
await pool.mount();
const snapshot = (verb: string, ...args: string[]): Promise<RunResult> =>
  pool.ostraka(['snapshot', verb, pool.name, ...args], { ...LONG, mayFail: true });
const counter = async (name: string): Promise<number> =>
  Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(await readFile(pool.at('.ostraka/stats'), 'utf8'))?.[1]);
const removeAll = (): Promise<RunResult> => shell('rm -rf "$1"/*', [pool.mountpoint], LONG);

await buildTree(pool.at('tree'));
await run('cp', ['-a', '/usr/include', pool.at('include')], LONG);
const before = await everythingIn(pool.mountpoint);
const files = await counter('objects');
await snapshot('create', 'all');

/** Starts to restore everything, and resolves when a part is there. */
async function partlyRestored(): Promise<{ restoring: Promise<RunResult> }> {
  const restoring = snapshot('restore', 'all', '/');
  await until('the restore has begun', () => exists(pool.at('include')), 60_000, 5);
  return { restoring };
}

t.test('a long diff streams, and ends when its reader does', async (t) => {
  await removeAll();
  const { stdout } = await snapshot('diff', 'all', '--json');
  const removed = (JSON.parse(stdout) as { change: string }[]).filter(({ change }) => change === 'removed');
  t.ok(removed.length >= files - 1, `${removed.length} names of ${files} inodes`);
  const head = await shell('"$1" "$2" snapshot diff "$3" all | head -1', [process.execPath, mainProgram, pool.name], {
    env: pool.env,
  });
  t.match(head, { stdout: /^\w+ +\/.*\n$/, stderr: /^(diff: .*\n)*$/ });
});

t.test('kill -9 during a restore leaves only complete files', async (t) => {
  const { restoring } = await partlyRestored();
  await until('some files are back', async () => (await readdir(pool.at('include'))).length > 20, 60_000, 5);
  await pool.kill9();
  t.not((await restoring).code, 0);
  await pool.mount();
  const want = await describeTree(pool.at('.ostraka/snapshots/all/include'));
  const got = await describeTree(pool.at('include'));
  t.ok(got.size > 20 && got.size < want.size, `${got.size} of ${want.size} files`);
  t.same(
    [...got].filter(([path, line]) => line.startsWith('100') && line !== want.get(path)),
    [],
  );
  t.equal((await snapshot('restore', 'all', '/')).code, 0);
  t.equal(await everythingIn(pool.mountpoint), before);
});

t.test('a restart interrupts a restore, and the mount follows the next one', async (t) => {
  await removeAll();
  const { restoring } = await partlyRestored();
  await pool.ostraka(['restart', pool.name], LONG);
  const { code, stderr } = await restoring;
  t.ok(code === 0 || /daemon/.test(stderr), stderr);
  await everythingIn(pool.mountpoint);
  t.equal((await snapshot('restore', 'all', '/')).code, 0);
  t.equal(await everythingIn(pool.mountpoint), before);
});

t.test('rm -rf, two disks lost, restore', async (t) => {
  await removeAll();
  await pool.unmount();
  for (const i of [0, 3]) await pool.unmountDisk(i);
  await pool.mount();
  t.equal((await snapshot('restore', 'all', pool.mountpoint)).code, 0);
  await pool.remount();
  t.equal(await everythingIn(pool.mountpoint), before);
  await pool.unmount();
  for (const i of [0, 3]) await pool.mountDisk(i);
  await pool.mount();
});

t.test('after kill -9 during a deletion, the next daemon frees the rest', async (t) => {
  await buildTree(pool.at('kept'));
  const kept = await everythingIn(pool.at('kept'));
  await shell('cd "$1"; rm -rf tree include', [pool.mountpoint], LONG);
  await snapshot('create', 'later');
  const deleting = snapshot('delete', 'all');
  await until('the snapshot is gone', async () => !(await exists(pool.at('.ostraka/snapshots/all'))), 120_000, 2);
  await pool.kill9();
  t.not((await deleting).code, 0, 'the deletion was still running');
  await pool.mount();
  t.same(await readdir(pool.at('.ostraka/snapshots')), ['later']);
  await until('its data is freed', async () => (await counter('snapshot_bytes')) === 0, 300_000);
  t.equal(await everythingIn(pool.at('.ostraka/snapshots/later/kept')), kept);
  t.equal((await snapshot('delete', 'later')).code, 0);
  await pool.unmount();
  t.match(await pool.ostraka(['check', pool.name], { ...LONG, mayFail: true }), { code: 0 });
});
