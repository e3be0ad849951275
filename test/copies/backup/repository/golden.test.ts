/** Restores a store of format 1, and continues it. It must never be written again with newer code. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import * as v from 'valibot';
import { must } from '../../../../src/base/assert.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import type { TreeTransfer } from '../../../../src/metadata/index/schema/mirror-rows.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import { unlockRepository } from '../../../../src/copies/backup/repository/keys.js';
import { openRepository, readRepositoryHeader } from '../../../../src/copies/backup/repository/open-repository.js';
import { StreamReader } from '../../../../src/copies/backup/stream/stream-format.js';
import { openPool, type Pool } from '../../../engine/namespace/fixture.js';
import { describeTree, encodeStream, receiveStream } from '../../../engine/history/mirrors/support.js';
import { MemoryBucket } from './memory-bucket.js';
import { digestOf, file, locateTop, noise, restored, save, SECRET, TestBackup, top } from './support.js';

const golden = (name: string): Promise<Buffer> => readFile(join(packageRoot, 'test/golden', name));

const bucket = new MemoryBucket();
const objects = v.parse(v.record(v.string(), v.string()), JSON.parse(String(await golden('backup-store-1.json'))));
for (const [key, content] of Object.entries(objects)) bucket.set(key, Buffer.from(content, 'base64'));
const options = TestBackup.optionsOf(bucket);
const connect = async () => bucket.client();
const store = await openRepository(
  options,
  await unlockRepository(must(await readRepositoryHeader(options, connect), 'the header'), SECRET),
  connect,
);
const points = await store.points();

/** Sets the lost ranges aside, because a tree that has them cannot be read. */
async function receive(
  pool: Pool,
  transfer: TreeTransfer,
  batches: AsyncIterable<readonly Change[]>,
  lost: Change[],
): Promise<void> {
  const rest: Change[] = [];
  for await (const changes of batches) {
    for (const change of changes) (change.kind === 'lost' ? lost : rest).push(change);
  }
  await receiveStream(pool, encodeStream(transfer, rest), []);
}

t.test('the first two points equal the streams of format 1', async (t) => {
  const received = await openPool(t);
  const lost = { sent: [] as Change[], restored: [] as Change[] };
  for (const [at, name] of ['whole', 'incremental'].entries()) {
    const point = must(points[at], name);
    const pool = await openPool(t);
    const pieces = [await golden(`stream-1-${name}.bin`)].values();
    const reader = new StreamReader({ next: async () => pieces.next() });
    const { transfer } = await reader.header();
    const sender = await store.outgoing(point);
    await receive(received, transfer, reader.changes(), lost.sent);
    await receive(pool, sender.transfer, sender.changes(), lost.restored);
    t.strictSame(await describeTree(pool.namespace, []), await describeTree(received.namespace, []));
    t.equal(String(await store.accounts(point)), `accounts of ${name}`);
  }
  t.equal(lost.sent.length, 1);
  t.strictSame(lost.restored, lost.sent);
});

t.test('a rewritten pack is read, an interrupted transfer continues, and a point is a base', async (t) => {
  t.match(await store.check(), { points: 3, problems: { length: 0 } });
  const resumed = await save(store, 'interrupted', undefined, [top(), ...file(2, 'a', Buffer.alloc(300))]);
  t.strictSame(await restored(store, resumed), { a: digestOf(noise(1, 300)) }, 'the file comes from the checkpoint');
  const next = await save(store, 'next', 'rewritten', [locateTop()]);
  await store.expire(points, { isThorough: true });
  t.strictSame(await restored(store, next), { b: digestOf(Buffer.alloc(200_000, 'text ')) });
});
