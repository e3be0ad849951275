/** Tests that many readers of objects hold a bounded amount of memory. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { MiB } from '../../../src/base/limits.js';
import { OBJECT_FULL_PIECES_MAX, OBJECT_SMALL_PIECE_BYTES } from '../../../src/engine/objects/open-object.js';
import { MemoryStorage } from '../namespace/memory-storage.js';
import { BucketRig, contentOfReader } from './fixture.js';

t.test('readers get small pieces while too many hold a full one', async (t) => {
  const rig = await BucketRig.open(t, { storage: new MemoryStorage(MiB) });
  const content = Buffer.from(seededRandom(1).bytes(MiB));
  await rig.put('k', content);
  const reader = must(await rig.store.open(rig.bucket, 'k'), 'it was stored');
  const reads: AsyncGenerator<Uint8Array, void, undefined>[] = [];
  const firstPieceBytes = async (): Promise<number | undefined> => {
    reads.push(reader.read(0, MiB));
    return (await reads.at(-1)?.next())?.value?.length;
  };
  for (let count = 1; count < OBJECT_FULL_PIECES_MAX; count++) await firstPieceBytes();
  t.strictSame([await firstPieceBytes(), await firstPieceBytes()], [MiB, OBJECT_SMALL_PIECE_BYTES]);
  t.ok(content.equals(await contentOfReader(reader)));
  await reads[0]?.return();
  t.equal(await firstPieceBytes(), MiB);
  for (const read of reads) await read.return();
  await reader.close();
});
