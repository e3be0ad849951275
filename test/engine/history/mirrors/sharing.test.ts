/** Data that files share travels once, and is stored once by a pool or a store that receives it. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { refuse } from '../../../../src/base/errors.js';
import { decodeExtent } from '../../../../src/metadata/index/schema/extent-row.js';
import type { IncomingTransfer, OutgoingTransfer } from '../../../../src/engine/namespace/api/mirrors.js';
import { type Change, START } from '../../../../src/engine/namespace/api/tree-changes.js';
import { ChunkTable } from '../../../../src/engine/history/mirrors/chunk-table.js';
import { SentRanges } from '../../../../src/engine/history/mirrors/sent-ranges.js';
import { noise, TestBackup } from '../../../copies/backup/repository/support.js';
import { checkRows } from '../../namespace/check.js';
import { BLOB, blobOf, dedup, mkdir } from '../../rewriting/dedup/fixture.js';
import {
  contentOf,
  O_RDWR,
  openPool,
  type Pool,
  ROOT,
  root,
  rowsByTable,
  type Test,
  writeFile,
} from '../../namespace/fixture.js';
import {
  assertSameTree,
  changesOf,
  dataBytesOf,
  describeTree,
  encodeStream,
  inoAt,
  outgoing,
  receiveStream,
  TARGET,
} from './support.js';

const INTO = ['copy'];
const SIZE = 3 * BLOB;

async function copyRange(
  { namespace }: Pool,
  source: number,
  from: number,
  target: number,
  to: number,
  bytes: number,
): Promise<void> {
  const a = await namespace.open(source, O_RDWR, root);
  const b = await namespace.open(target, O_RDWR, root);
  for (let at = 0; at < bytes;) {
    at += await namespace.copyRange(
      { ino: source, handle: a, offset: from + at },
      { ino: target, handle: b, offset: to + at },
      bytes - at,
      root,
    );
  }
  await namespace.flush(target, b);
  await namespace.release(source, a);
  await namespace.release(target, b);
}

async function clone(pool: Pool, source: number, name: string): Promise<number> {
  const ino = await writeFile(pool.namespace, ROOT, name, Buffer.alloc(0));
  await copyRange(pool, source, 0, ino, 0, SIZE);
  return ino;
}

/** Returns the size of the blobs and the inline data that files use. */
async function storedBytes({ index, namespace }: Pool): Promise<number> {
  await checkRows(index);
  const sizes = new Map<unknown, number>();
  for (const { key, value } of (await rowsByTable(index)).get('e') ?? []) {
    const extent = decodeExtent(0, value);
    if (extent.kind === 'inline') sizes.set(key, extent.bytes);
    else sizes.set(extent.blob, (await namespace.metadataStore.locations.find(extent.blob))?.bytes ?? 0);
  }
  return [...sizes.values()].reduce((sum, bytes) => sum + bytes, 0);
}

/**
 * Returns the result, and the bytes of data that have travelled.
 * @param every interrupts the transfer after this many changes
 */
async function move<T>(
  sender: OutgoingTransfer,
  open: () => Promise<IncomingTransfer<T>>,
  every = Infinity,
  shares = true,
): Promise<[T, number]> {
  for (let bytes = 0; ;) {
    const incoming = await open();
    try {
      const changes = (await changesOf(sender, incoming.position, shares)).slice(0, every);
      bytes += dataBytesOf(changes);
      await incoming.add(changes);
      if (changes.length < every) return [await incoming.finish(), bytes];
    } finally {
      await incoming.close();
    }
  }
}

async function receive(
  { namespace }: Pool,
  sender: OutgoingTransfer,
  every?: number,
  shares?: boolean,
): Promise<number> {
  const open = () => namespace.mirrors.incoming({ pool: TARGET, path: INTO, transfer: sender.transfer, from: 'any' });
  return (await move(sender, open, every, shares))[1];
}

const assertCopy = async (target: Pool, source: Pool): Promise<void> =>
  assertSameTree(await describeTree(target.namespace, INTO), await describeTree(source.namespace, []));

/**
 * `copy` sends the next state to a mirror and to a store, restores it from there, and returns the bytes of the three
 * transfers.
 */
async function openCopies(test: Test, every?: number) {
  const source = await openPool(test);
  const mirror = await openPool(test);
  const store = await (await TestBackup.create()).open();
  let states = 0;
  const copy = async (compare = assertCopy) => {
    states++;
    await source.namespace.snapshots.create(`s${states}`);
    const sender = await outgoing(source, `s${states}`, `s${states - 1}`);
    const restored = await openPool(test);
    const [point, uploaded] = await move(sender, () => store.incoming(sender.transfer), every);
    const download = await store.outgoing(point);
    const bytes = [await receive(mirror, sender, every), uploaded, await receive(restored, download, every)];
    for (const pool of [mirror, restored]) await compare(pool, source);
    return { bytes, stored: [await storedBytes(mirror), await storedBytes(restored)], sender, download };
  };
  return { source, copy };
}

for (const every of [Infinity, 2]) {
  t.test(`shared data travels and is stored once, with an interruption every ${every} changes`, async (t) => {
    const { source, copy } = await openCopies(t, every);
    const first = await writeFile(source.namespace, await mkdir(source, 'dir'), 'first', noise(1, SIZE));
    await copyRange(source, first, 1, first, SIZE + 7, SIZE - 1);
    await clone(source, first, 'second');
    t.match(await copy(), { bytes: [SIZE, SIZE, SIZE], stored: [SIZE, SIZE] }, 'in a whole copy, also inside one file');
    await source.namespace.unlink(ROOT, 'second', root);
    await writeFile(source.namespace, ROOT, 'third', noise(1, SIZE));
    await dedup(source);
    t.match(await copy(), { bytes: [0, 0, SIZE], stored: [SIZE, SIZE] }, 'if an old file has it');
  });
}

t.test('random copies of ranges arrive exactly', async (t) => {
  for (let seed = 1; seed <= 2; seed++) {
    const random = seededRandom(seed);
    const { source, copy } = await openCopies(t, seed % 2 === 0 ? 19 : Infinity);
    const files = [await writeFile(source.namespace, ROOT, 'first', noise(0, SIZE))];
    const any = (): number => must(files[random.below(files.length)], 'a file');
    for (let step = 1; step <= 32; step++) {
      const choice = random.below(8);
      const from = any();
      const to = any();
      if (choice === 0) {
        files.push(await writeFile(source.namespace, ROOT, `${random.below(9)}-${step}`, noise(step % 3, SIZE)));
      } else if (choice === 1) {
        files.push(await clone(source, from, `${random.below(9)}-${step}`));
      } else if (choice === 2) {
        await source.namespace.link(from, ROOT, `link-${step}`, root);
      } else if (choice === 3) {
        await dedup(source);
      } else {
        await copyRange(
          source,
          from,
          random.below(BLOB),
          to,
          (from === to ? 2 * BLOB : 0) + random.below(SIZE),
          1 + random.below(BLOB),
        );
      }
      if (step % 8 === 0) await copy();
    }
  }
});

t.test('a receiver stores equal chunks once, although they arrive many times', async (t) => {
  const source = await openPool(t);
  for (let night = 0; night < 4; night++) {
    const dir = await mkdir(source, `night-${night}`);
    await writeFile(source.namespace, dir, 'large', noise(1, SIZE));
    for (let file = 0; file < 8; file++) await writeFile(source.namespace, dir, `small-${file}`, noise(2 + file, 3000));
  }
  await source.namespace.snapshots.create('one');
  for (const every of [Infinity, 22]) {
    const target = await openPool(t);
    t.equal(await receive(target, await outgoing(source, 'one'), every, false), 4 * (SIZE + 24_000));
    await assertCopy(target, source);
    t.equal(await storedBytes(target), SIZE + 24_000);
  }
  const target = await openPool(t);
  t.capture(ChunkTable.prototype, 'take', () => 0);
  await receive(target, await outgoing(source, 'one'), Infinity, false);
  await t.resolves(assertCopy(target, source), 'a hash that proposes other bytes is not trusted');
});

t.test('a shared range that cannot be read is lost in every file, and each is named', async (t) => {
  const { source, copy } = await openCopies(t);
  const first = await writeFile(source.namespace, ROOT, 'first', noise(1, SIZE));
  await clone(source, first, 'second');
  const assertLost = async ({ namespace }: Pool): Promise<void> => {
    for (const name of ['first', 'second']) {
      await t.rejects(contentOf(namespace, await inoAt(namespace, [...INTO, name])), { code: 'EIO' });
    }
  };
  await source.namespace.snapshots.create('intact');
  const intact = await outgoing(source, 'intact');
  const target = await openPool(t);
  const changes = (await changesOf(intact, START, true)).map((each): Change =>
    each.kind === 'data' ? { ...each, kind: 'lost' } : each,
  );
  await receiveStream(target, encodeStream(intact.transfer, changes), INTO);
  await assertLost(target);

  const blob = await blobOf(source, first);
  const read = source.storage.read.bind(source.storage);
  source.storage.read = async (location, ...rest) =>
    location.blob === blob ? refuse('EIO', 'damaged') : read(location, ...rest);
  const { sender } = await copy(assertLost);
  t.same(new Set(sender.missing?.files.map(({ path }) => path.join())), new Set(['first', 'second']));
});

t.test('a share reaches only what the transfer has brought, and counts in a quota', async (t) => {
  const source = await openPool(t);
  const target = await openPool(t);
  const second = await clone(source, await writeFile(source.namespace, ROOT, 'first', noise(1, SIZE)), 'second');
  await source.namespace.snapshots.create('one');
  const sender = await outgoing(source, 'one');
  const changes = await changesOf(sender, START, true);
  for (const wrong of [
    { node: 99 },
    { node: ROOT },
    { node: second },
    { from: SIZE },
    { inBase: { path: ['first'] } },
  ]) {
    const altered = changes.map((each) => (each.kind === 'share' ? { ...each, ...wrong } : each));
    await t.rejects(receiveStream(target, encodeStream(sender.transfer, altered), INTO), { code: 'EBADMSG' });
  }
  await target.namespace.setQuota(ROOT, { bytesMax: 1.5 * SIZE });
  await target.namespace.quotas.settled();
  await t.rejects(receive(target, sender), { code: 'EDQUOT' });
});

t.test('the tables are bounded', async (t) => {
  const ranges = new SentRanges<number>(300);
  const isKept = (blob: number, bytes: number): boolean =>
    [1, 2].some((node) => ranges.divide(blob, 0, node, { offset: 0, bytes })[0]?.source !== undefined);
  const kept = (first: number, bytes: number): number =>
    Array.from({ length: 200 }).filter((_, at) => isKept(first + at, bytes)).length;
  t.same([kept(0, 512), kept(200, 1 << 20)], [51, 49], 'small ranges leave room for large ones');
  const chunks = new ChunkTable(3);
  chunks.add(7, 100, 150, 4096);
  t.same(
    [chunks.take(7), chunks.take(7), chunks.take(7)],
    [150, 150, undefined],
    'a blob gains only so many references',
  );
  chunks.add(7, 9000, 9000, 4096);
  t.equal(chunks.take(7), 9000);
});
