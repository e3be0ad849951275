/** Tests listing, searching and downloading the files of a backup. */
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { directoryPage } from '../../../../../src/copies/backup/restore/browse/directory-page.js';
import { findVersions, type Search } from '../../../../../src/copies/backup/restore/browse/find.js';
import { OpenDirectories } from '../../../../../src/copies/backup/restore/browse/open-directories.js';
import { PathPattern } from '../../../../../src/copies/backup/restore/browse/pattern.js';
import { ArchiveSelection } from '../../../../../src/copies/backup/restore/browse/selection.js';
import { data, file, node, noise, save, type TestBackup, top, TOP } from '../../repository/support.js';
import { backupOf, hardLink, pathsIn, readerOf, withAttributes } from './support.js';

const BIG = noise(1, 3_000_000);
const TREE = [
  top(),
  node(2, 'docs', 'directory'),
  withAttributes(node(3, 'docs', BIG.length, 2), {}, true),
  ...data(BIG),
  hardLink(3, 'same', 2),
  node(4, 'sparse', 1_000_000, 2),
  ...data(Buffer.from('x'), 500_000),
  node(5, 'caf\xe9', 0),
  node(6, '#Plan.TXT', 0),
];

async function found(backup: TestBackup, search: Partial<Search>, reader = readerOf(backup)): Promise<string[]> {
  const names = (await reader.points()).readable.map(({ point }) => point);
  const lines: string[] = [];
  const onGap = (point: string): void => void lines.push(`gap in ${names.indexOf(point)}`);
  const all = { choice: {}, path: undefined, pattern: undefined, onProgress: () => undefined, onGap, ...search };
  for await (const { path, first_point: first, last_point: last } of findVersions(reader, all)) {
    lines.push(`${path} ${names.indexOf(first)}-${names.indexOf(last)}`);
  }
  return lines;
}

t.test('a listing reads no data', async (t) => {
  const backup = await backupOf(TREE);
  let fetched = 0;
  backup.bucket.onRequest = (_request, bytes = 0) => void (fetched += bytes);
  const point = await readerOf(backup).open({});
  fetched = 0;
  t.same(await pathsIn(point, [], 1), ['/#Plan.TXT', '/caf\xe9', '/docs']);
  t.same(await pathsIn(point, ['docs']), ['/docs/docs', '/docs/same', '/docs/sparse']);
  t.same(await pathsIn(point, ['docs', 'docs']), ['/docs/docs']);
  t.same(await pathsIn(point, ['caf\\xe9']), ['/caf\xe9'], 'a name can be typed as it is shown');
  await t.rejects(pathsIn(point, ['absent']), { code: 'ENOENT' });
  t.ok(fetched < BIG.length / 10);
});

t.test('the pages of a directory have each name once', async (t) => {
  const names = Array.from({ length: 1500 }, (_, at) => `${at}\xff`);
  const backup = await backupOf([top(), ...names.map((name, at) => node(at + 2, name, 0))]);
  const point = await readerOf(backup).open({});
  for (const isSorted of [true, false]) {
    const listed: string[] = [];
    for (let after: string | null = ''; after !== null;) {
      const { items, next } = await directoryPage({ ...point, isSorted }, [], after);
      listed.push(...items.map(({ path }) => path.slice(1).replace('\udcff', '\xff')));
      after = next;
    }
    t.same(listed, names.toSorted());
  }
});

t.test('patterns', async (t) => {
  const backup = await backupOf(TREE);
  const matching = (text: string, ignoresCase = false) =>
    found(backup, { pattern: new PathPattern(text, ignoresCase) });
  t.same(await matching('s*e'), ['/docs/same 0-0', '/docs/sparse 0-0']);
  t.same(await matching('/s*e'), []);
  t.same(await matching('./docs/sa?e'), ['/docs/same 0-0']);
  t.same(await matching('DOCS/same', true), ['/docs/same 0-0']);
  t.same(await matching('*.txt'), []);
  t.same(await matching('#*.txt', true), ['/#Plan.TXT 0-0']);
  t.same(await matching('caf*'), ['/caf\udce9 0-0']);
  t.equal((await matching('/docs/')).length, 4);
  t.ok(new PathPattern('Report [final].*', false).matches('/a/Report [final].ods', false));
  for (const odd of ['[', '[z-a]', '(', 'a\\', '\\\\(', '../x']) t.same(await matching(odd), [], odd);
  t.throws(() => new PathPattern(' ', false), { code: 'EINVAL' });
});

t.test('the versions of a file, of which a damaged point hides only its own', async (t) => {
  const withSize = (bytes: number) => [top(), node(2, 'a', bytes)];
  const backup = await backupOf(withSize(1));
  const firstPacks = backup.bucket.keys('packs/');
  const store = await backup.open();
  for (const [at, changes] of [withSize(2), withSize(2), [top()], withSize(2)].entries()) {
    await save(store, `later ${at}`, undefined, changes);
  }
  t.same(await found(backup, { path: ['a'] }), ['/a 0-0', '/a 1-2', '/a 4-4']);
  t.same(await found(backup, { path: ['a'], choice: { at: Infinity } }), ['/a 4-4']);
  for (const key of firstPacks) backup.bucket.objects.delete(key);
  t.same(await found(backup, { path: ['a'] }), ['gap in 0', '/a 1-2', '/a 4-4']);
});

t.test('a search goes on to the successor of a point that expires meanwhile', async (t) => {
  const backup = await backupOf([top(), node(2, 'old', 1)]);
  const reader = readerOf(backup);
  const open = reader.open.bind(reader);
  reader.open = async (choice) => {
    reader.open = open;
    const store = await backup.open();
    const old = await store.points();
    await save(store, 'later', undefined, [top(), node(2, 'new', 1)]);
    await store.expire(old);
    return open(choice);
  };
  t.match(await found(backup, {}, reader), { length: 1, 0: /^\/new / });
});

t.test('a download has the content of links and holes, and fails at a lost range', async (t) => {
  const backup = await backupOf([...TREE, node(7, 'lost', 9), { kind: 'lost', offset: 0, bytes: 9 }]);
  const selection = new ArchiveSelection(await readerOf(backup).open({}), [['docs'], ['lost']], async () => undefined);
  for (const name of ['docs', 'same']) t.ok(BIG.equals(await buffer(selection.read(['docs', name], BIG.length))));
  const sparse = await buffer(selection.read(['docs', 'sparse'], 1_000_000));
  t.ok(sparse.equals(Buffer.alloc(1_000_000).fill('x', 500_000, 500_001)));
  await t.rejects(buffer(selection.read(['lost'], 9)), { code: 'EIO' });
  await selection.close();
});

t.test('a name that no file can have is reported, and not listed', async (t) => {
  const backup = await backupOf([top(), node(2, '..', 'directory'), ...file(3, 'x', noise(1, 5), 2), node(4, 'ok', 0)]);
  t.same(await found(backup, {}), ['gap in 0', '/ok 0-0']);
});

t.test('directories are forgotten once they are left', async (t) => {
  const completed: number[] = [];
  const directories = new OpenDirectories<number>(
    (id) => id === 2,
    (id) => void completed.push(id),
  );
  directories.add(TOP, TOP);
  for (let id = 2; id < 100; id++) {
    directories.enter(TOP);
    directories.add(id, id);
    directories.enter(id);
  }
  t.same(directories.values, [TOP, 2, 99]);
  t.throws(() => directories.enter(3), { code: 'EPROTO' });
  directories.end();
  t.same(completed.slice(-3), [99, 2, TOP]);
});
