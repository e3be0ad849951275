/**
 * Checks that a reader of the path store never mixes two contents, also in a pool without S3, and never yields
 * ciphertext.
 */
import t from 'tap';
import { O_WRONLY, openPool, root, ROOT } from '../../namespace/fixture.js';

await t.test(
  'a file that is written after it was opened fails the read, and one that is replaced does not',
  async (t) => {
    const { namespace } = await openPool(t);
    const { paths } = namespace;
    const { attributes, handle } = await namespace.create(ROOT, 'file', 0o644, O_WRONLY, root);
    const write = async (text: string): Promise<void> => {
      await namespace.write(attributes.ino, handle, 0, Buffer.from(text), root);
      await namespace.flush(attributes.ino, handle);
    };
    await write('old');
    const early = await paths.open(['file']);
    await write('newer');
    await t.rejects(early.read(0, early.size).next(), { code: 'ESTALE' });
    await early.close();
    await namespace.release(attributes.ino, handle);
    const late = await paths.open(['file']);
    const draft = await paths.draft(['file'], 0, true);
    await paths.put(['file'], draft, true);
    await draft.close();
    const pieces: Buffer[] = [];
    for await (const piece of late.read(0, late.size)) pieces.push(Buffer.from(piece));
    await late.close();
    t.equal(Buffer.concat(pieces).toString(), 'newer');
    t.match(namespace.status(), { inodes: 2, usedBytes: 0 }, 'the replaced file is freed');
  },
);

await t.test('a file with a customer key is listed with the size of its plaintext, but cannot be opened', async (t) => {
  const { objects, paths, snapshots } = (await openPool(t)).namespace;
  const bucket = await objects.buckets.create({ name: 'sealed', owner: '', creator: root });
  const draft = await objects.draft(bucket, 'a', 10);
  await draft.write(Buffer.from('ciphertext'));
  const encryption = { check: 'ab'.repeat(16), size: 6 };
  await objects.put(bucket, 'a', draft, { owner: root, etag: 'cd'.repeat(16), encryption, metadata: new Map() });
  await draft.close();
  for (const snapshot of [undefined, await snapshots.create('past')]) {
    const { entries } = await paths.list(['sealed'], { prefix: '', after: '', limit: 10 }, snapshot);
    t.match(entries, [{ name: 'a', details: { hasCustomerKey: true, size: 6 } }]);
    await t.rejects(paths.open(['sealed', 'a'], snapshot), { code: 'ENOKEY' });
  }
});
