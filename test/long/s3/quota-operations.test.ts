/**
 * Follows the usage of an S3 user and a uid through the operations on a whole pool, and tries the ways around a quota
 * in the mount.
 */
import { chmod, chown, mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DeleteObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { QuotaUsage } from '../../../src/admin/monitoring/api/quota-report.js';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const MiB = 1 << 20;
const s3 = await S3Pool.create(t, { disks: 3 });
const { pool } = s3;
/** Splits a command at its spaces, and puts the pool after the verbs. */
const text = async (command: string): Promise<string> =>
  (await pool.ostraka(command.split(' ').toSpliced(2, 0, pool.name))).stdout;
const used = async (holder: string): Promise<number | undefined> =>
  (JSON.parse(await text(`quota show ${holder} --json`)) as QuotaUsage[])[0]?.bytes_used;
const ann = s3.clientFor(await s3.createKey('ann', '--policy', 'read-write'));
const put = (Bucket: string, Key: string, bytes: number) =>
  ann.send(new PutObjectCommand({ Bucket, Key, Body: Buffer.alloc(bytes, 1) }));
const check = () => pool.ostraka(['check', pool.name]);

await t.test(
  'a first quota counts what its user already stores, also if that is locked or in a snapshot',
  async (t) => {
    await text('bucket create own --owner ann');
    await text('bucket create vault --owner ann --object-lock --retention 30d');
    await put('own', 'a/b', 3000);
    for (const bytes of [100, 200]) await put('vault', 'c', bytes);
    await text('snapshot create early');
    await text('quota set --user ann --bytes 5000');
    t.equal(await used('--user ann'), 3300);
    await t.rejects(put('own', 'more', 2000), { name: 'QuotaExceeded' });
    await check();
  },
);

await t.test('a rollback works in a full quota, and its files count again', async (t) => {
  await text('snapshot create late');
  for (const snapshot of ['late', 'early']) {
    await ann.send(new DeleteObjectCommand({ Bucket: 'own', Key: 'a/b' }));
    await put('own', '0', 4700);
    await text(`snapshot rollback ${snapshot} --yes`);
    // The earlier snapshot has no writers.
    if (snapshot === 'early') {
      for (const command of ['clear --user ann', 'set --user ann --bytes 5000']) await text(`quota ${command}`);
    }
    t.equal(await used('--user ann'), 3300, snapshot);
    await check();
  }
});

await t.test('the mount has no way around the quota of a uid, and deletes above it', async (t) => {
  await mkdir(pool.at('open'));
  await chmod(pool.at('open'), 0o777);
  await writeFile(pool.at('open', 'mine'), Buffer.alloc(MiB, 1));
  await chown(pool.at('open', 'mine'), 1, 1);
  await text('quota set --uid 1 --bytes 1500K');
  const python = (code: string): string => `python3 -c "import os; ${code}"`;
  const unnamed = "f = os.open('x', os.O_CREAT | os.O_RDWR); os.fchown(f, 1, 1); os.unlink('x')";
  for (const way of [
    'touch x; chown 1 x; cp --reflink=auto mine x',
    'touch x; chown 1 x; fallocate -l 1M x; dd if=mine of=x bs=1M conv=notrunc,fsync',
    'ln mine x; dd if=/dev/zero of=x bs=64K count=99 oflag=append conv=notrunc,fsync',
    'cp mine x; chown 1 x',
    python(`${unnamed}; os.write(f, b'x' * ${MiB}); os.fsync(f)`),
  ]) {
    t.match((await run('sh', ['-c', way], { cwd: pool.at('open'), mayFail: true })).stderr, /Disk quota exceeded/, way);
    await rm(pool.at('open', 'x'), { force: true });
    await run('truncate', ['-s', '1M', pool.at('open', 'mine')]);
  }
  await text('quota set --uid 1 --bytes 1 --inodes 0');
  await run('sh', ['-c', 'mv mine moved && truncate -s 1000 moved'], { cwd: pool.at('open') });
  t.equal(await used('--uid 1'), 1000);
  await text('bucket create kept --owner ann --versioning');
  await run('sh', ['-c', 'mkdir d && echo x > d/f && chown -R 2 d'], { cwd: pool.at('kept') });
  await text('quota set --uid 2 --bytes 0 --inodes 0');
  await t.resolves(rm(pool.at('kept', 'd'), { recursive: true }), 'also in a bucket that keeps the file as a version');
  const listed = async (more: string) => (JSON.parse(await text(`quota list --json${more}`)) as unknown[]).length;
  t.strictSame([await listed(''), await listed(' --all')], [0, 3], 'a program that expects paths gets no owners');
  await check();
});

await t.test('a replica, a restart and a recovery keep the usage right', async (t) => {
  await text('snapshot create sent');
  const ostraka = `${process.execPath} ${mainProgram}`;
  const transfer = `${ostraka} send ${pool.name} sent --path /open > stream && ${ostraka} receive ${pool.name} --into copy < stream`;
  await run('sh', ['-c', transfer], { cwd: pool.root, env: pool.env });
  const both = async () => [await used('--user ann'), await used('--uid 1')];
  t.strictSame(await both(), [3300, 2000]);
  await pool.ostraka(['restart', pool.name]);
  t.strictSame(await both(), [3300, 2000]);
  await text('index backup');
  await pool.unmount();
  for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true, force: true });
  await pool.ostraka(['recover', pool.name, '--from-index-backup', 'latest', '--yes']);
  await s3.start();
  t.strictSame(await both(), [3300, 2000]);
  await t.rejects(put('own', 'more', 2000), { name: 'QuotaExceeded' });
  await check();
});
