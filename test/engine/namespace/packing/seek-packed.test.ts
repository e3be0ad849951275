/** Tests SEEK_DATA and SEEK_HOLE while the file's extents are being merged. */
import t from 'tap';
import { contentOf, O_RDONLY, O_RDWR, openPool, pattern, root, ROOT, until, type Pool } from '../fixture.js';

/** A file of many small extents side by side, not open for writing. */
async function fragmented(pool: Pool, pieces: number, bytes: number): Promise<number> {
  const { namespace } = pool;
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  for (let piece = 0; piece < pieces; piece++) {
    await namespace.write(attributes.ino, handle, piece * bytes, pattern(bytes, piece), root);
    await namespace.flush(attributes.ino, handle);
  }
  await namespace.release(attributes.ino, handle);
  return attributes.ino;
}

t.test('SEEK_DATA in a file without holes while the packer puts its extents together', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage } = pool;
  const ino = await fragmented(pool, 40, 1000);
  const handle = await namespace.open(ino, O_RDONLY, root);
  storage.hold();
  const packed = namespace.packer.packAll();
  await until(() => storage.heldStores === 1);
  // A transaction holds the lock while it waits for room in the journal.
  let room: () => void = () => undefined;
  const waiting = namespace.metadataStore.exclusively(() => new Promise<void>((resolve) => (room = resolve)));
  storage.letGo();
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setImmediate(resolve));
  room();
  const wrong: string[] = [];
  const seeks: Promise<void>[] = [];
  for (let tick = 0; tick < 2000; tick++) {
    await Promise.resolve();
    const check = (found: unknown): void => {
      if (found !== 20_000) wrong.push(`after ${tick} ticks: ${String(found)}`);
    };
    seeks.push(namespace.seek(ino, handle, 20_000, 'data').then(check, check));
  }
  await Promise.all(seeks);
  await waiting;
  await packed;
  await namespace.release(ino, handle);
  test.equal((await contentOf(namespace, ino)).length, 40_000);
  test.same(wrong, []);
});
