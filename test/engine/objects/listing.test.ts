/**
 * Tests that every key can be stored, listed in order and deleted, by comparing random operations with a sorted list.
 */
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import { checkRows } from '../namespace/check.js';
import { countScanned, root, writeFile } from '../namespace/fixture.js';
import { BucketRig, byBytes } from './fixture.js';

const PIECES = [
  'a',
  'a',
  'b',
  '/',
  '/',
  '/',
  '.',
  '..',
  '-',
  '0',
  '+',
  '\0',
  '\x01',
  'é',
  '😀',
  '\uffff',
  '.s3-keys',
  'x'.repeat(119),
  'é'.repeat(60),
];

function expected(keys: Iterable<string>, prefix: string, delimiter: string, after: string): string[] {
  const items = [...keys]
    .filter((key) => key.startsWith(prefix))
    .map((key) => {
      const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length);
      return at < 0 ? key : key.slice(0, at + delimiter.length);
    });
  return [...new Set(items)].filter((item) => byBytes(item, after) > 0).sort(byBytes);
}

for (let seed = 1; seed <= 6; seed++) {
  t.test(`random keys agree with a sorted list, seed ${seed}`, async (t) => {
    const rig = await BucketRig.open(t, seed % 2 === 0 ? { wrap: lateIndex } : {});
    const random = seededRandom(seed);
    const pick = <T>(list: readonly T[]): T => list[random.below(list.length)] as T;
    const text = (pieces: number): string =>
      Array.from({ length: pieces }, () => pick(seed > 3 ? PIECES : PIECES.slice(0, 10))).join('');
    const model = new Map<string, string>();
    const near = (): string =>
      [...(pick([...model.keys()]) ?? '')].slice(0, random.below(8) ** 3).join('') + text(random.below(2));
    const wrong: unknown[] = [];
    for (let step = 0; step < 500; step++) {
      const key = [...((random.below(2) === 0 ? near() : '') + text(1 + random.below(4)))]
        .slice(0, 250 + random.below(250))
        .join('');
      if (Buffer.byteLength(key) > 1024) continue;
      if (random.below(4) > 0) {
        const content = random.below(2) === 0 ? '' : String(step);
        await rig.put(key, content);
        model.set(key, content);
      } else {
        const gone = pick([...model.keys(), key]);
        const { existed } = await rig.store.delete(rig.bucket, gone);
        const wasInModel = model.delete(gone);
        if (existed !== wasInModel) wrong.push({ gone });
      }
      if (step % 3 !== 0) continue;
      const options = {
        prefix: pick(['', near()]),
        delimiter: pick(['', '/', '/', 'a', '.', 'é', '/a']),
        after: pick(['', near()]),
      };
      const found = await rig.list({ ...options, limit: pick([3, 1000]) });
      const wanted = expected(model.keys(), options.prefix, options.delimiter, options.after);
      if (JSON.stringify(found) !== JSON.stringify(wanted)) wrong.push({ options, found, wanted });
    }
    t.same(wrong.slice(0, 1), [], 'listings and deletions');
    const contents = new Map<string, string | undefined>();
    for (const key of model.keys()) contents.set(key, (await rig.get(key))?.toString());
    t.same(contents, model, 'contents');
    for (const key of model.keys()) await rig.store.delete(rig.bucket, key);
    t.equal(rig.pool.namespace.status().inodes, 2, 'only the root and the bucket remain');
    await checkRows(rig.pool.index);
  });
}

t.test('a listing shows the regular files of the mount, and nothing else', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const top = rig.bucket.directory;
  const outside = await namespace.mkdir(1, 'outside', 0o755, root);
  await writeFile(namespace, outside.ino, 'secret', Buffer.from('x'));
  await namespace.symlink(top, 'link', Buffer.from('../outside'), root);
  await namespace.mknod(top, 'fifo', 0o010644, 0, root);
  await namespace.mkdir(top, 'empty', 0o755, root);
  await writeFile(namespace, top, 'not\xffutf8', Buffer.from('x'));
  await writeFile(namespace, (await namespace.mkdir(top, 'a', 0o755, root)).ino, 'b', Buffer.from('x'));
  for (const name of ['a-b', 'a.txt']) await writeFile(namespace, top, name, Buffer.from('x'));
  t.same(await rig.list(), ['a-b', 'a.txt', 'a/b']);
  t.same(await rig.list({ delimiter: '/' }), ['a-b', 'a.txt', 'a/']);
  for (const key of ['link', 'link/secret', '../outside/secret', 'fifo', 'empty/', 'a', 'a/']) {
    t.equal(await rig.get(key), undefined, key);
  }
  await rig.put('link/secret', 'mine');
  t.equal((await namespace.getattr(outside.ino)).size, 1);
  t.ok(await rig.ino('.s3-keys/link._secret'), 'a key behind a link is escaped');
  await rig.store.delete(rig.bucket, 'a/b');
  t.ok(await rig.ino('a'), 'a directory made by mkdir stays');
});

t.test('the rows that a page reads do not depend on the number of keys', async (t) => {
  const rig = await BucketRig.open(t);
  for (let n = 0; n < 1500; n++) await rig.put(`${n % 2 === 0 ? 'd-' : 'd/'}${String(n).padStart(4, '0')}`, '');
  const scanned = countScanned(rig.pool.working);
  for (const options of [
    { after: 'd-1000' },
    { after: 'd/1001' },
    { after: 'd-1490', delimiter: '/' },
    { delimiter: '-' },
    { prefix: 'd/07' },
  ]) {
    scanned.rows = 0;
    await rig.store.list(rig.bucket, { prefix: '', delimiter: '', after: '', limit: 10, ...options });
    t.ok(scanned.rows <= 40, `${JSON.stringify(options)} read ${scanned.rows} rows`);
  }
});
