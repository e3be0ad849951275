/** Tests the audit log of a real pool: commands, requests, kill -9, a full system disk, and the absence of secrets. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import type { AuditLine } from '../../../src/admin/monitoring/audit/line.js';
import { readAll } from '../../admin/monitoring/audit/rig.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const s3 = await S3Pool.create(t);
const { pool } = s3;
const folder = join(pool.root, 'state', `${pool.name}.audit`);
const Bucket = 'audited';
const secrets = [s3.credentials.secretAccessKey];

async function audit(...options: string[]): Promise<AuditLine[]> {
  return JSON.parse((await pool.ostraka(['audit', pool.name, '--json', ...options])).stdout) as AuditLine[];
}

const put = (Key: string): Promise<unknown> => s3.client.send(new PutObjectCommand({ Bucket, Key, Body: 'hello' }));
const untilRecorded = (key: string): Promise<void> =>
  until(`${key} is recorded`, async () => (await audit('--prefix', key)).length > 0);

await s3.client.send(new CreateBucketCommand({ Bucket }));

t.test('--follow shows requests and actions as they happen', async (t) => {
  const follower = spawn(process.execPath, [mainProgram, 'audit', pool.name, '--follow'], { env: pool.env });
  t.teardown(async () => {
    follower.kill();
    await once(follower, 'exit');
  });
  let text = '';
  follower.stdout.on('data', (data: Buffer) => (text += data.toString()));
  await until('the earlier lines are shown', async () => text.includes('daemon-start'));
  await put('followed');
  await mkdir(pool.at('limited'));
  await pool.ostraka(['quota', 'set', pool.at('limited'), '--bytes', '1GiB']);
  await until('the new lines are shown', async () => text.includes('audited/followed') && text.includes('quota-set'));
  t.match(text, `quota-set path=${pool.at('limited')} `);
});

t.test('kill -9 loses no administrative action, and the log continues', async (t) => {
  const { accessKeyId, secretAccessKey } = await s3.createKey('alice');
  const alice = s3.clientFor({ accessKeyId, secretAccessKey });
  const swapped = s3.clientFor({ accessKeyId: secretAccessKey.replaceAll('/', ''), secretAccessKey: accessKeyId });
  for (const client of [alice, swapped]) {
    await t.rejects(client.send(new GetObjectCommand({ Bucket, Key: 'followed' })));
  }
  const url = await getSignedUrl(s3.client, new GetObjectCommand({ Bucket, Key: 'followed' }));
  t.equal(await (await fetch(url)).text(), 'hello');
  secrets.push(
    secretAccessKey,
    secretAccessKey.replaceAll('/', ''),
    String(new URL(url).searchParams.get('X-Amz-Signature')),
  );
  await pool.ostraka(['key', 'delete', pool.name, '--', secretAccessKey], { mayFail: true });
  await put('before');
  await untilRecorded('before');
  const writers = Promise.allSettled(
    [1, 2, 3].map(async (writer) => {
      for (let i = 0; i < 2000; i++) await put(`load/${writer}/${i}`);
    }),
  );
  await pool.ostraka(['key', 'delete', pool.name, accessKeyId]);
  await pool.kill9();
  await writers;
  t.match(await audit('--access-key', accessKeyId), [
    { operation: 'key-create', details: { user: 'alice' } },
    { user: 'alice', operation: 'GetObject', result: 'denied', bucket: Bucket, reason: String },
    { operation: 'key-delete', result: 'ok' },
  ]);
  await s3.start();
  await put('after');
  await pool.unmount();
  t.match(await audit('--last', '1', '--user', 'admin'), [{ key: 'after' }], 'a stop writes the last requests');
  const life = (await audit('--admin'))
    .map(({ operation }) => operation)
    .filter((name) => /^(init|s3-|daemon-|stop)/.test(name ?? ''));
  t.same(life, ['init', 's3-enable', 'daemon-start', 'daemon-start', 'stop', 'daemon-exit']);
});

t.test('work on the closed pool is recorded', async (t) => {
  const file = join(pool.root, 'index.ostraka');
  await pool.ostraka(['index', 'export', pool.name, file]);
  await pool.ostraka(['index', 'import', pool.name, file, '--yes']);
  t.match(await audit('--last', '3'), [
    { operation: 'job-start', details: { kind: 'export', options: { path: file } } },
    { operation: 'index-import', result: 'started' },
    { operation: 'index-import', result: 'ok', details: { source: { path: file } } },
  ]);
});

t.test('no file holds a secret', async (t) => {
  const files = await readAll(folder);
  t.equal(files.size, 3);
  for (const [name, text] of files) {
    for (const secret of [...secrets, 'Signature=']) t.notOk(text.includes(secret), name);
  }
});

t.test('requests succeed while the log has no space, and the loss is reported', async (t) => {
  await run('mount', ['-t', 'tmpfs', '-o', 'size=64k,mode=700', 'none', folder]);
  t.teardown(() => run('umount', ['-l', folder]).then(() => undefined));
  await s3.start();
  await until('the start is recorded', async () => (await audit()).length > 0);
  await t.rejects(writeFile(join(folder, 'filler'), Buffer.alloc(128 * 1024)), { code: 'ENOSPC' });
  for (let i = 0; i < 5; i++) await put(`lost/${i}`);
  await until('the status counts the lines', async () => (await s3.status()).audit?.dropped_lines === 5);
  t.match(await s3.status(), { health: 'degraded', problems: [{ code: 'audit', message: /ENOSPC/ }] });
  await rm(join(folder, 'filler'));
  await until('the pool is healthy', async () => (await s3.status()).health === 'good');
  t.match((await s3.status()).messages, [/audit log has dropped 5 lines/]);
  t.match(await audit('--failed'), [{ operation: 'lines-dropped', dropped: 5 }]);
  t.match((await pool.ostraka(['audit', pool.name, '--user', 'admin'])).stderr, /dropped 5 lines/);
  await pool.unmount();
});
