/** Tests snapshots as a user sees them: through the commands and a real mount. The cases share one pool, in order. */
import {
  chmod,
  link,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  unlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { constants } from 'node:os';
import t from 'tap';
import { cannotResend, shell } from '../../support/place.js';
import { exists, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';
import { buildTree, everythingIn, OTHER_USER } from './tree.js';

const pool = await TestPool.create(t);
await chmod(pool.root, 0o711);
await pool.mount();
const snapshots = pool.at('.ostraka', 'snapshots');
const old = `${snapshots}/one/tree`;
const snapshot = (verb: string, ...args: string[]): Promise<RunResult> =>
  pool.ostraka(['snapshot', verb, pool.name, ...args]);
const refused = (verb: string, ...args: string[]): Promise<RunResult> =>
  pool.ostraka(['snapshot', verb, pool.name, ...args], { mayFail: true });
const json = async (verb: string, ...args: string[]): Promise<unknown> =>
  JSON.parse((await snapshot(verb, ...args, '--json')).stdout);
const asOther = (...args: string[]): Promise<RunResult> => run('setpriv', [...OTHER_USER, ...args], { mayFail: true });

await buildTree(pool.at('tree'));
const before = await everythingIn(pool.at('tree'));

t.test('a snapshot appears at once, and keeps everything that rm -rf removes', async (t) => {
  t.same([await readdir(snapshots), await exists(`${snapshots}/one`)], [[], false]);
  t.notOk((await readdir(pool.at('.ostraka'))).includes('snapshots'), 'the empty directory is not listed');
  await snapshot('create', 'one');
  t.same([await readdir(snapshots), await exists(`${snapshots}/one`)], [['one'], true]);
  t.ok((await readdir(pool.at('.ostraka'))).includes('snapshots'));
  t.not((await stat(`${old}/large`)).ino, (await stat(pool.at('tree/large'))).ino);
  await run('rm', ['-rf', pool.at('tree')]);
  t.equal(await everythingIn(old), before);
  t.equal((await run('find', [pool.mountpoint])).stdout, `${pool.mountpoint}\n`);
  t.equal((await stat(`${old}/a/small`)).ino, (await stat(`${old}/a/b/link`)).ino);
  t.equal((await run(`${old}/program`, ['runs'])).stdout, 'runs\n');
});

t.test('it is read-only, and has the permissions of its time', async (t) => {
  await writeFile(pool.at('live'), '');
  const changes: Record<string, () => Promise<unknown>> = {
    write: () => open(`${old}/large`, 'r+'),
    create: () => writeFile(`${old}/new`, ''),
    unlink: () => unlink(`${old}/large`),
    chmod: () => chmod(`${old}/private`, 0o666),
    utimes: () => utimes(old, 1, 1),
    'rename out': () => rename(`${old}/large`, pool.at('out')),
    'rename in': () => rename(pool.at('live'), `${old}/in`),
    link: () => link(`${old}/large`, pool.at('out')),
    'rename the snapshot': () => rename(`${snapshots}/one`, `${snapshots}/two`),
    mkdir: () => mkdir(`${snapshots}/two`),
  };
  for (const [name, change] of Object.entries(changes)) await t.rejects(change(), { code: 'EROFS' }, name);
  await rm(pool.at('live'));
  t.equal((await asOther('cat', `${old}/a/small`, `${old}/acl`)).stdout, 'small\nacl\n');
  for (const path of [`${old}/private`, `${old}/closed/file`, pool.at('.ostraka/config')]) {
    t.match((await asOther('cat', path)).stderr, /Permission denied/, path);
  }
});

t.test('with two disks gone, restore brings back every byte and attribute', async (t) => {
  for (const i of [1, 4]) await rename(pool.disks[i] ?? '', `${pool.disks[i]}.gone`);
  t.notOk(await exists(pool.at('tree')), 'the kernel has cached the name as missing');
  t.match(await json('restore', 'one', pool.at('tree')), { path: '/tree', failed: 0 });
  t.equal(await everythingIn(pool.at('tree')), before);
  for (const i of [1, 4]) await rename(`${pool.disks[i]}.gone`, pool.disks[i] ?? '');
});

t.test('diff and list show what changed, and restore replaces what the kernel has cached', async (t) => {
  await snapshot('create', 'two');
  await shell('cd "$1"; echo more >>private; mv a moved; rm odd* large; echo new >new', [pool.at('tree')]);
  const lines = (await snapshot('diff', 'two')).stdout.split('\n');
  const wanted = [
    'added    /tree/new',
    'changed  /tree/private',
    'renamed  /tree/a/ -> /tree/moved/',
    'removed  /tree/odd\\n\\x1b[2J\\xff',
  ];
  for (const line of wanted) t.ok(lines.includes(line), line);
  t.match(
    (await snapshot('list')).stdout,
    /^SNAPSHOT +TAKEN +FREES.*\none +\d{4}-\d\d-\d\d .*\ntwo .* [1-9]\d* B +command +-\n$/,
  );
  t.equal(await readFile(pool.at('tree/private'), 'utf8'), 'private\nmore\n');
  await mkdir(pool.at('tree/large'));
  t.match(await refused('restore', 'two', 'tree'), { code: 1, stderr: /\/tree\/large: a directory is in the place/ });
  t.equal(await readFile(pool.at('tree/private'), 'utf8'), 'private\n');
  t.equal(await readFile(pool.at('tree/new'), 'utf8'), 'new\n', 'a file that the snapshot lacks stays');
  await run('chmod', ['700', pool.at('tree/a')]);
  t.match(await json('restore', 'two', 'tree/a'), {
    failed: 0,
    omitted: 1,
    omissions: [{ path: '/tree/a', kind: 'permissions' }],
  });
  t.match(
    (await snapshot('restore', 'two', 'tree/a')).stderr,
    /\/tree\/a: the mode is 700 instead of[^]*--old-permissions/,
  );
  t.match(await json('restore', 'two', 'tree/a', '--old-permissions'), { omitted: 0 });
});

t.test('a deleted snapshot disappears at once, and its name can be used again', async (t) => {
  const file = await open(`${snapshots}/two/tree/sparse`);
  t.equal(await readFile(`${snapshots}/two/tree/a/small`, 'utf8'), 'small\n');
  for (const name of await readdir(snapshots)) if (name !== 'one') await snapshot('delete', name);
  t.same([await readdir(snapshots), await exists(`${snapshots}/two/tree/a/small`)], [['one'], false]);
  await writeFile(pool.at('tree/a/small'), 'later');
  await snapshot('create', 'two');
  t.equal(await readFile(`${snapshots}/two/tree/a/small`, 'utf8'), 'later');
  t.match(await file.read(Buffer.alloc(10), 0, 10, 0).catch((error: unknown) => error), {
    errno: -constants.errno.ESTALE,
  });
  await file.close();
  t.match(await pool.status(), { snapshots: { count: 2, deleting: 0, schedule: null } });
});

t.test('cp, rsync and tar copy from it', { skip: longOnly }, async (t) => {
  const copies = {
    cp: 'cp -a "$1" "$2"',
    rsync: 'rsync -aHAXS "$1/" "$2"',
    tar: `mkdir "$2"; o='--xattrs --xattrs-include=* --acls'; tar -C "$1" -cS --format=posix $o . | tar -C "$2" -xp $o`,
  };
  for (const [name, script] of Object.entries(copies)) {
    await shell(script, [old, pool.at(name)]);
    t.equal(await everythingIn(pool.at(name)), before, name);
    t.ok((await stat(pool.at(name, 'sparse'))).blocks < 4096, `${name} keeps the holes`);
  }
  await run('diff', ['-r', '-x', 'fifo', '-x', 'zero', old, pool.at('cp')]);
  const seek = 'import os,sys; f=os.open(sys.argv[1],0); print(os.lseek(f,0,os.SEEK_DATA), os.lseek(f,0,os.SEEK_HOLE))';
  t.equal((await run('python3', ['-c', seek, `${old}/sparse`])).stdout, `${20 * 1024 ** 2} 0\n`);
  t.equal((await run('ls', ['-ai', `${snapshots}/one`])).code, 0);
});

t.test('open files and working directories outlive the daemon', { skip: longOnly || cannotResend() }, async (t) => {
  const content = await readFile(`${old}/large`);
  const file = await open(`${old}/large`);
  const directory = await open(`${old}/a`);
  for (const replace of [() => pool.ostraka(['restart', pool.name]), async () => pool.killPid(await pool.pid())]) {
    await replace();
    await TestPool.dropCaches();
    t.ok((await file.read(Buffer.alloc(content.length), 0, content.length, 0)).buffer.equals(content));
    t.equal(await readFile(`/proc/self/fd/${directory.fd}/b/link`, 'utf8'), 'small\n');
  }
  await Promise.all([file.close(), directory.close()]);
});

t.test('bad requests are refused, and a hold keeps a snapshot', { skip: longOnly }, async (t) => {
  const cases: [number, RegExp, string, ...string[]][] = [
    [4, /exists/, 'create', 'one'],
    [2, /not a valid name/, 'create', 'a/b'],
    [3, /no snapshot "none"/, 'delete', 'none'],
    [2, /older/, 'diff', 'two', 'one'],
    [3, /\/tree\/none/, 'restore', 'one', 'tree/none'],
    [1, /path: \/tree\n.*--to/, 'restore', 'one', 'tree/acl', '--to', 'tree'],
    [2, /outside the pool/, 'restore', 'one', 'tree', '--to', '/tmp/out'],
    [2, /not in the future/, 'hold', 'one', '--until', '2001-01-01'],
    [2, /--daily/, 'schedule', '--daily', '-1'],
  ];
  for (const [code, stderr, verb, ...args] of cases) {
    t.match(await refused(verb, ...args), { code, stderr }, `${verb} ${args.join(' ')}`);
  }
  t.match(await pool.ostraka(['where', `${old}/large`], { mayFail: true }), { code: 2, stderr: /is in a snapshot/ });
  await snapshot('hold', 'one', '--until', '2d');
  t.match(await refused('delete', 'one'), { code: 6, stderr: /held until/ });
  t.match(await refused('hold', 'one', '--until', '1d'), { code: 6, stderr: /shortened/ });
  t.same(await json('diff', 'one', 'one'), []);
});

t.test('the commands work on a pool that is not running, and on a served one', { skip: longOnly }, async (t) => {
  await pool.unmount();
  for (const state of ['stopped', 'served']) {
    if (state === 'served') await pool.ostraka(['serve', pool.name]);
    await snapshot('create', state);
    await snapshot('restore', 'one', `${old}/a/small`, '--to', pool.at(state, 'small'));
    const added = ((await json('diff', state)) as { change: string; path: string }[]).filter(
      ({ change }) => change === 'added',
    );
    t.same(added.map(({ path }) => path).sort(), [`/${state}`, `/${state}/small`]);
    t.match(await json('list'), [
      { name: 'one', held_until: Number },
      { name: 'two', held_until: null },
      { name: state },
    ]);
    await snapshot('delete', state);
  }
  t.match(await json('schedule', '--hourly', '24', '--daily', '30', '--monthly', '12'), {
    hourly: 24,
    daily: 30,
    weekly: 0,
    monthly: 12,
  });
  await pool.unmount();
});

t.test('the schedule travels with the disks, and starts with the daemon', { skip: longOnly }, async (t) => {
  for (const { name, scheduled } of (await json('list')) as { name: string; scheduled: boolean }[]) {
    if (scheduled) await snapshot('delete', name);
  }
  await rm(`${pool.root}/config`, { recursive: true });
  await pool.ostraka(['import', '--disk', ...pool.disks]);
  await pool.mount('-o', 'suid,dev');
  await until('the schedule takes a snapshot', async () =>
    (await readdir(snapshots)).some((name) => /^\d{4}-.*Z$/.test(name)),
  );
  t.match(
    (await pool.ostraka(['status', pool.name])).stdout,
    /snapshots +\d, holding .*\n +schedule +24 hourly, 30 daily, 12 monthly/,
  );
  t.match(await readFile(pool.at('.ostraka/stats'), 'utf8'), /^snapshots [34]\nsnapshot_bytes [1-9]/m);
  t.match((await snapshot('schedule', '--off')).stdout, /has no snapshot schedule/);
});

t.test('with suid and dev, a snapshot grants no privileges', { skip: longOnly }, async (t) => {
  t.equal((await asOther(pool.at('tree/set-id'), '-u')).stdout, '0\n');
  t.equal((await asOther('head', '-c1', pool.at('tree/zero'))).code, 0);
  t.match((await asOther('sh', '-c', `${old}/set-id -u`)).stderr, /Permission denied/);
  t.match((await asOther('head', '-c1', `${old}/zero`)).stderr, /Permission denied/);
  t.equal((await asOther(`${old}/program`, 'runs')).stdout, 'runs\n');
});

t.test('the fuse-native binding refuses a restore', { skip: longOnly }, async (t) => {
  await pool.unmount();
  await pool.mount('-o', 'binding=fuse-native');
  await snapshot('create', 'native');
  t.match(await refused('restore', 'one', 'tree'), { code: 4, stderr: /fuse-native/ });
});

t.test('destroy respects a hold', { skip: longOnly }, async (t) => {
  await pool.unmount();
  const destroy = ['destroy', pool.name, '--confirm', pool.name];
  t.match(await pool.ostraka(destroy, { mayFail: true }), { code: 6, stderr: /snapshot "one" is held until/ });
  t.match((await pool.ostraka([...destroy, '--ignore-locks'])).stdout, /was destroyed/);
});
