/** Workers of a real daemon are killed, stopped and made to fail. Only their own connections may notice. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { pidsOf } from '../../../support/janitor.js';
import { unbundledProgram, TestPool, until } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { S3Pool } from '../../../support/s3-pool.js';
import {
  Bucket,
  hasEnded,
  Line,
  openFiles,
  outcomeOf,
  replacementOf,
  TWO_WORKERS,
  workerPids,
} from '../../../support/workers/worker-rig.js';

const BROKEN = /^(ECONNRESET|EPIPE)$/;
/** This is more than a blob, and more than the buffers of a socket. */
const HUGE = randomBytes(24 * MiB);
const SIZES = [100, 50_000, 3 * MiB];
const ROUNDS = 3;
/** The clients make this many changes at most, however slow a step of the test is. */
const CHANGES_MAX = 2000;

/** Replaces one key again and again, and reads it back. */
class Writer {
  changes = 0;
  stopped = false;
  /** The last content that was acknowledged, and the one that was sent after it. */
  readonly possible: Buffer[] = [];
  readonly outcome: Promise<string>;

  constructor(
    readonly key: string,
    bytes: number,
    readonly way: Pick<Line, 'put' | 'get' | 'worker'>,
  ) {
    this.outcome = outcomeOf(this.#run(bytes));
  }

  async #run(bytes: number): Promise<void> {
    for (; !this.stopped && this.changes < CHANGES_MAX; this.changes++) {
      const data = randomBytes(bytes);
      this.possible.push(data);
      await this.way.put(this.key, data);
      this.possible.splice(0, this.possible.length - 1);
      if (!(await this.way.get(this.key)).equals(data)) throw Object.assign(new Error(), { code: 'other content' });
    }
  }
}

function progressOf(writers: readonly Writer[]): Promise<unknown> {
  const each = (writer: Writer, wanted = Math.min(writer.changes + 2, CHANGES_MAX)): Promise<unknown> => {
    let hasFailed = false;
    void writer.outcome.then(() => (hasFailed = true));
    return until(`${writer.key} changes`, async () => hasFailed || writer.changes >= wanted, 120_000);
  };
  return Promise.all(writers.map((writer) => each(writer)));
}

t.test('a worker that is killed under load', async (t) => {
  const s3 = await S3Pool.create(t, TWO_WORKERS);
  const { pool } = s3;
  await s3.client.send(new CreateBucketCommand({ Bucket }));
  const daemon = await pool.pid();
  const empty = await pool.status();
  const at = (key: string): string => pool.at(Bucket, key);
  const mount = {
    worker: 0,
    put: (key: string, data: Buffer | string) => writeFile(at(key), data),
    get: (key: string) => readFile(at(key)),
  };
  let pids = await workerPids(s3);
  for (let round = 0; round < ROUNDS; round++) {
    const [victim = 0] = pids;
    const writers = [new Writer('mount', 300_000, mount)];
    for (const pid of pids) {
      for (const bytes of SIZES) writers.push(new Writer(`${pid}-${bytes}`, bytes, await Line.to(s3, pid)));
    }
    // The victim also has a draft with stored blobs, and a reader of an object that is deleted.
    const reading = await Line.to(s3, victim);
    const writing = await Line.to(s3, victim);
    await reading.put('deleted', HUGE);
    const { Body } = await reading.client.send(new GetObjectCommand({ Bucket, Key: 'deleted' }));
    await rm(at('deleted'));
    const unfinished = writing.startPut('unfinished', HUGE);
    await progressOf(writers);
    await pool.killPid(victim);
    pids = await replacementOf(s3, victim);
    await progressOf(writers);
    for (const writer of writers) writer.stopped = true;
    t.match(await unfinished.outcome, BROKEN);
    t.match(await outcomeOf(Promise.resolve(Body?.transformToByteArray())), BROKEN);
    await t.rejects(stat(at('unfinished')), { code: 'ENOENT' });
    for (const { key, way, outcome, possible } of writers) {
      // A client whose connection ends between two requests opens another.
      t.match(await outcome, way.worker === victim ? /^(ok|ECONNRESET|EPIPE)$/ : /^ok$/, key);
      const found = await readFile(at(key));
      t.ok(
        possible.some((data) => data.equals(found)),
        'and its last change is whole or absent',
      );
    }
  }
  t.match(await s3.status(), {
    daemon_pid: daemon,
    health: 'good',
    s3: { error: null, workers: { replaced: ROUNDS }, load: { requests: 0 } },
  });
  t.equal(
    (await openFiles(daemon)).filter((name) => name.includes('ostraka-s3-content')).length,
    2,
    'the memory of the dead is closed',
  );
  for (const key of await readdir(at(''))) await rm(at(key));
  await until('all blobs are freed', async () => (await pool.status()).objects === empty.objects, 120_000);
  await until('the space returns', async () => (await pool.status()).used_bytes < empty.used_bytes + 4 * MiB, 120_000);
  t.equal((await pool.ostraka(['check', pool.name], { mayFail: true })).code, 0);
});

t.test('workers of an encrypted pool that fail, hang, cannot start and lose their daemon', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, encrypt: true });
  const s3 = S3Pool.around(t, pool, true);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', ...TWO_WORKERS.s3Arguments]);
  await pool.ostraka(['website', 'enable', pool.name, '--listen', '127.0.0.1:0']);
  const env = { ...pool.env, NODE_OPTIONS: `--import=${new URL('./fault-target.js', import.meta.url).href}` };
  // The files in /proc show the group of a process only while it is dumpable.
  const launcher = ['--regid=1', '--clear-groups', 'choom', '-n', '300', '--', process.execPath, unbundledProgram];
  await run('setpriv', [...launcher, 'mount', pool.name, pool.mountpoint], { env });
  await s3.findEndpoint();
  s3.credentials = await s3.createKey('admin', '--admin');
  await s3.client.send(new CreateBucketCommand({ Bucket }));
  await writeFile(pool.at(Bucket, 'a'), 'a');
  const daemon = await pool.pid();
  const logs = async (): Promise<string> => (await pool.daemonLog()).join('\n');
  const allWorkers = async (): Promise<number[]> => {
    const pids = await pidsOf([pool.root]);
    const commands = await Promise.all(pids.map((pid) => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')));
    return pids.filter((_, at) => commands[at]?.includes('s3-worker'));
  };

  await t.test('a worker has nothing of the pool, and leaves no core dump', async (t) => {
    const pids = await allWorkers();
    t.equal(pids.length, 3);
    for (const pid of pids) {
      t.strictSame(
        (await openFiles(pid)).filter((name) => /ostraka-key|\/dev\/fuse|\/disk\d/.test(name)),
        [],
      );
      t.equal((await stat(`/proc/${pid}/environ`)).gid, 0);
      t.equal(
        Number(await readFile(`/proc/${pid}/oom_score_adj`, 'utf8')),
        300,
        'the kernel does not prefer to kill the daemon',
      );
    }
  });

  await t.test('a TypeError in a handler ends only its worker', async (t) => {
    const [victim = 0, other = 0] = await workerPids(s3);
    const failing = await Line.to(s3, victim);
    const spared = await Line.to(s3, other);
    t.match(await outcomeOf(failing.get('bug!secret-name')), BROKEN);
    t.strictSame([String(await spared.get('a')), await spared.reachesWorker()], ['a', true]);
    t.equal((await replacementOf(s3, victim))[0], other);
    t.match(await logs(), /TypeError.*fault-target.*internal error in an S3 worker/);
    t.match(await logs(), /an S3 worker has ended \(exit code 70\)/);
    t.notMatch(await logs(), /secret-name/);
  });

  await t.test('a stopped worker is replaced', async (t) => {
    const [victim = 0] = await workerPids(s3);
    const line = await Line.to(s3, victim);
    process.kill(victim, 'SIGSTOP');
    const waiting = outcomeOf(line.get('a'));
    t.equal(await outcomeOf(s3.clientFor(s3.credentials).send(new GetObjectCommand({ Bucket, Key: 'a' }))), 'ok');
    await replacementOf(s3, victim);
    t.match(await waiting, BROKEN);
    t.match(await logs(), /an S3 worker has ended \(it did not respond\)/);
  });

  await t.test('the status says so if no worker can start, and connections wait for one', async (t) => {
    const flag = join(pool.root, 'state', 'no-workers');
    await writeFile(flag, '');
    for (const pid of await allWorkers()) await pool.killPid(pid);
    const waiting = outcomeOf(s3.clientFor(s3.credentials).send(new GetObjectCommand({ Bucket, Key: 'a' })));
    const error = /ended while it was starting \(exit code 9\)/;
    await until(
      'both servers report it',
      async () => {
        const report = (await s3.status()).s3;
        return error.test(report?.error ?? '') && error.test(report?.website?.error ?? '');
      },
      120_000,
    );
    t.match(await pool.ostraka(['status', pool.name], { mayFail: true }), { stdout: error });
    t.equal(await readFile(pool.at(Bucket, 'a'), 'utf8'), 'a');
    await rm(flag);
    t.equal(await waiting, 'ok');
    await replacementOf(s3, 0);
    await until('websites are served', async () => (await s3.status()).s3?.website?.error === null, 120_000);
    t.match(await s3.status(), { daemon_pid: daemon, s3: { error: null } });
  });

  await t.test('no worker outlives its daemon', async (t) => {
    const pids = await allWorkers();
    t.equal(pids.length, 3);
    // This one cannot notice that its channel has closed.
    process.kill(pids[0] ?? NaN, 'SIGSTOP');
    await pool.kill9();
    for (const pid of pids) await until('the worker has ended', () => hasEnded(pid));
  });
});
