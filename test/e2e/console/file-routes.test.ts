/** Calls the operator's file routes of a mounted pool, and compares the results with what the mount shows. */
import { randomBytes } from 'node:crypto';
import { chmod, chown, mkdir, open, readdir, readFile, rename, stat, symlink, writeFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { UPLOADS_MAX } from '../../../src/frontend/console/files/uploads.js';
import { exists, TestPool, until } from '../../support/pool.js';
import { FilesClient } from './files-client.js';
import type { VersionPage } from '../../../src/admin/versions/operations.js';

const pool = await TestPool.create(t);
await pool.ostraka(['console', 'enable', pool.name, '--listen', '127.0.0.1:0']);
await pool.mount();
let files = await FilesClient.signIn(pool);
const big = randomBytes(9 * MiB + 5);
const text = (path: string): Promise<string> => readFile(pool.at(path), 'utf8');

await t.test('the mount sees an upload, a replacement and a deletion at once, in a pool without buckets', async (t) => {
  await mkdir(pool.at('home'));
  await chown(pool.at('home'), 1234, 5678);
  t.notOk(await exists(pool.at('home/new')), 'the kernel has cached the name as missing');
  await files.upload('home/new/a.txt', 'first');
  t.equal(await text('home/new/a.txt'), 'first');
  t.match(
    await stat(pool.at('home/new/a.txt')),
    { uid: 1234, gid: 5678, mode: 0o100644 },
    "the file belongs to its directory's owner",
  );
  await t.rejects(files.upload('home/new/a.txt', 'x'), { code: 'EEXIST' });
  await chown(pool.at('home/new/a.txt'), 7, 8);
  await chmod(pool.at('home/new/a.txt'), 0o4700);
  const old = await open(pool.at('home/new/a.txt'));
  await files.upload('home/new/a.txt', 'the second', true);
  t.equal(await text('home/new/a.txt'), 'the second');
  t.match(
    await stat(pool.at('home/new/a.txt')),
    { uid: 7, gid: 8, mode: 0o100700 },
    'a private file stays private, without set-id',
  );
  t.equal(await old.readFile('utf8'), 'first', 'an open file keeps its content');
  await old.close();
  await files.remove('home/new/a.txt');
  t.notOk(await exists(pool.at('home/new/a.txt')));
  await files.call('POST', 'directory', { path: 'home/new/made' });
  t.same(await readdir(pool.at('home/new')), ['made']);
});

await t.test('parts may be repeated, and the file appears only when it is complete', async (t) => {
  const id = await files.begin('big', big.length);
  const part = (start: number, end: number): Promise<unknown> =>
    files.call('PUT', 'upload', { id, offset: start }, big.subarray(start, end));
  await part(0, 3 * MiB);
  await t.rejects(part(4 * MiB, 4 * MiB + 9), { code: 'EINVAL', message: /gap/ });
  await Promise.all([part(2 * MiB, 9 * MiB), part(0, 9 * MiB)]);
  await t.rejects(files.call('POST', 'finish', { id }), { code: 'EINVAL', message: /have arrived/ });
  await t.rejects(files.call('PUT', 'upload', { id, offset: 9 * MiB }, 'too many'), {
    code: 'EINVAL',
    message: /announced/,
  });
  t.notOk(await exists(pool.at('big')));
  await part(9 * MiB, big.length);
  await files.call('POST', 'finish', { id });
  await t.resolves(files.call('POST', 'finish', { id }), 'a browser that has lost the answer may ask again');
  t.ok((await readFile(pool.at('big'))).equals(big));
  t.same(
    await files.read('big', {}, { range: `bytes=${8 * MiB - 3}-${8 * MiB + 3}` }),
    big.subarray(8 * MiB - 3, 8 * MiB + 4),
  );
  await files.upload('empty', '');
  t.equal((await files.read('empty')).length, 0);
});

await t.test(
  'an upload does not replace a file that appeared meanwhile, and unfinished uploads are bounded',
  async (t) => {
    const id = await files.begin('raced', 0);
    await writeFile(pool.at('raced'), 'mine');
    await t.rejects(files.call('POST', 'finish', { id }), { code: 'EEXIST' });
    t.equal(await text('raced'), 'mine');
    const ids = await Promise.all(Array.from({ length: UPLOADS_MAX }, () => files.begin('never', 1)));
    await t.rejects(files.begin('never', 1), { code: 'EAGAIN' });
    await Promise.all(ids.map((each) => files.call('DELETE', 'upload', { id: each })));
    await t.rejects(files.call('PUT', 'upload', { id: ids[0] ?? '', offset: 0 }, 'x'), { code: 'ENOENT' });
  },
);

await t.test('listings have pages and a filter, also in a snapshot, and a tree is removed in steps', async (t) => {
  const names = Array.from({ length: 520 }, (_, at) => `f${String(at).padStart(3, '0')}`);
  await mkdir(pool.at('many/sub'), { recursive: true });
  await Promise.all([...names, 'sub/last'].map((name) => writeFile(pool.at('many', name), name)));
  await files.control({ verb: 'snapshot-create', name: 'before' });
  const check = async (more: Record<string, string>): Promise<void> => {
    const first = await files.list('many', more);
    const second = await files.list('many', { ...more, after: first.next ?? '' });
    t.same(
      [[...first.entries, ...second.entries].map(({ name }) => name), second.next],
      [[...names, 'sub'], undefined],
    );
    t.same(
      (await files.list('many', { ...more, prefix: 'f25', after: 'f257' })).entries.map(({ name }) => name),
      ['f258', 'f259'],
    );
    t.equal((await files.read('many/f007', more)).toString(), 'f007');
  };
  await check({});
  await t.rejects(files.call('DELETE', 'entry', { path: 'many', ino: 1 }), { code: 'ESTALE' });
  t.same(await files.remove('many'), [256, 256, 11]);
  t.notOk(await exists(pool.at('many')));
  await check({ snapshot: 'before' });
  t.ok((await files.read('big', { snapshot: 'before' })).equals(big));
});

await t.test('names are bytes, and symbolic links are shown but never followed', async (t) => {
  const raw = Buffer.concat([Buffer.from(pool.at('odd/ü%')), Buffer.of(0xff)]);
  await files.upload('odd/ü%25%ff', 'raw');
  t.equal(await readFile(raw, 'utf8'), 'raw');
  t.match((await files.list('odd')).entries, [{ name: 'ü%\udcff', size: 3 }]);
  await files.control({ verb: 'snapshot-create', name: 'odd' });
  await files.remove('odd/%c3%bc%25%ff');
  await files.control({
    verb: 'snapshot-restore',
    name: 'odd',
    path: ['odd', 'ü%25%ff'],
    to: ['odd', 'ü%25%ff'],
    escaped: true,
  });
  await until('the file is restored', async () => (await files.list('odd')).entries[0]?.name === 'ü%\udcff');
  await symlink('home', pool.at('link'));
  t.match(await files.entry('link'), { type: 'symlink', target: 'home' });
  await t.rejects(files.read('link'), { code: 'EINVAL' });
  await t.rejects(files.list('link'), { code: 'ENOTDIR' });
  await t.rejects(files.upload('link/x', 'x'), { code: 'ENOTDIR' });
  await files.remove('link');
  t.ok(await exists(pool.at('home/new/made')));
});

await t.test('bad input is refused with its cause', async (t) => {
  for (const path of ['', '..', 'a/../b', 'a//b', 'a%2fb', 'a%00', 'a\0', '100%', '.ostraka/status']) {
    await t.rejects(files.begin(path, 1), { code: 'EINVAL' }, JSON.stringify(path));
  }
  for (const path of ['x'.repeat(256), `${'d/'.repeat(100)}x`]) {
    await t.rejects(files.begin(path, 1), { code: 'ENAMETOOLONG' });
  }
  await t.rejects(files.begin('home', 1, true), { code: 'EISDIR' });
  await t.rejects(files.begin('x', -1), { code: 'EINVAL' });
  await t.rejects(files.begin('x', 10 ** 15 - 1), { code: 'ENOSPC' });
  await t.rejects(files.list('', { snapshot: 'none' }), { code: 'ENOENT' });
  await t.rejects(files.list('', { deleted: '' }), { code: 'EINVAL' });
  t.same((await files.list('', { prefix: '%ff%00', after: '%ff%ff' })).entries, []);
});

await t.test('locks and quotas hold, also against an upload that began earlier', async (t) => {
  await files.upload('kept/locked', 'safe');
  const replacing = await files.begin('kept/locked', 0, true);
  const filling = await files.begin('kept/large', MiB);
  await files.call('PUT', 'upload', { id: filling, offset: 0 }, big.subarray(0, MiB));
  await pool.ostraka(['lock', pool.at('kept/locked'), '--legal-hold', 'on']);
  await pool.ostraka(['quota', 'set', pool.at('kept'), '--bytes', '100K']);
  t.match(await files.entry('kept/locked'), { protection: /legal hold/ });
  await t.rejects(files.call('POST', 'finish', { id: replacing }), { code: 'EPERM' });
  await t.rejects(files.begin('kept/locked', 1, true), { code: 'EPERM' });
  await t.rejects(files.remove('kept'), { code: 'EPERM' });
  await t.rejects(files.call('POST', 'finish', { id: filling }), { code: 'EDQUOT' });
  await t.rejects(files.begin('kept/large', MiB), { code: 'EDQUOT' });
  t.same([await readdir(pool.at('kept')), await text('kept/locked')], [['locked'], 'safe']);
});

await t.test('a versioned bucket keeps what is replaced or deleted, and its directory stays', async (t) => {
  await pool.ostraka(['bucket', 'create', pool.name, 'docs', '--versioning']);
  await files.upload('docs/in/a', 'one');
  await files.upload('docs/in/a', 'two', true);
  await t.rejects(files.upload('docs/%ff', 'x'), { code: 'EILSEQ' });
  await t.rejects(files.remove('docs'), { code: 'EBUSY' });
  await files.remove('docs/in');
  t.match(await files.list('docs/in', { deleted: '' }), {
    bucket: { prefix: 'in/' },
    entries: [{ name: 'a', deleted: true }],
  });
  const { items } = (await files.control({
    verb: 'version-list',
    bucket: 'docs',
    key: 'in/a',
    below: false,
  })) as VersionPage;
  const read = async (id: string): Promise<string> =>
    (await files.send('GET', 'files/version', { bucket: 'docs', key: 'in/a', id })).text();
  t.same(await Promise.all(items.slice(1).map(({ id }) => read(id))), ['two', 'one']);
  await t.rejects(read(items[0]?.id ?? ''), { code: 'ENOENT' });
});

await t.test('downloads and changes are in the audit log', async (t) => {
  const log = (await pool.ostraka(['audit', pool.name, '--admin'])).stdout;
  for (const line of [/file-upload.*\/big/, /file-download.*\/big/, /file-mkdir.*\/made/, /file-delete.*\/many/]) {
    t.match(log, line);
  }
});

await t.test(
  'an answered upload survives a crash, and the routes work with two disks missing and no mount',
  async (t) => {
    await files.upload('last', big);
    await files.call('PUT', 'upload', { id: await files.begin('unfinished', 2 * big.length), offset: 0 }, big);
    await pool.kill9();
    for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.gone`);
    await pool.ostraka(['serve', pool.name]);
    files = await FilesClient.signIn(pool);
    t.ok((await files.read('last')).equals(big));
    await t.rejects(files.read('unfinished'), { code: 'ENOENT' });
    await files.upload('degraded', big);
    t.ok((await files.read('degraded')).equals(big));
    await files.remove('last');
  },
);
