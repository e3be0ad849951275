/** Renames files and downloads folders through the console's routes. Python's zipfile reads the archives. */
import { createHash, randomBytes } from 'node:crypto';
import { chmod, mkdir, open, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import t from 'tap';
import type { VersionPage } from '../../../src/admin/versions/operations.js';
import { GiB, MiB } from '../../../src/base/limits.js';
import { FilesClient } from '../../e2e/console/files-client.js';
import { exists, TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const pool = await TestPool.create(t);
await pool.ostraka(['console', 'enable', pool.name, '--listen', '127.0.0.1:0']);
await pool.mount();
await mkdir(pool.scratch());
let files = await FilesClient.signIn(pool);
const text = (path: string): Promise<string> => readFile(pool.at(path), 'utf8');
const digest = (data: string | Buffer): string => createHash('sha256').update(data).digest('hex');
const big = randomBytes(9 * MiB + 5);

const READER = `
import hashlib, json, sys, zipfile
with zipfile.ZipFile(sys.argv[1]) as z:
    print(json.dumps({i.filename: '%o %s' % (i.external_attr >> 16, hashlib.file_digest(z.open(i), 'sha256').hexdigest()) for i in z.infolist()}))`;

/** Returns the mode and the digest of each member. */
async function members(archive: Buffer): Promise<Record<string, string>> {
  await writeFile(pool.scratch('archive.zip'), archive);
  const { stdout } = await run('/usr/bin/python3', ['-c', READER, pool.scratch('archive.zip')], { limitMs: 600_000 });
  await rm(pool.scratch('archive.zip'));
  return JSON.parse(stdout) as Record<string, string>;
}

await t.test('the mount sees a rename and a move at once, and nothing is replaced', async (t) => {
  await files.upload('a/in/one', '1');
  await files.upload('b/two', '2');
  await mkdir(pool.at('empty'));
  t.same([await text('a/in/one'), await exists(pool.at('b/moved'))], ['1', false], 'the kernel has cached both names');
  const writer = await open(pool.at('a/in/log'), 'w');
  await files.rename('a/in', 'b/moved');
  await writer.write('later');
  await writer.close();
  t.same(
    [await readdir(pool.at('a')), await exists(pool.at('a/in/one')), await text('b/moved/log')],
    [[], false, 'later'],
  );
  await t.rejects(files.rename('b/two', 'b/moved/one'), { code: 'EEXIST' });
  await t.rejects(files.rename('b', 'empty'), { code: 'EEXIST' });
  await t.rejects(files.rename('b', 'b/moved/b'), { code: 'EINVAL' });
  await t.rejects(files.rename('b/two', 'missing/two'), { code: 'ENOENT' });
  await symlink('a', pool.at('link'));
  await t.rejects(files.rename('b/two', 'link/two'), { code: 'ENOTDIR' });
  for (const to of ['', '..', '.ostraka', 'a%2fb']) {
    await t.rejects(files.rename('b/two', to), { code: 'EINVAL' }, JSON.stringify(to));
  }
  await t.rejects(files.call('POST', 'rename', { path: 'b/two', to: 'x', ino: 1 }), { code: 'ESTALE' });
  t.same([await text('b/two'), await text('b/moved/one')], ['2', '1']);
  t.match((await pool.ostraka(['audit', pool.name, '--admin'])).stdout, /file-rename.*\/a\/in.*\/b\/moved/);
});

await t.test('locks, quotas and buckets apply to a rename', async (t) => {
  await files.upload('kept/locked', 'safe');
  await files.upload('large', big);
  await pool.ostraka(['lock', pool.at('kept/locked'), '--legal-hold', 'on']);
  await pool.ostraka(['quota', 'set', pool.at('empty'), '--bytes', '100K']);
  for (const path of ['kept/locked', 'kept']) await t.rejects(files.rename(path, 'free'), { code: 'EPERM' }, path);
  await t.rejects(files.rename('large', 'empty/large'), { code: 'EDQUOT' });
  for (const bucket of ['docs', 'other']) await pool.ostraka(['bucket', 'create', pool.name, bucket, '--versioning']);
  await t.rejects(files.rename('other', 'docs/other'), { code: 'EBUSY' });
  await files.upload('docs/old', 'one');
  const versions = async (key: string) =>
    ((await files.control({ verb: 'version-list', bucket: 'docs', key, below: false })) as VersionPage).items;
  // As on the mount, only a version that was shown must stay.
  t.equal((await versions('old')).length, 1);
  await files.rename('docs/old', 'docs/new');
  t.match(await versions('old'), [{ delete_marker: true }, { size: 3 }], 'the old key keeps its version');
  t.match(await versions('new'), [{ size: 3, latest: true }]);
  await t.rejects(files.rename('docs/new', 'outside'), { code: 'EXDEV' });
});

await t.test('an archive has the files, the empty folders and the links, also in a snapshot', async (t) => {
  for (const path of ['tree/deep/big', 'tree/ü%ff', 'tree/..\\evil', 'tree/C:x']) {
    await files.upload(path, path.endsWith('big') ? big : 'x');
  }
  await files.upload('tree/nothing', '');
  await files.call('POST', 'directory', { path: 'tree/empty' });
  await chmod(pool.at('tree/deep/big'), 0o4700);
  await symlink('../b', pool.at('tree/link'));
  await run('mkfifo', [pool.at('tree/pipe')]);
  const folder = `40755 ${digest('')}`;
  const small = `100644 ${digest('x')}`;
  const expected = {
    'deep/': folder,
    'empty/': folder,
    'deep/big': `100700 ${digest(big)}`,
    nothing: `100644 ${digest('')}`,
    'ü%FF': small,
    '..%5Cevil': small,
    'C%3Ax': small,
    link: `120777 ${digest('../b')}`,
  };
  t.same(await members(await files.archive('tree', {}, { range: 'bytes=5-' })), expected);
  await files.control({ verb: 'snapshot-create', name: 'before' });
  await files.remove('tree/deep');
  t.same(await members(await files.archive('tree', { snapshot: 'before' })), expected);
  t.same(await members(await files.archive('empty')), {});
  await t.rejects(files.archive('link'), { code: 'ENOTDIR' });
  await files.upload('tree/ü%25FF', 'x');
  await t.rejects(files.call('GET', 'archive-check', { path: 'tree' }), { code: 'EEXIST' });
});

await t.test('many entries need neither deep recursion nor another length', async (t) => {
  await files.upload('many/0', 'first');
  await run('sh', ['-c', 'seq -f folder-%g 6000 | xargs mkdir'], { cwd: pool.at('many') });
  t.equal(Object.keys(await members(await files.archive('many'))).length, 6001);
});

await t.test('a file above 4 GiB needs little memory, and abandoned downloads free their places', async (t) => {
  await files.upload('huge/z', 'last');
  const file = await open(pool.at('huge/sparse'), 'w');
  await file.write('end', 4 * GiB);
  await file.close();
  const begin = () => files.send('GET', 'files/archive', { path: 'huge' });
  const held = [await begin(), await begin(), await begin(), await begin()];
  await t.rejects(begin(), { code: 'EAGAIN' });
  for (const { body } of held) await body?.cancel();
  await until('a place is free', () => files.archive('empty').then(Boolean, () => false));
  const before = (await pool.memory()).peakBytes;
  const { body } = await begin();
  // The copy keeps the holes, so that the test needs no space for them.
  const copy = await open(pool.scratch('huge.zip'), 'w');
  const zeros = Buffer.alloc(MiB);
  let at = 0;
  for await (const piece of body as AsyncIterable<Uint8Array>) {
    if (!zeros.subarray(0, piece.length).equals(piece)) await copy.write(piece, 0, piece.length, at);
    at += piece.length;
  }
  await copy.close();
  const { stdout } = await run('/usr/bin/python3', ['-c', READER, pool.scratch('huge.zip')], { limitMs: 600_000 });
  t.match(JSON.parse(stdout), { sparse: /^100644/, z: digest('last') });
  t.ok((await pool.memory()).peakBytes - before < 256 * MiB);
});

await t.test('a file that cannot be read breaks the download', async (t) => {
  await files.upload('lost/b', big);
  await pool.unmount();
  for (const disk of pool.disks) {
    await run('sh', ['-c', 'find segments -type f -size +1M -exec truncate -s 4096 {} +'], { cwd: disk });
  }
  await pool.mount();
  files = await FilesClient.signIn(pool);
  await t.rejects(readFile(pool.at('lost/b')), { code: 'EIO' });
  // A large file comes first, so that the response has begun when the damage is met.
  await files.upload('lost/a', big);
  const response = await files.send('GET', 'files/archive', { path: 'lost' });
  await t.rejects(response.arrayBuffer(), { message: 'terminated' });
  t.ok((await files.read('lost/a')).equals(big), 'the daemon still serves');
});
