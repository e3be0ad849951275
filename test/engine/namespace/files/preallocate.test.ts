/** Tests how long the space lasts that fallocate(2) has promised. ../write/admission.test.ts tests that it is there. */
import t, { type Test } from 'tap';
import { KiB } from '../../../../src/base/limits.js';
import type { AllocateMode } from '../../../../src/engine/namespace/api/namespace.js';
import { O_RDWR, O_TRUNC, openPool, pattern, ROOT, root, rowsByTable } from '../fixture.js';

const PLAIN = { keepSize: false, punch: false, zero: false };

/** Returns a file with 100 KiB allocated, of which the first 20 are written. */
async function allocated(t: Test, keepSize = false) {
  const pool = await openPool(t);
  const { namespace } = pool;
  const { attributes, handle } = await namespace.create(ROOT, 'file', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const allocate = (startKiB: number, endKiB: number, mode: Partial<AllocateMode>): Promise<void> =>
    namespace.allocate(ino, handle, startKiB * KiB, (endKiB - startKiB) * KiB, { ...PLAIN, ...mode }, root);
  await allocate(0, 100, { keepSize });
  await namespace.write(ino, handle, 0, pattern(20 * KiB, 1), root);
  await namespace.flush(ino, handle);
  const promisedKiB = (): number => (namespace.metadataStore.preallocations.get(ino)?.bytes ?? 0) / KiB;
  return { ...pool, ino, handle, allocate, promisedKiB };
}

t.test('it counts in stat and statfs, also in the next daemon', async (t) => {
  const { namespace, storage, log, ino, handle } = await allocated(t);
  await namespace.release(ino, handle);
  const next = await openPool(t, { storage: storage.copy(), entries: log.entries, epoch: 2 });
  for (const each of [namespace, next.namespace]) {
    const { blocks, blocksFree, blockBytes } = await each.statfs();
    t.ok((blocks - blocksFree) * blockBytes >= 80 * KiB);
    t.equal((await each.getattr(ino)).blocks * 512, 100 * KiB);
  }
});

t.test('it shrinks with writes into its holes and with punched ones, and a zeroed range adds to it', async (t) => {
  const { namespace, ino, handle, allocate, promisedKiB } = await allocated(t);
  t.equal(promisedKiB(), 80);
  await namespace.write(ino, handle, 10 * KiB, pattern(20 * KiB, 2), root);
  await namespace.write(ino, handle, 200 * KiB, pattern(20 * KiB, 2), root);
  await namespace.flush(ino, handle);
  t.equal(promisedKiB(), 70);
  await allocate(90, 100, { punch: true, keepSize: true });
  t.equal(promisedKiB(), 60);
  await allocate(0, 10, { zero: true });
  t.ok(promisedKiB() >= 70 && promisedKiB() <= 80);
});

t.test('a truncation to the same size frees what lies past the end', async (t) => {
  const { namespace, ino, handle, promisedKiB } = await allocated(t, true);
  await namespace.setattr(ino, { size: 20 * KiB }, root, handle);
  await namespace.flush(ino, handle);
  t.equal(promisedKiB(), 0);
});

t.test('it ends with O_TRUNC, and with the file', async (t) => {
  for (const removes of [false, true]) {
    const { namespace, index, ino, handle } = await allocated(t);
    if (removes) await namespace.unlink(ROOT, 'file', root);
    else await namespace.release(ino, await namespace.open(ino, O_RDWR | O_TRUNC, root));
    await namespace.release(ino, handle);
    t.equal((await rowsByTable(index)).get('&'), undefined);
    t.equal(namespace.metadataStore.claims.size, 0);
  }
});

t.test('it counts in a quota that is set later, and follows the file out of it', async (t) => {
  const { namespace, ino, handle } = await allocated(t);
  await namespace.release(ino, handle);
  const { ino: directory } = await namespace.mkdir(ROOT, 'limited', 0o755, root);
  const flags = { noReplace: false, exchange: false };
  await namespace.rename(ROOT, 'file', directory, 'file', flags, root);
  await namespace.setQuota(directory, { bytesMax: 400 * KiB });
  await namespace.quotas.settled();
  const freeKiB = async (): Promise<number> => (await namespace.statfs(directory)).blocksAvailable * 4;
  t.equal(await freeKiB(), 300);
  await namespace.rename(directory, 'file', ROOT, 'file', flags, root);
  t.equal(await freeKiB(), 400);
});
