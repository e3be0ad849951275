/** Receives streams of format version 1. They must never be written again with newer code. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import { StreamReader } from '../../../../src/copies/backup/stream/stream-format.js';
import { checkRows } from '../../../engine/namespace/check.js';
import { codeOf, contentOf, openPool, pattern } from '../../../engine/namespace/fixture.js';
import { encodeStream, inoAt, receiveStream } from '../../../engine/history/mirrors/support.js';

const whole = await readFile(join(packageRoot, 'test/golden/stream-1-whole.bin'));
const incremental = await readFile(join(packageRoot, 'test/golden/stream-1-incremental.bin'));

t.test('the streams have every kind of record, and the writer still gives their bytes', async (t) => {
  const kinds = new Set<string>();
  for (const stream of [whole, incremental]) {
    const pieces = [stream].values();
    const reader = new StreamReader({ next: async () => pieces.next() });
    const { transfer } = await reader.header();
    const changes: Change[] = [];
    for await (const some of reader.changes()) changes.push(...some);
    for (const { kind } of changes) kinds.add(kind);
    t.ok(encodeStream(transfer, changes).equals(stream));
  }
  t.equal(kinds.size, 11);
});

t.test('a pool receives them', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  for (const stream of [whole, incremental]) await receiveStream(pool, stream, []);
  const file = await inoAt(namespace, ['papers', 'report']);
  const content = Buffer.concat([pattern(600, 1)], 10_000).fill('changed', 100, 107);
  t.ok((await contentOf(namespace, file)).equals(content));
  t.match(await namespace.getattr(file), { uid: 1000, gid: 100, links: 2, blocks: 2 });
  t.equal(await inoAt(namespace, ['papers', 'second name']), file);
  t.equal(String(await namespace.getxattr(file, 'user.note')), 'kept');
  t.equal(String(await namespace.readlink(await inoAt(namespace, ['link']))), 'docs/report');
  t.equal(await codeOf(async () => contentOf(namespace, await inoAt(namespace, ['lost']))), 'EIO');
  const bucket = must(namespace.objects.buckets.get('photos'), 'the bucket');
  const { versions } = await namespace.objects.versions.list(bucket, {
    prefix: '',
    delimiter: '',
    after: '',
    limit: 10,
  });
  t.same(
    versions.map(({ key }) => key),
    ['a.txt', 'a.txt', 'b.txt', 'b.txt'],
  );
  const oldest = await namespace.objects.head(bucket, 'a.txt', versions[1]?.version);
  t.match(oldest, {
    size: 5,
    etag: '8b04d5e3775d298e78455efc5ca404d5',
    checksum: { algorithm: 'CRC32', value: 'knHuVw==' },
  });
  const old = await namespace.snapshots.tree(must(namespace.snapshots.get('one'), 'the snapshot')).lookup(1, 'gone');
  t.equal(old?.size, 1);
  await checkRows(pool.index);
});

t.test('a later format is refused', async (t) => {
  t.equal(
    await codeOf(async () => receiveStream(await openPool(t), Buffer.from(whole).fill(3, 15, 16), [])),
    'ENOTSUP',
  );
});
