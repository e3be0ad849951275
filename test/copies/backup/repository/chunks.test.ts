/** A transfer sends no chunk that the repository has intact, and uses none that it lacks. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import type { IncomingOptions } from '../../../../src/copies/backup/repository/api.js';
import { CHUNK_BYTES_MAX, Cutter } from '../../../../src/copies/backup/repository/chunks/cutter.js';
import { RepositoryDependencies } from '../../../../src/copies/backup/repository/dependencies.js';
import { Objects } from '../../../../src/copies/backup/repository/packs/objects.js';
import { packPrefix } from '../../../../src/copies/backup/repository/packs/pack-format.js';
import { PackSealer } from '../../../../src/copies/backup/repository/packs/sealer.js';
import { systemRandom } from '../../../../src/base/async/clock.js';
import type { MemoryBucket } from './memory-bucket.js';
import {
  data,
  digestOf,
  file,
  locateTop,
  node,
  noise,
  pump,
  restored,
  senderOf,
  TestBackup,
  top,
  transferOf,
  unlink,
} from './support.js';

const TRUSTING = { evidence: { suspects: [], coversOthers: true } };
const LARGE = noise(1, 6 * MiB);
const SMALL = noise(2, 200 * KiB);

async function send(
  backup: TestBackup,
  names: Parameters<typeof transferOf>,
  changes: Change[],
  options: IncomingOptions = TRUSTING,
) {
  const store = await backup.open();
  const point = await pump(store, senderOf(transferOf(...names), changes), options);
  return { ...store.traffic, point, files: await restored(await backup.open(), point) };
}

const whole = (content: Buffer): Change[] => [top(), ...file(2, 'a', content)];

async function holding(content: Buffer, bucket?: MemoryBucket) {
  const backup = await TestBackup.create(bucket);
  const { point } = await send(backup, ['one'], whole(content));
  const pack = must(
    backup.bucket.keys('packs/').find((key) => backup.bucket.bytes(key) > 100 * KiB),
    'the data',
  );
  return { backup, point, pack };
}

async function logOf({ bucket, options, key }: TestBackup) {
  const objects = await Objects.open(bucket.client(), options);
  const { log } = new RepositoryDependencies(
    objects,
    new PackSealer(key, options.random),
    options.clock,
    options.random,
  );
  const { head, last } = await log.load();
  return { log, last, head: must(head, 'a record'), tables: head?.chunks?.tables ?? [] };
}

/** An earlier release writes its records without the index. */
async function dropIndex(backup: TestBackup): Promise<void> {
  const { log, last, head } = await logOf(backup);
  await log.append(last, { ...head, point: undefined, chunks: undefined });
}

async function chunksOf(content: Buffer, master: string, step = MiB): Promise<string[]> {
  const cutter = new Cutter(new PackSealer({ store: 'any', master: master.repeat(64) }, systemRandom));
  for (let at = 0; at < content.length; at += step) cutter.push(content.subarray(at, at + step));
  cutter.end();
  const chunks = await cutter.take();
  return chunks.map(({ id = '', bytes }) => `${bytes} ${Buffer.from(id, 'latin1').toString('hex')}`);
}

t.test('cuts and ids depend on the content and the key, and on nothing else', async (t) => {
  const chunks = await chunksOf(LARGE, 'a');
  t.equal(chunks[0], '1177212 07eb5cc8dd5c9eabbbb06c95682000ef8af8ae67', 'they are those of stored repositories');
  t.same(await chunksOf(LARGE, 'a', 4099), chunks);
  const shifted = await chunksOf(Buffer.concat([Buffer.from('inserted'), LARGE]), 'a');
  t.same(shifted.slice(1), chunks.slice(1));
  const [other = ''] = await chunksOf(LARGE, 'b');
  t.not(parseInt(other), parseInt(chunks[0] ?? ''));
  t.notSame(await chunksOf(SMALL, 'a'), await chunksOf(SMALL, 'b'));
});

t.test('another pool sends nothing again, and a rewritten file sends one chunk', async (t) => {
  const { backup } = await holding(LARGE);
  const again = await send(backup, ['two', undefined, 'new'], [top(), ...file(7, 'b', LARGE)]);
  t.same(again.files, { b: digestOf(LARGE) });
  t.ok(again.sentBytes < 16 * KiB && again.fetchedBytes < 32 * KiB);
  const changed = Buffer.from(LARGE).fill(1, 1000, 1001);
  const next = await send(
    backup,
    ['three', 'two', 'new'],
    [locateTop(), unlink(7, 'b'), node(8, 'b', changed.length, 1, 7), ...data(changed)],
  );
  t.same(next.files, { b: digestOf(changed) });
  t.ok(next.sentBytes < 1.1 * CHUNK_BYTES_MAX && next.fetchedBytes < 32 * KiB);
});

t.test('a sender may reuse its buffer', async (t) => {
  const store = await (await TestBackup.create()).open();
  const content = noise(3, 14 * MiB);
  const buffer = Buffer.alloc(700 * KiB);
  const incoming = await store.incoming(transferOf('one'));
  await incoming.add([top(), node(2, 'a', content.length)]);
  for (let offset = 0; offset < content.length; offset += buffer.length) {
    const bytes = content.copy(buffer, 0, offset);
    await incoming.add(data(buffer.subarray(0, bytes), offset));
  }
  t.same(await restored(store, await incoming.finish()), { a: digestOf(content) });
  const { addedBytes } = await pump(store, senderOf(transferOf('two'), whole(content)));
  t.ok(addedBytes < 16 * KiB, 'each chunk has got the id of its own bytes');
});

t.test('equal files in one transfer are stored once', async (t) => {
  const backup = await TestBackup.create();
  const { sentBytes, files } = await send(backup, ['one'], [...whole(SMALL), ...file(3, 'b', SMALL)]);
  t.same(files, { a: digestOf(SMALL), b: digestOf(SMALL) });
  t.ok(sentBytes < 1.2 * SMALL.length);
});

t.test('chunks that the index lacks are learned from the repository', async (t) => {
  const { backup: original } = await holding(LARGE);
  const expect = async (
    backup: TestBackup,
    base: string | undefined,
    changes: Change[],
    content: Buffer,
    what: string,
  ) => {
    const { files, sentBytes } = await send(backup, ['last', base], changes);
    t.same([files, sentBytes < 16 * KiB], [{ a: digestOf(content) }, true], what);
  };
  const old = original.copy();
  await dropIndex(old);
  await expect(old.copy(), undefined, whole(LARGE), LARGE, 'no index and no base');
  await expect(old.copy(), 'one', [locateTop(), node(2, 'a', LARGE.length, 1, 2), ...data(LARGE)], LARGE, 'no index');
  await expect(old.copy(), 'one', [locateTop(), unlink(2, 'a'), ...file(3, 'a', LARGE)], LARGE, 'under another id');

  const patched = Buffer.from(LARGE).fill(1, MiB, MiB + 10);
  await send(
    original,
    ['two', 'one'],
    [
      locateTop(),
      node(2, 'a', LARGE.length, 1, 2),
      { kind: 'keep', offset: 0, bytes: MiB },
      ...data(Buffer.alloc(10, 1), MiB),
      { kind: 'keep', offset: MiB + 10, bytes: LARGE.length - MiB - 10 },
    ],
  );
  await expect(original, undefined, whole(patched), patched, 'a file that was changed in place');

  const { backup: damaged } = await holding(LARGE);
  await send(damaged, ['two'], whole(LARGE));
  for (const { directory } of (await logOf(damaged)).tables) {
    for (const key of damaged.bucket.keys(packPrefix(directory.pack))) damaged.bucket.objects.delete(key);
  }
  await expect(damaged, undefined, whole(LARGE), LARGE, 'a lost table');
});

t.test('a chunk that is gone or damaged is sent again', async (t) => {
  const { backup: original, pack, point } = await holding(SMALL);
  const id = pack.replace(/^packs|\/|-.*/g, '');
  const rot = ({ bucket }: TestBackup): void => bucket.alter(pack, (all) => all.fill(0, 10 * KiB, 100 * KiB));
  const sweep = async (backup: TestBackup): Promise<void> => {
    await send(backup, ['two', 'one'], [locateTop(), node(2, 'a', KiB, 1, 2), { kind: 'keep', offset: 0, bytes: KiB }]);
    await (await backup.open()).expire([point]);
  };
  const cases: [string, (backup: TestBackup) => unknown, IncomingOptions][] = [
    ['deleted', ({ bucket }) => bucket.objects.delete(pack), TRUSTING],
    ['truncated', ({ bucket }) => bucket.alter(pack, (all) => all.subarray(0, 50 * KiB)), TRUSTING],
    ['swept', sweep, TRUSTING],
    ['known to be rotten', rot, { evidence: { suspects: [id], coversOthers: true } }],
    ['rotten and of another pool', rot, { evidence: { suspects: [], coversOthers: false } }],
    ['rotten and never checked', rot, {}],
  ];
  for (const [name, harm, options] of cases) {
    const backup = original.copy();
    await harm(backup);
    const { files } = await send(backup, ['three', undefined, 'new'], whole(SMALL), options);
    const { sentBytes } = await send(backup, ['four', undefined, 'new'], whole(SMALL));
    t.same([files, sentBytes < 16 * KiB], [{ a: digestOf(SMALL) }, true], name);
  }
});

t.test('a sweep frees no chunk that a transfer beside it has used', async (t) => {
  const { backup: original, point } = await holding(SMALL);
  await send(original, ['two', 'one'], [locateTop(), unlink(2, 'a')]);
  for (let pausedAt = 0; ; pausedAt++) {
    const backup = original.copy();
    const sweeper = await backup.open();
    let requests = 0;
    backup.bucket.onRequest = async () => {
      requests++;
      if (requests === pausedAt + 1) await send(backup, ['three', undefined, 'new'], whole(SMALL)).catch(expectBusy);
    };
    await sweeper.expire([point]).catch(expectBusy);
    backup.bucket.onRequest = () => undefined;
    if (requests <= pausedAt) break;
    const { damagedPoints } = await (await backup.open()).check();
    t.same(damagedPoints, [], `before request ${pausedAt}`);
  }
});

function expectBusy(error: { code: string } & Error): void {
  if (error.code !== 'EBUSY') throw error;
}

t.test('tables are merged, outlast sweeps, and lose the chunks that have expired', async (t) => {
  const backup = await TestBackup.create();
  const files = (first: number, count: number): Change[] =>
    Array.from({ length: count }, (_, at) => first + at).flatMap((id) =>
      file(id, `f${id}`, LARGE.subarray(300 * id, 300 * id + 300)),
    );
  const points = [];
  for (let run = 0; run < 10; run++) {
    const changes = [run === 0 ? top() : locateTop(), ...files(2 + 1000 * run, 1000)];
    const transfer = transferOf(`${run}`, run === 0 ? undefined : `${run - 1}`);
    points.push(await pump(await backup.open(), senderOf(transfer, changes)));
  }
  const counts = async (): Promise<number[]> => (await logOf(backup)).tables.map(({ count }) => count);
  t.same(await counts(), [4000, 4000, 1000, 1000]);
  points.push((await send(backup, ['more', '9'], [locateTop(), ...files(10_002, 6000)])).point);
  t.same(await counts(), [16_000]);

  const store = await backup.open();
  await store.expire([], { isThorough: true });
  const again = await send(backup, ['again'], [top(), ...files(2, 3000)]);
  t.ok(again.sentBytes < 3000 * 100, `${again.sentBytes} bytes are those of the tree`);
  t.same(await counts(), [16_000]);

  await store.expire(points);
  const swept = await logOf(backup);
  const chunks = { ...must(swept.head.chunks, 'the index'), prunedCount: 0 };
  await swept.log.append(swept.last, { ...swept.head, point: undefined, chunks });
  const pruned = await send(backup, ['pruned'], [top(), ...files(2, 3000)]);
  t.same([await counts(), pruned.files], [[3000], again.files]);
});
