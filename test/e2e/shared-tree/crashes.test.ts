/** Kills the daemon and cuts the power during uploads (I2, I3, I10, I11), breaks uploads off, and fills the pool. */
import { readdir, readFile, stat } from 'node:fs/promises';
import { PassThrough } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { listMountsAtPath, mountNumber } from '../../../src/frontend/fuse/mount-table.js';
import { MiB } from '../../../src/base/limits.js';
import { MixedPool } from '../../long/faults/mixed-pool.js';
import { cannotResend } from '../../support/place.js';
import { exists, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { byTier, longOnly } from '../../support/tier.js';
import { codeOf, loseTwoDisks, TestBucket } from './bucket.js';
import { UploadLoad } from './upload-load.js';

const served = await S3Pool.create(t);
const { pool } = served;
const bucket = await TestBucket.create(served, 'crashes');

/** Waits until the pool stores nothing but its root and one empty bucket, and checks it. */
async function isEmptyAndClean(t: Test, { pool }: S3Pool): Promise<void> {
  const isEmpty = async (): Promise<boolean> => {
    const { used_bytes, objects } = await pool.status();
    if (used_bytes > 0 || objects > 2) throw new Error(`${used_bytes} bytes in ${objects} inodes`);
    return true;
  };
  await t.resolves(until('all space is free', isEmpty, 60_000));
  const { code, stdout } = await pool.ostraka(['check', pool.name], { mayFail: true });
  t.equal(code, 0, 'check finds nothing', { stdout });
}

/** Waits for the daemon that takes the mount over from the killed one with this pid. */
async function nextDaemon(pid: number): Promise<void> {
  await until(
    'the next daemon serves S3',
    async () => (await pool.pid()) !== pid && (await served.findEndpoint()) !== '',
    60_000,
  );
  // A change is answered only when the kernel knows of all earlier ones.
  await bucket.delete('nothing');
}

/** Starts a PUT that never ends, and resolves when the pool has stored some of it. */
async function startEndlessPut(): Promise<{ readonly abort: () => void; readonly ended: Promise<unknown> }> {
  const Body = new PassThrough();
  const controller = new AbortController();
  const put = new s3.PutObjectCommand({ ...bucket.names('endless'), Body, ContentLength: 100 * MiB });
  const ended = served.client.send(put, { abortSignal: controller.signal }).catch(codeOf);
  for (let i = 0; i < 20; i++) Body.write(Buffer.alloc(MiB, 'endless'));
  await until('a blob is stored', async () => (await pool.status()).used_bytes > 0);
  return { abort: () => controller.abort(), ended };
}

/**
 * Returns the process that sends the notifications of the pool's daemon. It names the mount's device, and is younger
 * than the daemon.
 */
async function waiterPid(): Promise<number> {
  const number = (await listMountsAtPath(pool.mountpoint)).map(mountNumber).at(-1) ?? 0;
  const startOf = async (pid: number): Promise<number> =>
    Number((await readFile(`/proc/${pid}/stat`, 'utf8')).split(') ')[1]?.split(' ')[19]);
  for (const pid of (await readdir('/proc')).map(Number).filter(Number.isInteger)) {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (
      command.endsWith(`ostraka-waiter\0notify\0${number}\0`) &&
      (await startOf(pid)) > (await startOf(await pool.pid()))
    ) {
      return pid;
    }
  }
  throw new Error('the daemon has no waiter');
}

/** Commits a PUT of a key that the kernel has cached as missing, while no notification can be sent. */
async function putUnnotified(
  key: string,
): Promise<{ readonly killWaiter: () => void; readonly answer: Promise<unknown> }> {
  await bucket.put('other', '');
  await Promise.all([exists(bucket.at(key)), readdir(bucket.at())]);
  const waiter = await waiterPid();
  process.kill(waiter, 'SIGSTOP');
  const killWaiter = (): void => void process.kill(waiter, 'SIGKILL');
  const answer = bucket.put(key, 'content').catch(codeOf);
  await until('the PUT is committed', async () => (await bucket.get(key)) !== undefined).catch((error: unknown) => {
    killWaiter();
    throw error;
  });
  return { killWaiter, answer };
}

t.test('a notification is not lost with the process that sends it', async (t) => {
  const { killWaiter, answer } = await putUnnotified('first');
  killWaiter();
  t.same([await answer, await exists(bucket.at('first'))], [undefined, true]);
  for (const key of ['first', 'other']) await bucket.delete(key);
});

t.test('a daemon that takes over sends the notifications of the killed one', { skip: cannotResend() }, async (t) => {
  const { killWaiter, answer } = await putUnnotified('second');
  t.teardown(() => Promise.all(['second', 'other'].map((key) => bucket.delete(key))));
  t.notOk(await exists(bucket.at('second')), 'the kernel has not been told yet');
  const pid = await pool.pid();
  await pool.killPid(pid);
  killWaiter();
  await nextDaemon(pid);
  t.equal(await answer, 'ECONNRESET');
  t.match(await pool.daemonLog().then(String), /took over the mount/);
  t.same([(await stat(bucket.at('second'))).size, (await readdir(bucket.at())).sort()], [7, ['other', 'second']]);
});

async function kills(t: Test, seed: number, rounds: number): Promise<void> {
  const load = new UploadLoad(bucket, seed);
  const endless = await startEndlessPut();
  for (let round = 0; round < rounds; round++) {
    const keepsMount = !cannotResend() && round % 2 === 1;
    const pid = await pool.pid();
    t.same(
      await load.runUntil(() => (keepsMount ? pool.killPid(pid) : pool.kill9())),
      [],
      `round ${round}: no request failed before`,
    );
    await (keepsMount ? nextDaemon(pid) : served.start());
    t.same(await load.verify(), [], `round ${round}: after ${load.acknowledged.changes} changes`);
  }
  await endless.ended;
  await load.clear();
}

t.test('kill -9 during uploads', async (t) => {
  await kills(t, 1, byTier(1, 8));
  await isEmptyAndClean(t, served);
});

t.test('broken and aborted uploads free their space', { skip: longOnly }, async (t) => {
  const { abort, ended } = await startEndlessPut();
  abort();
  await ended;
  const id = await bucket.startUpload('aborted');
  for (const number of [1, 2, 1]) await bucket.putPart('aborted', id, number, Buffer.alloc(MiB, number));
  await bucket.abort('aborted', id);
  await isEmptyAndClean(t, served);
});

t.test('kill -9 with two disks missing', { skip: longOnly }, async (t) => {
  await loseTwoDisks(served);
  await kills(t, 2, 4);
  await t.resolves(until('all space is free', async () => (await pool.status()).used_bytes === 0, 60_000));
});

t.test('power cuts during uploads', { skip: longOnly }, async (t) => {
  const looped = await S3Pool.create(t, { loopBytes: 300 * MiB });
  const load = new UploadLoad(await TestBucket.create(looped, 'cuts'), 3);
  for (let round = 0; round < 5; round++) {
    t.same(await load.runUntil(() => looped.pool.cutPower()), [], `round ${round}: no request failed before`);
    await looped.start();
    t.same(await load.verify(), [], `round ${round}: after ${load.acknowledged.changes} changes`);
  }
  await load.clear();
  await isEmptyAndClean(t, looped);
});

t.test(
  'power cuts during uploads and their conversion, on an encrypted, compressed pool',
  { skip: longOnly },
  async (t) => {
    const looped = await S3Pool.create(t, { loopBytes: 300 * MiB, encrypt: true });
    const mixed = await MixedPool.around(looped.pool);
    const cuts = await TestBucket.create(looped, 'cuts');
    const load = new UploadLoad(cuts, 4);
    const cut = (): Promise<void> => mixed.convert(cuts.at()).then(() => looped.pool.cutPower());
    for (let round = 0; round < 3; round++) {
      t.same(await load.runUntil(cut), [], `round ${round}: no request failed before`);
      await looped.start();
      t.same(
        [await load.verify(), await mixed.verify()],
        [[], []],
        `round ${round}: after ${load.acknowledged.changes} changes`,
      );
    }
    await load.clear();
    await mixed.remove();
    await isEmptyAndClean(t, looped);
  },
);

t.test('a full pool refuses uploads, and takes them again after deletions', { skip: longOnly }, async (t) => {
  const small = await S3Pool.create(t, { disks: 3, loopBytes: 96 * MiB });
  const full = await TestBucket.create(small, 'full');
  const content = Buffer.alloc(6 * MiB, 'content');
  const id = await full.startUpload('parts');
  await full.putPart('parts', id, 1, content);
  const fill = async (prefix: string, bytes: number): Promise<number> => {
    for (let count = 0; count < 5000; count++) {
      const code = await full.put(`${prefix}/${count}`, content.subarray(0, bytes)).catch(codeOf);
      if (code === undefined) continue;
      t.same(
        [code, await full.get(`${prefix}/${count}`)],
        ['InsufficientStorage', undefined],
        `the pool is full after ${count} objects`,
      );
      return count;
    }
    throw new Error('the pool does not fill');
  };
  const first = await fill('large', content.length);
  await fill('small', 100_000);
  await t.rejects(full.putPart('parts', id, 2, content), { name: 'InsufficientStorage' });
  await t.rejects(full.put('large/0', Buffer.alloc(content.length)), { name: 'InsufficientStorage' });
  t.ok((await full.get('large/0'))?.content.equals(content), 'a refused PUT leaves the old object');
  await full.abort('parts', id);
  for (const key of (await full.sizes()).keys()) await full.delete(key);
  t.ok((await fill('again', content.length)) >= first - 1, 'about as much fits again, at once');
  for (const key of (await full.sizes()).keys()) await full.delete(key);
  await isEmptyAndClean(t, small);
});

t.test('a mount with fuse-native makes the buckets read-only', { skip: longOnly }, async (t) => {
  const other = await S3Pool.create(t, { disks: 3 });
  const shown = await TestBucket.create(other, 'shown');
  await shown.put('key', 'old');
  await other.pool.unmount();
  await other.pool.mount('--binding', 'fuse-native');
  await other.findEndpoint();
  await t.rejects(shown.put('key', 'new'), { name: 'ServiceUnavailable', message: /fuse-native/ });
  t.same([String(await shown.read('key')), String((await shown.get('key'))?.content)], ['old', 'old']);
});
