/** Tests truncation on a full pool. test/long/limits/full-pool-frees.test.ts does the same through a mount. */
import { constants } from 'node:fs';
import t, { type Test } from 'tap';
import { codeOf, contentOf, O_RDWR, openPool, pattern, ROOT, root, writeFile } from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const old = pattern(100_000, 1);

/** Returns a file that is open for writing on a full pool. */
async function openOnFullPool(test: Test) {
  const storage = new MemoryStorage();
  const { namespace } = await openPool(test, { storage });
  const ino = await writeFile(namespace, ROOT, 'f', old);
  storage.capacityBytes = 0;
  await namespace.space.refresh(true);
  test.ok(namespace.full);
  return { namespace, storage, ino, handle: await namespace.open(ino, O_RDWR, root) };
}

t.test('a file is truncated and gets a short content', async (test) => {
  const { namespace, ino, handle } = await openOnFullPool(test);
  await namespace.setattr(ino, { size: 0 }, root, handle);
  await namespace.write(ino, handle, 0, Buffer.from('\n'), root);
  await namespace.flush(ino, handle);
  test.equal(String(await contentOf(namespace, ino)), '\n');
});

t.test('a write-only handle is refused before its write, for as long as the pool is full', async (test) => {
  const { namespace, storage, ino, handle } = await openOnFullPool(test);
  const shell = await namespace.open(ino, constants.O_WRONLY, root);
  test.equal((await namespace.getattr(ino)).fleeting, true);
  test.equal(await codeOf(() => namespace.getattr(ino, shell)), 'ENOSPC');
  test.equal(await codeOf(() => namespace.getattr(ino, handle)), 'none', 'this handle may be about to read');
  storage.capacityBytes = 2 ** 30;
  await namespace.space.refresh(true);
  test.equal(await codeOf(() => namespace.getattr(ino, shell)), 'none');
  await namespace.release(ino, shell);
  test.equal((await namespace.getattr(ino)).fleeting, false);
});

for (const [who, caller, size] of [
  ['O_TRUNC is undone', root, old.length],
  ['a truncation by another program stands', { ...root, pid: root.pid + 1 }, 0],
] as const) {
  t.test(`${who} when the next write is refused`, async (test) => {
    const { namespace, ino, handle } = await openOnFullPool(test);
    await namespace.setattr(ino, { size: 0 }, caller);
    test.equal(await codeOf(() => namespace.write(ino, handle, 0, pattern(10_000, 2), root)), 'ENOSPC');
    await namespace.release(ino, handle);
    test.ok((await contentOf(namespace, ino)).equals(old.subarray(0, size)));
  });
}
