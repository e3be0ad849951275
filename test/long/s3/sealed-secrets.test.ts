/** Follows one key through the commands that replace a pool's daemon, disks, index and machine. */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ListBucketsCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const credentials = { accessKeyId: 'ann@example.com', secretAccessKey: 'a secret/with+marks' };

t.test('a key keeps working, and no file has its secret', async (t) => {
  const pool = await TestPool.create(t);
  const { name, disks, root } = pool;
  const s3 = S3Pool.around(t, pool, false);
  const client = s3.clientFor(credentials);
  const expectKey = async (when: string): Promise<void> => {
    await s3.findEndpoint();
    t.same((await client.send(new ListBucketsCommand({}))).Buckets, [], when);
    const search = ['-rlF', '--devices=skip', '--exclude=ostraka.reserve', credentials.secretAccessKey, root];
    t.equal((await run('grep', search, { mayFail: true })).stdout, '');
  };
  const serve = async (): Promise<void> => {
    await pool.ostraka(['s3', 'enable', name, '--listen', '127.0.0.1:0']);
    await s3.start();
  };
  await serve();
  const file = join(root, 'secret');
  const exported = join(root, 'export');
  const added = join(root, 'added');
  await writeFile(file, `${credentials.secretAccessKey}\r\n`);
  const { stdout } = await pool.ostraka([
    'key',
    'create',
    name,
    'ann',
    '--access-key',
    credentials.accessKeyId,
    '--secret-file',
    file,
  ]);
  t.notMatch(stdout, credentials.secretAccessKey);
  await rm(file);
  const killed = await pool.pid();
  await pool.killPid(killed);
  await until(
    'the keeper has started another daemon',
    async () => {
      const { daemon_pid: pid, s3: server } = await s3.status().catch(() => ({ daemon_pid: killed, s3: null }));
      return pid !== killed && typeof server?.endpoint === 'string';
    },
    120_000,
  );
  await expectKey('after kill -9');
  await pool.ostraka(['restart', name]);
  await expectKey('after a handover');
  await mkdir(added);
  await pool.ostraka(['disk', 'replace', name, disks[5] ?? '', added, '--watch']);
  await pool.ostraka(['disk', 'remove', name, disks[5] ?? '']);
  await pool.ostraka(['index', 'export', name, exported]);
  await pool.unmount();

  await pool.ostraka(['index', 'import', name, exported, '--yes']);
  await s3.start();
  await expectKey('after an import of the index');
  await pool.unmount();

  // Only the first disk and the new one still have their shares.
  const left = [...disks.slice(0, 3), added];
  for (const path of [join(root, 'config'), join(root, 'state'), ...disks.slice(3, 5)]) {
    await rm(path, { recursive: true });
  }
  for (const disk of disks.slice(1, 3)) await rm(join(disk, 'ostraka.share'));
  for (const disk of left) await rm(join(disk, 'quorum'), { recursive: true, force: true });
  await pool.ostraka(['import', '--disk', ...left]);
  await pool.ostraka(['recover', name, '--from-index-backup', exported, '--yes']);
  await serve();
  await expectKey('after a recovery on a new machine, with two disks missing');
  await pool.unmount();
  for (const folder of [...left, join(root, 'config')]) t.match((await readdir(folder)).join(), /\.share/);
});
