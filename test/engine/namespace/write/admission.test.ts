/** Tests that a write is either refused at once and alone, or stored (I22). */
import t, { type Test } from 'tap';
import { KiB } from '../../../../src/base/limits.js';
import type { FileCaller } from '../../../../src/engine/namespace/api/namespace.js';
import { codeOf, contentOf, O_RDWR, O_TRUNC, openPool, pattern, ROOT, root, until, writeFile } from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const ROOM_BYTES = 400 * KiB;
const RESERVE_BYTES = 50 * KiB;
const mapping: FileCaller = { ...root, writesMapping: true };
const LIMITS = { pool: 'ENOSPC', directory: 'EDQUOT', owner: 'EDQUOT' } as const;

/** Returns a pool in which one limit leaves ROOM_BYTES. */
async function limited(t: Test, limit: keyof typeof LIMITS, commitIntervalMs = 3_600_000) {
  const storage = new MemoryStorage();
  storage.reserveBytes = 4 * RESERVE_BYTES;
  storage.overwriteReserveBytes = RESERVE_BYTES;
  if (limit === 'pool') storage.capacityBytes = ROOM_BYTES;
  const pool = await openPool(t, { storage, settings: { commitIntervalMs } });
  const { namespace } = pool;
  // As in a real pool, data that is stored in the index takes room too.
  storage.reserveForIndexBackup(() => namespace.metadataStore.unpackedBytes);
  if (limit === 'directory') await namespace.setQuota(ROOT, { bytesMax: ROOM_BYTES });
  if (limit === 'owner') await namespace.ownerQuotas.set('uid:0', { bytesMax: ROOM_BYTES });
  await namespace.idle();
  const create = async (name: string): Promise<[number, number]> => {
    const { attributes, handle } = await namespace.create(ROOT, name, 0o644, O_RDWR, root);
    return [attributes.ino, handle];
  };
  const write = (file: [number, number], offset: number, data: Buffer, caller = root): Promise<string> =>
    codeOf(() => namespace.write(...file, offset, data, caller));
  /** Appends ever smaller blocks until none fits, and leaves the file open. */
  const fill = async (file: [number, number]): Promise<void> => {
    let { size } = await namespace.getattr(file[0]);
    for (const bytes of [20 * KiB, 5 * KiB, KiB]) {
      while ((await write(file, size, pattern(bytes, size))) === 'none') size += bytes;
    }
  };
  return { ...pool, create, write, fill };
}

for (const [limit, code] of Object.entries(LIMITS) as [keyof typeof LIMITS, string][]) {
  t.test(`${limit}: writers that commit nothing share the room, and keep all that was accepted`, async (t) => {
    const { namespace, storage, create, write, logged } = await limited(t, limit);
    const files = await Promise.all(['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'].map(create));
    storage.hold();
    const appending = files.map(async (file) => {
      const accepted: Buffer[] = [];
      for (let at = 0; ; at += 10 * KiB) {
        const data = pattern(10 * KiB, at + file[0]);
        const outcome = await write(file, at, data);
        if (outcome !== 'none') return { file, outcome, content: Buffer.concat(accepted) };
        accepted.push(data);
      }
    });
    await until(() => namespace.status().dirtyBytes >= ROOM_BYTES / 2);
    storage.letGo();
    const writers = await Promise.all(appending);
    for (const { file, outcome, content } of writers) {
      t.equal(outcome, code);
      t.equal(await codeOf(() => namespace.fsync(...file)), 'none', 'the descriptor is unharmed');
      await namespace.release(...file);
      t.ok(content.equals(await contentOf(namespace, file[0])));
    }
    t.equal(namespace.status().usedBytes, ROOM_BYTES, 'the room is used, and no more');
    t.equal(namespace.metadataStore.claims.size, 0);
    t.same(logged, []);
  });

  t.test(
    `${limit}: an overwrite and a page of a mapping work when it is full, a write into a hole does not`,
    async (t) => {
      const { namespace, create, write, fill } = await limited(t, limit);
      const file = await create('sparse');
      await write(file, 0, pattern(8 * KiB, 1));
      await write(file, 64 * KiB, pattern(8 * KiB, 1));
      await fill(await create('filler'));
      t.equal(await write(file, 16 * KiB, pattern(8 * KiB, 2)), code);
      t.equal(await write(file, 68 * KiB, pattern(8 * KiB, 2)), code, 'nor one that extends the file');
      t.equal(await write(file, 64 * KiB, pattern(8 * KiB, 3)), 'none');
      t.equal(await write(file, 32 * KiB, pattern(8 * KiB, 4), mapping), 'none');
      await namespace.fsync(...file);
      const wanted = Buffer.alloc(72 * KiB);
      for (const [offset, seed] of [
        [0, 1],
        [32, 4],
        [64, 3],
      ] as const) {
        pattern(8 * KiB, seed).copy(wanted, offset * KiB);
      }
      t.ok(wanted.equals(await contentOf(namespace, file[0])));
    },
  );

  t.test(`${limit}: a small file is replaced as the shell does it, whatever other writers take`, async (t) => {
    const { namespace, create, write, fill } = await limited(t, limit);
    const ino = await writeFile(namespace, ROOT, 'small', pattern(3 * KiB, 1));
    const filler = await create('filler');
    await fill(filler);
    const handle = await namespace.open(ino, O_RDWR | O_TRUNC, root);
    await namespace.flush(ino, handle);
    await fill(filler);
    t.equal(await write([ino, handle], 0, pattern(3 * KiB, 2)), 'none');
    t.equal(await write([ino, handle], 3 * KiB, pattern(3 * KiB, 2)), code, 'it cannot grow');
    await namespace.release(ino, handle);
    t.ok(pattern(3 * KiB, 2).equals(await contentOf(namespace, ino)));
  });

  t.test(`${limit}: fallocate keeps its room from other writers`, async (t) => {
    const { namespace, create, write, fill } = await limited(t, limit);
    const file = await create('allocated');
    const allocate = (bytes: number): Promise<string> =>
      codeOf(() => namespace.allocate(...file, 0, bytes, { keepSize: true, punch: false, zero: false }, root));
    t.equal(await allocate(ROOM_BYTES + 1), code);
    for (const bytes of [100, 300, 300, 200]) t.equal(await allocate(bytes * KiB), 'none', 'a range counts once');
    const filler = await create('filler');
    await fill(filler);
    t.equal((await namespace.getattr(filler[0])).size, 100 * KiB);
    t.equal(await write(file, 300 * KiB, pattern(10 * KiB, 1)), code, 'outside the range');
    const content = pattern(300 * KiB, 1);
    for (let block = 0; block < 30; block++) {
      const offset = ((block * 7) % 30) * 10 * KiB;
      t.equal(await write(file, offset, content.subarray(offset, offset + 10 * KiB)), 'none');
      if (block % 4 === 0) await namespace.flush(...file);
    }
    await namespace.flush(...file);
    t.ok(content.equals(await contentOf(namespace, file[0])));
    t.equal(namespace.metadataStore.preallocations.size, 0);
  });
}

t.test('a preallocation is kept although overhead has taken its room', async (t) => {
  const { namespace, storage, create, write, fill } = await limited(t, 'pool');
  const file = await create('allocated');
  await namespace.allocate(...file, 0, 40 * KiB, { keepSize: false, punch: false, zero: false }, root);
  await fill(await create('filler'));
  await namespace.syncAll();
  storage.capacityBytes -= 2 * RESERVE_BYTES + 40 * KiB;
  await namespace.space.refresh(true);
  const content = pattern(40 * KiB, 1);
  t.equal(await write(file, 0, content.subarray(0, 20 * KiB)), 'none');
  t.equal(await write(file, 20 * KiB, content.subarray(20 * KiB), mapping), 'none');
  await namespace.fsync(...file);
  t.ok(content.equals(await contentOf(namespace, file[0])));
});

t.test('a preallocation whose room has gone accepts only what can be stored', async (t) => {
  const { namespace, storage, create, write } = await limited(t, 'pool');
  const file = await create('allocated');
  await namespace.allocate(...file, 0, 380 * KiB, { keepSize: true, punch: false, zero: false }, root);
  storage.capacityBytes = 0;
  await namespace.space.refresh(true);
  const content = pattern(380 * KiB, 1);
  let bytes = 0;
  while (bytes < content.length && (await write(file, bytes, content.subarray(bytes, bytes + 20 * KiB))) === 'none') {
    bytes += 20 * KiB;
  }
  await namespace.fsync(...file);
  t.ok(bytes > 0 && content.subarray(0, bytes).equals(await contentOf(namespace, file[0])));
});

t.test('a refusal commits the writes that only the pages of the kernel could restore', async (t) => {
  const { namespace, create, write } = await limited(t, 'directory');
  const file = await create('file');
  await write(file, 0, pattern(ROOM_BYTES - 4 * KiB, 1));
  t.equal(await write(file, ROOM_BYTES - 4 * KiB, pattern(8 * KiB, 2)), 'EDQUOT');
  t.equal(namespace.status().usedBytes, ROOM_BYTES - 4 * KiB);
});

t.test('a quota that is lowered keeps no accepted write out, and a copy cannot take claimed room', async (t) => {
  const { namespace, create, write } = await limited(t, 'directory');
  const source = await create('source');
  const target = await create('target');
  const file = await create('file');
  await write(source, 0, pattern(150 * KiB, 1));
  await namespace.flush(...source);
  await write(file, 0, pattern(200 * KiB, 2));
  const at = ([ino, handle]: [number, number]) => ({ ino, handle, offset: 0 });
  t.equal(await codeOf(() => namespace.copyRange(at(source), at(target), 150 * KiB, root)), 'EDQUOT');
  await namespace.setQuota(ROOT, { bytesMax: KiB });
  await namespace.fsync(...file);
  t.ok(pattern(200 * KiB, 2).equals(await contentOf(namespace, file[0])));
});

t.test('overwrites leave the mappings their share of the reserve, and a page beyond it is a logged loss', async (t) => {
  const { namespace, create, write, fill, logged } = await limited(t, 'pool');
  const file = await create('file');
  await fill(file);
  const page = pattern(10 * KiB, 1);
  const countAccepted = async (caller: FileCaller): Promise<number> => {
    let count = 0;
    // No collector runs, so the old data keeps its space.
    while ((await write(file, count * page.length, page, caller)) === 'none') count++;
    await namespace.fsync(...file);
    return count;
  };
  t.equal(await countAccepted(root), RESERVE_BYTES / page.length);
  t.same(logged, []);
  t.ok((await countAccepted(mapping)) > 0);
  t.match(logged, [/is lost: the pool is full/]);
});

t.test('a write is refused if the index lacks the room for what is not committed yet', async (t) => {
  const { namespace, storage, create, write } = await limited(t, 'directory');
  const files = await Promise.all(Array.from({ length: 20 }, (_, number) => create(`file-${number}`)));
  storage.indexRoom = 0;
  await namespace.space.refresh(true);
  t.equal(await write(files[0] as [number, number], 0, pattern(KiB, 1)), 'ENOSPC');
  storage.indexRoom = 100 * KiB;
  await namespace.space.refresh(true);
  const answers = files.map((file) => namespace.write(...file, 0, pattern(3 * KiB, 1), root));
  const atOnce = answers.filter((answer) => !(answer instanceof Promise)).length;
  t.ok(atOnce > 0 && atOnce < 12, `${atOnce} writes are accepted without a commit`);
  await Promise.allSettled(answers.map(async (answer) => answer));
});

for (const bytes of [10 * KiB, 200 * KiB]) {
  t.test(`${bytes} accepted bytes wait in memory while another program has filled the disks`, async (t) => {
    const { namespace, storage, create, write } = await limited(t, 'pool', 10);
    const file = await create('file');
    const removed = await create('removed');
    const content = pattern(bytes, 1);
    storage.hold();
    await write(file, 0, content);
    await write(removed, 0, pattern(10 * KiB, 2));
    storage.capacityBytes = -storage.reserveBytes;
    storage.letGo();
    t.equal(await codeOf(() => namespace.fsync(...file)), 'ENOSPC');
    t.equal(await codeOf(() => namespace.syncAll()), 'ENOSPC');
    t.equal(await write(file, bytes, content), 'ENOSPC');
    for (const each of [file, removed]) await namespace.release(...each);
    await namespace.unlink(ROOT, 'removed', root);
    t.ok(content.equals(await contentOf(namespace, file[0])), 'readers get it');
    storage.capacityBytes = ROOM_BYTES;
    while (namespace.status().activeInodes > namespace.ghosts().length) {
      await new Promise((done) => setTimeout(done, 5));
    }
    t.ok(content.equals(await contentOf(namespace, file[0])), 'it is stored by itself');
    t.match(namespace.status(), { usedBytes: bytes, dirtyBytes: 0 });
    t.equal(namespace.metadataStore.claims.size, 0);
  });
}
