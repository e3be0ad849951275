/** Tests that written but uncommitted data reserves its space exactly once, and in the right quota. */
import t from 'tap';
import type { Ino } from '../../../../src/engine/namespace/api/namespace.js';
import { codeOf, O_RDWR, openPool, pattern, ROOT, root, type Pool } from '../fixture.js';

/** A directory below which there may be so many bytes. */
async function limited({ namespace }: Pool, parent: Ino, name: string, bytesMax: number): Promise<Ino> {
  const { ino } = await namespace.mkdir(parent, name, 0o755, root);
  await namespace.quotas.set(ino, { inodesMax: null, bytesMax });
  await namespace.quotas.settled();
  return ino;
}

t.test('a write is refused early also while what fills the quota waits for room in the log', async (test) => {
  const pool = await openPool(test);
  const { namespace, log } = pool;
  const dir = await limited(pool, ROOT, 'dir', 1000);
  const first = await namespace.create(dir, 'a', 0o644, O_RDWR, root);
  const second = await namespace.create(dir, 'b', 0o644, O_RDWR, root);
  const write = ({ attributes, handle }: typeof first, bytes: number): Promise<string> =>
    codeOf(() => namespace.write(attributes.ino, handle, 0, pattern(bytes, 1), root));
  test.equal(await write(first, 900), 'none');
  log.room = false;
  const saved = namespace.fsync(first.attributes.ino, first.handle);
  test.equal(await write(second, 200), 'EDQUOT');
  log.room = true;
  await saved;
  test.equal(namespace.metadataStore.quotas.room(dir).bytes, 100);
  test.equal(await write(second, 100), 'none', 'it is not counted twice');
  for (const { attributes, handle } of [first, second]) await namespace.release(attributes.ino, handle);
  test.equal(namespace.metadataStore.quotas.get(dir)?.usedBytes, 1000);
});

t.test(
  'a quota that is moved while a file of it is written takes nothing from the one that it was in',
  async (test) => {
    const pool = await openPool(test);
    const { namespace } = pool;
    const outer = await limited(pool, ROOT, 'outer', 100_000);
    const inner = await limited(pool, outer, 'inner', 100_000);
    const { attributes, handle } = await namespace.create(inner, 'f', 0o644, O_RDWR, root);
    await namespace.write(attributes.ino, handle, 0, pattern(60_000, 1), root);
    await namespace.rename(outer, 'inner', ROOT, 'inner', { noReplace: false, exchange: false }, root);
    await namespace.flush(attributes.ino, handle);
    await namespace.release(attributes.ino, handle);
    test.equal(namespace.metadataStore.quotas.room(outer).bytes, 100_000);
    test.equal(namespace.metadataStore.quotas.room(inner).bytes, 40_000);
  },
);
