/**
 * Tests `snapshot rollback` as a user sees it: through the command and a real mount. The cases share one pool, in
 * order.
 */
import { readdir, readFile } from 'node:fs/promises';
import t from 'tap';
import { lacking, shell } from '../../support/place.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';
import { buildTree, everythingIn } from './tree.js';

const pool = await TestPool.create(t);
await pool.mount();
const tree = pool.at('tree');
const rollback = (...args: string[]): Promise<RunResult> =>
  pool.ostraka(['snapshot', 'rollback', pool.name, ...args], { mayFail: true });

await buildTree(tree);
await pool.ostraka(['snapshot', 'create', pool.name, 'one']);
const before = await everythingIn(tree);
await shell(
  'cd "$1" && mv a moved && mkdir a && echo new >a/new && echo more >>large && chmod 666 private && rm program && echo 1 >../outside',
  [tree],
);
const changed = await everythingIn(tree);

t.test('without a terminal it shows the summary, and changes nothing', async (t) => {
  t.match(await rollback('one'), {
    code: 2,
    stderr: /remove 3 newer paths\n.*revert 2 changed[^]*move back 1 renamed path[^]*add --yes/,
  });
  t.same(await readdir(pool.at('.ostraka', 'snapshots')), ['one']);
});

t.test('the mount shows the snapshot at once, and the snapshot of the present undoes it', async (t) => {
  const done = await rollback('one', '--path', tree, '--yes');
  t.equal(await everythingIn(tree), before);
  t.equal(await readFile(pool.at('outside'), 'utf8'), '1\n');
  const [, present = ''] =
    /run: ostraka snapshot rollback \S+ (before-rollback-\S+) --path '\/tree'\n/.exec(done.stdout) ?? [];
  t.match(JSON.parse((await rollback(present, '-y', '--json')).stdout), {
    snapshot: present,
    path: '/',
    failed: 0,
    moved: 1,
  });
  t.equal(await everythingIn(tree), changed);
});

t.test('a locked file stays, and the exit code says so', { skip: longOnly }, async (t) => {
  await run('chattr', ['+i', pool.at('outside')]);
  t.match(await rollback('one', '--yes'), {
    code: 1,
    stderr: /\/outside: the file is immutable[^]*1 path could not be rolled back/,
  });
  t.equal(await everythingIn(tree), before);
  await run('chattr', ['-i', pool.at('outside')]);
});

t.test('it asks on a terminal', { skip: longOnly || (await lacking('script')) }, async (t) => {
  const script = 'echo "$1" | script -qec "$2 $3 snapshot rollback $4 one" /dev/null';
  const typed = (text: string): Promise<RunResult> =>
    shell(script, [text, process.execPath, mainProgram, pool.name], { env: pool.env, mayFail: true });
  t.match(await typed(''), { code: 1, stdout: /Roll back\?[^]*nothing was changed/ });
  t.match(await typed('Y'), { code: 0, stdout: /Rolled pool .* 1 removed/ });
});

t.test('it can be repeated after kill -9', { skip: longOnly, timeout: 300_000 }, async (t) => {
  await shell('cd "$1" && mkdir many && cd many && seq 8000 | xargs touch', [tree]);
  await pool.ostraka(['snapshot', 'create', pool.name, 'two']);
  const wanted = await everythingIn(tree);
  await shell('rm -r "$1"/many && mv "$1" "$1"-moved', [tree]);
  const running = rollback('two', '--yes');
  await until(
    'the rollback has begun',
    async () => (await readdir(`${tree}/many`).catch(() => [])).length > 0,
    undefined,
    5,
  );
  await pool.kill9();
  await running;
  await pool.mount();
  t.match(await rollback('two', '--yes'), { code: 0 });
  t.equal(await everythingIn(tree), wanted);
  await pool.unmount();
  t.match(await pool.ostraka(['check', pool.name]), { code: 0 });
});
