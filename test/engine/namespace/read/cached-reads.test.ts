/**
 * Tests that content is offered without a read only if it is the entire committed file, is in memory, and cannot
 * conflict with the kernel's cache.
 */
import t from 'tap';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { READ_GRANULE_BYTES } from '../../../../src/engine/namespace/read/fetcher.js';
import { extentKey } from '../../../../src/metadata/index/schema/tables.js';
import { over } from '../../../simulation/world/override.js';
import {
  codeOf,
  contentOf,
  O_RDONLY,
  O_RDWR,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
} from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const BYTES_MAX = 32 * KiB;
const CONTENT = pattern(1000, 1);

async function atHand({ namespace }: Pool, ino: number, bytesMax = BYTES_MAX): Promise<Buffer | undefined> {
  const handle = await namespace.open(ino, O_RDONLY, root);
  const pieces = namespace.contentAtHand(ino, handle, bytesMax);
  const content = pieces && Buffer.concat(pieces);
  await namespace.release(ino, handle);
  return content;
}

t.test('a file that is a row', async (t) => {
  const pool = await openPool(t);
  const ino = await writeFile(pool.namespace, ROOT, 'f', CONTENT);
  t.strictSame(await atHand(pool, ino), CONTENT);
  t.equal(await atHand(pool, ino, CONTENT.length - 1), undefined, 'not a part of it');
  await pool.namespace.setattr(ino, { size: CONTENT.length + 1 }, root);
  t.equal(await atHand(pool, ino), undefined, 'nor without the hole at its end');
});

t.test('not while anybody else has it open', async (t) => {
  const pool = await openPool(t);
  const ino = await writeFile(pool.namespace, ROOT, 'f', CONTENT);
  const other = await pool.namespace.open(ino, O_RDONLY, root);
  t.equal(await atHand(pool, ino), undefined);
  await pool.namespace.release(ino, other);
  t.strictSame(await atHand(pool, ino), CONTENT);
});

t.test('not while changes are under way, and without those that were lost', async (t) => {
  const pool = await openPool(t);
  const { namespace, storage } = pool;
  const ino = await writeFile(namespace, ROOT, 'f', CONTENT);
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, 0, pattern(30_000, 2), root);
  t.equal(namespace.contentAtHand(ino, handle, BYTES_MAX), undefined);
  storage.failStores = { count: 1, code: 'EIO' };
  t.equal(await codeOf(() => namespace.flush(ino, handle)), 'EIO');
  await namespace.release(ino, handle);
  t.strictSame(await atHand(pool, ino), CONTENT);
});

t.test('files of a pack once the cache has them, and never by asking a disk', async (t) => {
  const inner = new MemoryStorage(8 * MiB, 64 * KiB);
  let reads = 0;
  let gate = Promise.resolve();
  const storage = over<MemoryStorage>(inner, {
    read: async (location, offset, out) => {
      reads++;
      await gate;
      return inner.read(location, offset, out);
    },
  });
  const pool = await openPool(t, { storage });
  const bytes = 30_000;
  const inos: number[] = [];
  for (let n = 0; n < 16; n++) inos.push(await writeFile(pool.namespace, ROOT, `f${n}`, pattern(bytes, n)));
  await pool.namespace.packer.packAll();
  /** How many from the first on are given, and rightly; -1 where there are others. */
  const given = async (): Promise<number> => {
    const all: (Buffer | undefined)[] = [];
    for (const ino of inos) all.push(await atHand(pool, ino));
    const count = all.filter((content) => content !== undefined).length;
    return all.slice(0, count).every((content, n) => content?.equals(pattern(bytes, n))) ? count : -1;
  };
  t.equal(await given(), 0);
  t.equal(reads, 0);
  for (const ino of inos.slice(0, 2)) await contentOf(pool.namespace, ino);
  const inFirstGranule = Math.floor(READ_GRANULE_BYTES / bytes);
  t.equal(await given(), inFirstGranule);
  let arrive = (): void => undefined;
  gate = new Promise((resolve) => (arrive = resolve));
  const reading = contentOf(pool.namespace, inos.at(-1) ?? 0);
  t.equal(await given(), inFirstGranule, 'not what is on its way');
  t.equal(reads, 3);
  arrive();
  await reading;
  t.equal(await given(), inos.length, 'also the one that lies in two granules');
  t.equal(reads, 3);
});

t.test('a damaged row is reported to the reader', async (t) => {
  const pool = await openPool(t);
  const ino = await writeFile(pool.namespace, ROOT, 'f', CONTENT);
  const { generation = 0 } = (await pool.namespace.metadataStore.inode(ino)) ?? {};
  await pool.index.transact((tx) => {
    tx.put(extentKey(ino, generation, 0), Buffer.of(0xff));
  });
  t.equal(await atHand(pool, ino), undefined);
  await t.rejects(contentOf(pool.namespace, ino));
});
