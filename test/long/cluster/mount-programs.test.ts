/** Tests programs that share files through the mounts of three nodes. */
import { constants } from 'node:fs';
import { mkdir, readFile, stat, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { MAP_SHARED, PAGE, PROT_READ, PROT_WRITE } from '../../posix/constants.js';
import { outcome, Process, ROOT } from '../../posix/process.js';
import { buildAgent } from '../../posix/targets.js';
import { User } from '../../posix/user.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { FileProcess, lacksFileProcess, LOCK_KINDS } from '../../support/cluster/files/file-process.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { pidsOf } from '../../support/janitor.js';
import { lacking, shell } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';
import { bySoak } from '../../support/tier.js';

const skip = lacksEtcd() || (await lacksFileProcess()) || (await lacking('git', 'flock'));
const { O_CREAT, O_RDONLY, O_RDWR } = constants;
const LIMIT_MS = 600_000;
/** The transactions of each writer. */
const TRANSACTIONS = bySoak(20, 200);
const SQLITE_WRITER = fileURLToPath(new URL('../programs/sqlite-target.js', import.meta.url));
const SCHEMA = `CREATE TABLE log (writer TEXT, sequence INTEGER, content TEXT, PRIMARY KEY (writer, sequence));
  CREATE INDEX by_content ON log (content);
  CREATE TABLE total (count INTEGER, bytes INTEGER); INSERT INTO total VALUES (0, 0);
  CREATE TABLE accounts (number INTEGER PRIMARY KEY, balance INTEGER);
  INSERT INTO accounts VALUES (0, 0), (1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0), (7, 0), (8, 0), (9, 0)`;
const SUMMARY = `SELECT (SELECT * FROM pragma_integrity_check) AS integrity, (SELECT count(*) FROM log) AS rows,
  (SELECT count FROM total) AS counted, (SELECT sum(balance) FROM accounts) AS balance`;

const at = ({ mountpoint }: LoopbackNode, path: string): string => join(mountpoint, path);

/** Runs an expression of `database` and `sql` in a process of its own, and returns its value. */
async function inSqlite(file: string, expression: string, sql: string): Promise<unknown> {
  const program = `const [, file, sql] = process.argv;
    const database = new (require('better-sqlite3'))(file);
    console.log(JSON.stringify(${expression}));`;
  const { stdout } = await run(process.execPath, ['-e', program, file, sql], { cwd: packageRoot, limitMs: LIMIT_MS });
  return JSON.parse(stdout);
}

/** Waits until a process waits for the answer of a mount, or its call has ended. */
function untilBlocked({ pid }: FileProcess | Process, call: Promise<unknown>): Promise<void> {
  const ended = call.then(
    () => true,
    () => true,
  );
  const isBlocked = async (): Promise<boolean> =>
    /request_wait|fuse/.test(await readFile(`/proc/${pid}/wchan`, 'utf8'));
  return until('the call blocks', () => Promise.race([ended, isBlocked()]), LIMIT_MS);
}

void t.test('programs on three nodes', { skip, timeout: 1_800_000 }, async (t) => {
  const { nodes } = await loopbackCluster(t, 3, ['--lease', '20']);
  const [a, b, c] = nodes as [LoopbackNode, LoopbackNode, LoopbackNode];
  await a.lead();
  const pidsBefore = await pidsOf([c.folder]);
  await Promise.all(nodes.map((node) => node.ostraka(['mount', CLUSTER, node.mountpoint])));
  const mountPids = (await pidsOf([c.folder])).filter((pid) => !pidsBefore.includes(pid));
  const one = new FileProcess(b.mountpoint);
  const other = new FileProcess(c.mountpoint);
  t.teardown(() => [one, other].forEach((process) => process.kill()));

  await t.test('SQLite with a rollback journal is written from all of them, while the leader moves', async (t) => {
    await inSqlite(at(a, 'shared.db'), 'database.exec(sql).open', SCHEMA);
    const writers = nodes.map((node, number) => {
      const args = [SQLITE_WRITER, at(node, 'shared.db'), 'delete', String(number), String(TRANSACTIONS)];
      return run(process.execPath, args, { limitMs: LIMIT_MS });
    });
    const { size } = await stat(at(a, 'shared.db'));
    const hasGrown = async (): Promise<boolean> => (await stat(at(a, 'shared.db'))).size > size;
    await Promise.all([...writers, until('the database grows', hasGrown, LIMIT_MS).then(() => b.lead())]);
    const rows = nodes.length * TRANSACTIONS;
    for (const node of nodes) {
      const summary = await inSqlite(at(node, 'shared.db'), 'database.prepare(sql).get()', SUMMARY);
      t.same(summary, { integrity: 'ok', rows, counted: rows, balance: 0 });
    }
  });

  await t.test('a clone on one node passes git fsck on another', async (t) => {
    const git = (folder: string, script: string, ...args: string[]): ReturnType<typeof shell> =>
      shell(
        `cd "$1"; git() { command git -c user.name=A -c user.email=a@example.com "$@"; }; ${script}`,
        [folder, ...args],
        { limitMs: LIMIT_MS },
      );
    const origin = join(a.folder, 'origin');
    await mkdir(origin);
    await git(
      origin,
      'git init -q; cp -r "$2" .; git add .; git commit -qm One',
      join(packageRoot, 'src/cluster/files'),
    );
    await git(origin, 'head -c 3M /dev/urandom >large; git add .; git commit -qm Two');
    await git(a.mountpoint, 'git clone -q --no-local "$2" clone', origin);
    await t.resolves(git(at(c, 'clone'), 'git fsck --full --strict; diff -r -x .git . "$2"', origin));
    await git(at(c, 'clone'), 'echo changed >>large; git commit -qam Three; git gc -q');
    await t.resolves(git(at(a, 'clone'), 'git fsck --full --strict; git diff --quiet HEAD; git cat-file -e HEAD~2'));
  });

  await t.test('a signal ends the wait for a lock, and leaves no lock behind', async (t) => {
    const held = await one.call('open', at(b, 'locked'), O_RDWR | O_CREAT);
    const wanted = await other.call('open', at(c, 'locked'), O_RDWR);
    for (const kind of LOCK_KINDS) {
      await one.call('lock', held, kind);
      await t.rejects(other.call('tryLock', wanted, kind), { code: 'EAGAIN' });
      const interrupted = t.rejects(other.call('lock', wanted, kind), { code: 'EINTR' });
      await untilBlocked(other, interrupted);
      other.interrupt();
      await interrupted;
      await one.call('unlock', held, kind);
      await one.call('tryLock', held, kind);
      const granted = other.call('lock', wanted, kind);
      await untilBlocked(other, granted);
      await one.call('unlock', held, kind);
      await t.resolves(granted);
    }
    const waitBriefly = ['--wait', '1', '--conflict-exit-code', '9', at(a, 'locked'), 'true'];
    t.match(await run('flock', waitBriefly, { mayFail: true }), { code: 9 });
    await other.call('close', wanted);
    for (const kind of LOCK_KINDS) await t.resolves(one.call('lock', held, kind), 'a close frees the lock');
    await one.call('close', held);
  });

  await t.test('a stopped mount serves no stale read after its lease', async (t) => {
    const overwrite = async (text: string): Promise<void> => {
      await writeFile(at(a, 'cached'), text, { flag: O_RDWR | O_CREAT });
      await utimes(at(a, 'cached'), 1000, 1000);
    };
    await overwrite('old');
    const fd = await other.call('open', at(c, 'cached'), O_RDONLY);
    for (let round = 0; round < 3; round++) t.equal(await other.call('read', fd), 'old');
    for (const pid of mountPids) kill(pid, 'SIGSTOP');
    await overwrite('new');
    const read = other.call('read', fd);
    await untilBlocked(other, read);
    for (const pid of mountPids) kill(pid, 'SIGCONT');
    t.equal(await read, 'new');
    await other.call('close', fd);
  });

  await t.test('two nodes truncate a file at once, and both keep the changes in their mappings', async (t) => {
    const agent = await buildAgent(t);
    const changePage = async (node: LoopbackNode, offset: number): Promise<{ user: User; fd: number }> => {
      const user = new User(new Process(agent, ROOT));
      t.teardown(() => user.process.end());
      const { value: fd } = await user.open(at(node, 'mapped'), O_RDWR);
      const { value: mapping } = await user.mmap(fd, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, offset);
      await user.poke(mapping, node.name);
      return { user, fd };
    };
    await writeFile(at(a, 'mapped'), Buffer.alloc(2 * PAGE));
    const early = await changePage(c, 0);
    const late = await changePage(b, PAGE);

    // The stop keeps the first truncation in progress until the second one has begun.
    for (const pid of mountPids) kill(pid, 'SIGSTOP');
    const truncations = [];
    for (const { user, fd } of [early, late]) {
      const truncation = user.ftruncate(fd, 3 * PAGE);
      truncations.push(truncation.then(outcome));
      await untilBlocked(user.process, truncation);
    }
    for (const pid of mountPids) kill(pid, 'SIGCONT');
    t.same(await Promise.all(truncations), ['ok', 'ok']);

    for (const { user, fd } of [early, late]) t.equal(outcome(await user.fsync(fd)), 'ok');
    const expected = c.name.padEnd(PAGE, '\0') + b.name.padEnd(2 * PAGE, '\0');
    for (const node of nodes) t.equal(await readFile(at(node, 'mapped'), 'latin1'), expected);
  });
  for (const node of nodes) t.notMatch(await node.logs(), /internal error/);
});
