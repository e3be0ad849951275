/** Tests that the buffers of parallel uploads stay within their memory, and are full blobs where that allows it. */
import t from 'tap';
import { KiB } from '../../../src/base/limits.js';
import { DraftBuffers } from '../../../src/engine/objects/draft-buffers.js';
import { ManualClock } from '../../data/disk/manual-clock.js';

const BLOB = 64 * KiB;

function sizesFor(uploads: number, uploadMemoryBytes: number): number[] {
  const buffers = new DraftBuffers({ blobBytesMax: BLOB, uploadMemoryBytes }, { clock: new ManualClock() });
  for (let n = 0; n < uploads; n++) buffers.join();
  return [...new Set(Array.from({ length: uploads }, () => buffers.take(Infinity).length))];
}

t.test('32 uploads get full blobs only if the memory allows it', async (t) => {
  t.same(sizesFor(12, 3 * BLOB), [BLOB]);
  t.same(sizesFor(32, 3 * BLOB), [BLOB / 4]);
  t.same(sizesFor(32, 96 * BLOB), [BLOB]);
});
