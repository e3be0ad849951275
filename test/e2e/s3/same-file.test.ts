/** Tests that S3 and a real mount show the same file, whichever of them has changed it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, opendir, readdir, rm, symlink, writeFile } from 'node:fs/promises';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const { pool, client } = await S3Pool.create(t);
const Bucket = 'shared';
await pool.ostraka(['bucket', 'create', pool.name, Bucket, '--versioning']);
const Metadata = { mtime: '1577836800', md5chksum: 'old', author: 'ann' };
const put = (Key: string) => client.send(new PutObjectCommand({ Bucket, Key, Body: 'old', Metadata }));
const metadataOf = async (Key: string, VersionId?: string) => {
  const object = await client.send(new GetObjectCommand({ Bucket, Key, VersionId }));
  await object.Body?.transformToString();
  return object.Metadata;
};

await t.test('an edit drops the metadata that describes the old content', async (t) => {
  const { VersionId } = await put('edited');
  await appendFile(pool.at(Bucket, 'edited'), 'new');
  t.strictSame([await metadataOf('edited'), await metadataOf('edited', VersionId)], [{ author: 'ann' }, Metadata]);
  t.notMatch((await run('getfattr', ['-d', pool.at(Bucket, 'edited')])).stdout, 'mtime');

  await put('saved');
  await run('sh', ['-c', 'cp -a saved ../next && echo new >> ../next && mv ../next saved'], { cwd: pool.at(Bucket) });
  t.strictSame(await metadataOf('saved'), { author: 'ann' }, 'also by an editor that copies the attributes');
});

for (const files of [5, 3000]) {
  await t.test(`a listing of ${files} files ends although each is created again`, async (t) => {
    const directory = pool.at(`listed-${files}`);
    await mkdir(directory);
    for (let number = 0; number < files; number++) await writeFile(`${directory}/${number}`, '');
    let seen = 0;
    for await (const { name } of await opendir(directory, { bufferSize: 1 })) {
      seen++;
      if (seen > files) break;
      await rm(`${directory}/${name}`);
      await writeFile(`${directory}/${name}`, '');
    }
    t.same([seen, (await readdir(directory)).length], [files, files]);
  });
}

const HOLD_LEASE = `
import fcntl, os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
fcntl.fcntl(os.open(sys.argv[1], os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_RDLCK)
print("held", flush=True)
sys.exit(signal.sigtimedwait([signal.SIGIO], 60) is None)
`;

await t.test('a PUT breaks a lease, as of an NFS server', { skip: process.getuid?.() !== 0 }, async (t) => {
  await put('leased');
  const holder = spawn('python3', ['-c', HOLD_LEASE, pool.at(Bucket, 'leased')], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(holder, 'close');
  await once(holder.stdout, 'data');
  await put('leased');
  t.same(await ended, [0, null]);
});

await t.test('"bucket show" counts the files that are no objects', async (t) => {
  await pool.ostraka(['bucket', 'create', pool.name, 'odd']);
  await symlink('elsewhere', pool.at('odd', 'link'));
  await writeFile(Buffer.from(`${pool.at('odd')}/caf\xe9`, 'latin1'), '');
  t.match((await pool.ostraka(['bucket', 'show', pool.name, 'odd'])).stdout, /not in S3 +2 files/);
});
