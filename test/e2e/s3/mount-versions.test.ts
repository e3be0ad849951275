/** Runs everyday programs in a versioned bucket of a real mount, and reads the versions that they leave. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, ListObjectVersionsCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const Bucket = 'vault';
const SCRIPT = `
echo one > "$1/copied"; cp -p "$1/copied" copied
echo two > "$1/copied"; cp -p "$1/copied" copied
echo more >> copied

echo one > "$1/tree/synced"; rsync -a "$1/tree" .
echo three > "$1/tree/synced"; rsync -a "$1/tree" .
mv tree moved

echo one > edited
sed -i s/one/two/ edited
mv edited edited~; echo three > edited; rm edited~

echo kept > open
exec 3<>open; rm open; printf K >&3; sync /proc/$$/fd/3; cat /proc/$$/fd/3; exec 3>&-

echo leaving > out; mv out ..
! ln copied linked 2>/dev/null
`;

t.test('cp, rsync, mv and editors keep versions under a default retention', async (t) => {
  const { pool, client } = await S3Pool.create(t);
  const source = join(pool.root, 'source');
  await mkdir(join(source, 'tree'), { recursive: true });
  await pool.ostraka(['bucket', 'create', pool.name, Bucket, '--object-lock', '--retention', '1d', '--compliance']);
  await writeFile(join(source, 'script'), `cd "$2"\n${SCRIPT}`);
  t.equal((await run('sh', ['-e', join(source, 'script'), source, pool.at(Bucket)])).stdout, 'Kept\n');

  const { Versions = [], DeleteMarkers = [] } = await client.send(new ListObjectVersionsCommand({ Bucket }));
  const found: Record<string, unknown[]> = {};
  for (const { Key = '', VersionId } of Versions) {
    const { Body, ObjectLockMode } = await client.send(new GetObjectCommand({ Bucket, Key, VersionId }));
    (found[Key] ??= []).push((await Body?.transformToString())?.trim());
    t.equal(ObjectLockMode, 'COMPLIANCE');
  }
  t.same(found, {
    copied: ['two\nmore', 'two', 'one'],
    edited: ['three', 'two', 'one'],
    'edited~': ['two'],
    'moved/synced': ['three'],
    open: ['kept'],
    out: ['leaving'],
    'tree/synced': ['three', 'one'],
  });
  const deleted = DeleteMarkers.flatMap(({ Key, IsLatest }) => (IsLatest === true ? Key : []));
  t.same(deleted, ['edited~', 'open', 'out', 'tree/synced']);

  await pool.ostraka([
    'versions',
    pool.at(`${Bucket}/open`),
    '--restore',
    Versions.find(({ Key }) => Key === 'open')?.VersionId ?? '',
  ]);
  t.equal(await readFile(pool.at(`${Bucket}/open`), 'utf8'), 'kept\n');
  await pool.ostraka(['check', pool.name]);
});
