/** Runs `ostraka upload`, and expiry by age, on a served pool whose clock the test shifts by days. */
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as sdk from '@aws-sdk/client-s3';
import t from 'tap';
import type { LifecycleAction } from '../../../src/pool/lifecycle/lifecycle-report.js';
import { TestPool, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import type { UploadReport } from '../../../src/admin/uploads/operations.js';

const DAY_SECONDS = 86_400;

const pool = await TestPool.create(t);
const s3 = S3Pool.around(t, pool, false);
const clockFile = join(pool.root, 'clock');
/** The test begins at noon in UTC, so that it crosses no midnight by itself. */
const toNoonSeconds = DAY_SECONDS / 2 - (Math.floor(Date.now() / 1000) % DAY_SECONDS);
let shiftSeconds = 0;

/** Sets the clock to noon of a day. A period of N days from day 0 has ended on day N + 1. */
async function goTo(day: number): Promise<void> {
  shiftSeconds = toNoonSeconds + day * DAY_SECONDS;
  await writeFile(`${clockFile}.new`, String(shiftSeconds));
  await rename(`${clockFile}.new`, clockFile);
}

/**
 * Each request needs a new client, because a client adjusts its offset to the `Date` header, which Node does not shift.
 */
const client = (): sdk.S3Client => s3.clientFor({ ...s3.credentials }, { systemClockOffset: shiftSeconds * 1000 });

/** Splits a command at its spaces, and puts the pool after the verbs. */
const words = (command: string): string[] => command.split(' ').toSpliced(2, 0, pool.name);
const text = async (command: string): Promise<string> => (await pool.ostraka(words(command))).stdout;
const items = async (command: string): Promise<unknown> => JSON.parse(await text(`${command} --json`)) as unknown;
const uploads = async (command = 'upload list'): Promise<UploadReport[]> => (await items(command)) as UploadReport[];
const keysOf = (reports: readonly UploadReport[]): string[] => reports.map(({ key }) => key);

/** Starts an upload with one part, and returns a function that sends another. */
async function start(Bucket: string, Key: string): Promise<() => Promise<unknown>> {
  const { UploadId } = await client().send(new sdk.CreateMultipartUploadCommand({ Bucket, Key }));
  let PartNumber = 0;
  const send = (): Promise<unknown> => {
    PartNumber++;
    return client().send(new sdk.UploadPartCommand({ Bucket, Key, UploadId, PartNumber, Body: Buffer.alloc(200_000) }));
  };
  await send();
  return send;
}

/** Returns the keys of all versions and uploads. */
async function stored(): Promise<string> {
  const keys: string[] = [];
  for (const Bucket of ['logs', 'history', 'plain']) {
    const { Versions = [] } = await client().send(new sdk.ListObjectVersionsCommand({ Bucket }));
    const { Uploads = [] } = await client().send(new sdk.ListMultipartUploadsCommand({ Bucket }));
    keys.push(...[...Versions, ...Uploads].map(({ Key = '' }) => Key));
  }
  return keys.join(' ');
}

await goTo(0);
pool.env.SHIFTED_CLOCK_FILE = clockFile;
pool.env.NODE_OPTIONS = `--import=${new URL('./shifted-clock.js', import.meta.url).href}`;
await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0']);
await s3.start();
s3.credentials = await s3.createKey('admin', '--admin');
for (const bucket of ['logs', 'history --versioning', 'plain']) await text(`bucket create ${bucket}`);

await t.test('uploads are shown, listed and aborted', async (t) => {
  t.match((await pool.ostraka(['settings', pool.name])).stdout, /upload-expiry\W+7d/, 'a new pool expires them');
  for (const key of ['a', 'b/1', 'b/2', 'c']) await start('plain', key);
  const [first] = await uploads();
  t.match(first, { bucket: 'plain', key: 'a', initiator: 'admin', parts: 1, bytes: 200_000 });
  const summary = { count: 4, bytes: 800_000, oldest_at: first?.started_at };
  t.strictSame((await s3.status()).uploads, summary);
  t.match(await pool.json(words('bucket show plain')), { uploads: summary });
  t.match(await pool.json(words('bucket show logs')), { uploads: { count: 0 } });
  t.match((await pool.ostraka(['status', pool.name])).stdout, /uploads\W+4 unfinished/);
  t.match(await text('upload list plain --prefix c'), /^OBJECT.*\nplain\/c .* 1 +admin .*\n$/);
  for (const [command, message] of Object.entries({
    plain: /give either/,
    'plain 17': /no upload "17"/,
    'plain --idle soon': /--idle/,
  })) {
    t.match(await pool.ostraka(words(`upload abort ${command}`), { mayFail: true }), { stderr: message }, command);
  }
  t.strictSame(await uploads('upload abort plain --idle 1h'), []);
  t.strictSame(keysOf(await uploads(`upload abort plain ${first?.id ?? ''}`)), ['a']);
  t.match(await text('upload abort plain --prefix b/ --all'), '2 uploads aborted');
  await goTo(0.1);
  t.strictSame(keysOf(await uploads('upload abort plain --idle 1h')), ['c']);
  await goTo(0);
  t.equal(await stored(), '');
  t.match((await pool.ostraka(['audit', pool.name, '--operation', 'upload-abort'])).stdout, 'b/2');
});

await t.test('objects, versions and uploads expire on their days', async (t) => {
  await text('lifecycle set logs old --prefix old --expire 3d');
  await text('lifecycle set logs parts --prefix ruled --abort-uploads 2d');
  await text('lifecycle set history older --expire-noncurrent 5d');
  for (const [Bucket, Key] of ['logs/kept', 'logs/old', 'history/doc', 'history/doc'].map((path) => path.split('/'))) {
    await client().send(new sdk.PutObjectCommand({ Bucket, Key, Body: 'text' }));
  }
  await start('logs', 'ruled');
  await start('plain', 'idle');
  const sendPart = await start('plain', 'busy');
  const planned = (await items('lifecycle run --dry-run --at 9d')) as LifecycleAction[];
  t.strictSame(
    planned.map(({ action, key, rule }) => `${action} ${key} ${rule}`),
    ['remove doc older', 'expire old old', 'abort ruled parts', 'abort busy upload-expiry', 'abort idle upload-expiry'],
  );
  const days = [
    [2, 'kept old ruled doc doc busy idle'],
    [3, 'kept old doc doc busy idle'],
    [4, 'kept doc doc busy idle'],
    [5, 'kept doc doc busy idle'],
    [6, 'kept doc busy idle'],
    [7, 'kept doc busy idle'],
    [8, 'kept doc busy'],
  ] as const;
  for (const [day, expected] of days) {
    await goTo(day);
    await text('lifecycle run');
    t.equal(await stored(), expected, `day ${day}`);
    if (day === 6) await sendPart();
  }
});

await t.test('the daemon expires them by itself, after it was killed', async (t) => {
  await client().send(new sdk.PutObjectCommand({ Bucket: 'logs', Key: 'old', Body: 'text' }));
  await client().send(new sdk.PutObjectCommand({ Bucket: 'history', Key: 'doc', Body: 'text' }));
  await start('logs', 'ruled');
  await pool.kill9();
  await s3.start();
  await goTo(14);
  await until('the pass', async () => (await stored()) === 'kept doc', 180_000, 1000);
  t.match((await s3.status()).uploads, { count: 0, bytes: 0 });
  await pool.unmount();
  t.match((await pool.ostraka(['audit', pool.name, '--operation', 'Lifecycle'])).stdout, /busy.*upload-expiry/);
  t.match(await pool.ostraka(['check', pool.name]), { code: 0 });
});
