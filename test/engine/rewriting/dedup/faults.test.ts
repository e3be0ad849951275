/** Tests deduplication with wrong hashes, unhealthy originals, a full pool, crashes and concurrent changes. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { check, repair } from '../../../../src/engine/durability/check/check.js';
import { DEDUP_VERIFIED_MS } from '../../../../src/engine/rewriting/dedup/originals.js';
import { tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { checkRows } from '../../namespace/check.js';
import { copyFile, inSnapshot, overwrite, storedBytes } from '../classes/fixture.js';
import {
  collect,
  contentOf,
  damageRow,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
  type Test,
} from '../../namespace/fixture.js';
import { readLive } from '../../history/snapshots/trees.js';
import { BLOB, blobOf, CHUNK, dedup, NONE_LEFT } from './fixture.js';

const data = pattern(BLOB, 1);
const partly = Buffer.concat([data, data.subarray(0, 3 * CHUNK), pattern(5000, 2)]);

/** Returns a pool whose file `a` was examined, and whose file `b` is new. */
async function withDuplicate(t: Test, content = data): Promise<{ pool: Pool; a: number; b: number; original: number }> {
  const pool = await openPool(t);
  const a = await writeFile(pool.namespace, ROOT, 'a', data);
  await dedup(pool);
  return { pool, a, b: await writeFile(pool.namespace, ROOT, 'b', content), original: await blobOf(pool, a) };
}

t.test('an equal hash is not enough', async (t) => {
  const { pool, b, original } = await withDuplicate(t);
  const stored = must(pool.storage.blobs.get(original), 'the original').data;
  for (const at of [0, BLOB - 1]) stored.writeUInt8(stored.readUInt8(at) ^ 1, at);
  t.equal((await dedup(pool)).freedBytes, BLOB - 2 * CHUNK);
  t.ok(data.equals(await contentOf(pool.namespace, b)));
});

t.test('an original with a damaged parity shard is reported, and not used', async (t) => {
  const { pool, original } = await withDuplicate(t);
  pool.storage.lose(original, 5);
  const damage: number[] = [];
  t.match(await dedup(pool, { onDamage: ({ blob }, { shard }) => damage.push(blob, shard) }), {
    freedBytes: 0,
    leftBytes: { unhealthy: BLOB },
  });
  t.same(damage, [original, 5]);
  await dedup(pool);
  t.same(
    [await storedBytes(pool), pool.storage.blobs.has(original)],
    [BLOB, false],
    'the next run keeps the healthy copy',
  );
});

t.test('data waits while a disk of the original is missing, whenever that goes', async (t) => {
  for (let answers = 0; ; answers++) {
    const { pool, original } = await withDuplicate(t);
    let asked = 0;
    const { freedBytes } = await dedup(pool, { isOnline: ({ blob }) => blob !== original || asked++ < answers });
    if (asked <= answers) break;
    t.same([freedBytes, (await dedup(pool)).freedBytes], [0, BLOB], `after ${answers} answers`);
  }
});

t.test('an original is verified again after a long pause', async (t) => {
  const { pool, original } = await withDuplicate(t, partly.subarray(BLOB));
  const pause = async (bytes = 0): Promise<void> => {
    if (bytes === 0) return;
    pool.storage.lose(original, 5);
    const laterMs = systemClock.monotonicMs() + DEDUP_VERIFIED_MS;
    t.capture(systemClock, 'monotonicMs', () => laterMs);
  };
  t.equal((await dedup(pool, { pause })).freedBytes, 0);
});

t.test('an unreadable blob is left for the next run', async (t) => {
  const { pool } = await withDuplicate(t);
  pool.storage.failReads = 1;
  t.match(await dedup(pool), { freedBytes: 0, leftBytes: { unhealthy: BLOB } });
  t.equal((await dedup(pool)).freedBytes, BLOB);
});

t.test('a full pool frees whole duplicates, and leaves what must be written again', async (t) => {
  const { pool, b } = await withDuplicate(t, partly);
  const limit = async (bytes: number): Promise<void> => {
    pool.storage.capacityBytes = bytes;
    await pool.namespace.space.refresh(true);
  };
  await limit(pool.storage.usedBytes);
  t.match(await dedup(pool), { freedBytes: BLOB, leftBytes: { full: partly.length - BLOB } });
  await limit(2 ** 40);
  t.match(await dedup(pool), { freedBytes: 3 * CHUNK, leftBytes: NONE_LEFT });
  t.ok(partly.equals(await contentOf(pool.namespace, b)));
});

t.test('a run returns to what it has left for lack of room, once it has freed some', async (t) => {
  const { pool } = await withDuplicate(t, partly.subarray(BLOB));
  for (const name of 'cd') await writeFile(pool.namespace, ROOT, name, data);
  pool.storage.capacityBytes = pool.storage.usedBytes;
  pool.namespace.space.reclaimer = async () => pool.storage.usedBytes > (await storedBytes(pool));
  await pool.namespace.space.refresh(true);
  t.match(await dedup(pool), { freedBytes: 2 * BLOB + 3 * CHUNK, leftBytes: NONE_LEFT });
});

t.test('unique data is not written again with fewer shards', async (t) => {
  const { pool, b } = await withDuplicate(t, partly);
  pool.storage.missing = [4, 5];
  t.match(await dedup(pool), { freedBytes: BLOB });
  pool.storage.lacking = true;
  t.match(await dedup(pool), { freedBytes: 0, leftBytes: { unhealthy: partly.length - BLOB } });
  t.same([await storedBytes(pool), partly.equals(await contentOf(pool.namespace, b))], [partly.length, true]);
});

t.test('damaged rows of the table stop no run, and check repairs them', async (t) => {
  const { pool, b } = await withDuplicate(t);
  const { index } = pool;
  const damage = async (): Promise<void> => {
    await damageRow(index, tableRange(TABLES.chunkHash, 1));
    const [mark] = await index.scan(tableRange(TABLES.examined, 1));
    await index.transact((tx) => tx.put(must(mark, 'a mark').key, Buffer.of(0xff)));
  };
  await damage();
  t.equal((await dedup(pool)).freedBytes, BLOB);
  await damage();
  t.equal((await check({ index, clock: systemClock })).findings.length, 2);
  await repair({ index, clock: systemClock, metadataStore: pool.namespace.metadataStore });
  await checkRows(index);
  t.ok(data.equals(await contentOf(pool.namespace, b)));
});

t.test('a run that is killed after any transaction loses nothing, and the next daemon finishes it', async (t) => {
  const pool = await openPool(t);
  const files = [data, partly, partly, ...[1, 2, 1, 3, 2].map((seed) => pattern(2000, 10 + seed))];
  for (const [at, content] of files.entries()) await writeFile(pool.namespace, ROOT, `f${at}`, content);
  await pool.namespace.packer.packAll();
  const before = await readLive(pool.namespace);
  const first = pool.log.entries.length;
  await dedup(pool);
  t.ok(pool.log.entries.length - first > 8);
  for (let count = first; count <= pool.log.entries.length; count++) {
    const next = await openPool(t, {
      storage: pool.storage.copy(),
      entries: pool.log.entries.slice(0, count),
      epoch: 2,
    });
    await next.namespace.idle();
    await checkRows(next.index);
    await dedup(next);
    await collect(next);
    const used = [...(await checkRows(next.index)).blobs].reduce(
      (sum, blob) => sum + must(next.storage.blobs.get(blob), 'a blob').data.length,
      0,
    );
    // The new blob of an interrupted step may keep some unused bytes, as any pack may.
    t.same([await readLive(next.namespace), used <= BLOB + 5000 + 2 * 6000], [before, true], `${count} entries`);
  }
});

const patch = pattern(20_000, 9);
/** Each changes the pool, and returns a test of the result. */
const races: Record<string, (pool: Pool, b: number) => Promise<() => Promise<boolean>>> = {
  'a write after a snapshot': async (pool, b) => {
    await pool.namespace.snapshots.create('s');
    await overwrite(pool, b, 60_000, patch);
    const expected = Buffer.from(partly).fill(patch, 60_000, 80_000);
    return async () =>
      expected.equals(await contentOf(pool.namespace, b)) && partly.equals(await inSnapshot(pool, 's', b));
  },
  'a truncation': async ({ namespace }, b) => {
    await namespace.setattr(b, { size: 30_000 }, root);
    return async () => partly.subarray(0, 30_000).equals(await contentOf(namespace, b));
  },
  'a copy': async (pool, b) => {
    const copy = await copyFile(pool, b, ROOT, 'copy');
    return async () => partly.equals(await contentOf(pool.namespace, copy));
  },
  'the deletion of the original': async (pool, b) => {
    await pool.namespace.unlink(ROOT, 'a');
    await collect(pool);
    return async () => partly.equals(await contentOf(pool.namespace, b));
  },
  'the deletion of the duplicate': async (pool) => {
    await pool.namespace.unlink(ROOT, 'b');
    return async () => (await storedBytes(pool)) === BLOB;
  },
};

for (const [name, race] of Object.entries(races)) {
  t.test(`${name} wins at any step`, async (t) => {
    for (let step = 0; ; step++) {
      const { pool, b } = await withDuplicate(t, partly);
      const { storage, namespace } = pool;
      let calls = 0;
      let racing: ReturnType<typeof race> | undefined;
      const interfere = async (): Promise<void> => {
        const earlierCalls = calls++;
        if (earlierCalls === step) {
          racing = race(pool, b);
          await racing;
        }
      };
      const read = storage.read.bind(storage);
      const change = namespace.metadataStore.change.bind(namespace.metadataStore);
      storage.read = (...given) => read(...given).then(interfere);
      namespace.metadataStore.change = (...given) => interfere().then(() => change(...given));
      const { leftBytes } = await dedup(pool, { pause: interfere });
      calls = Infinity;
      const isRight = await racing;
      if (isRight === undefined) break;
      await collect(pool);
      await checkRows(pool.index);
      t.same(
        [await isRight(), leftBytes.unhealthy, (await dedup(pool)).leftBytes, await isRight()],
        [true, 0, NONE_LEFT, true],
        `step ${step}`,
      );
    }
  });
}
