/** The queue returns the bytes that it was given, whatever the sizes, and reuses only what was freed. */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { seededRandom } from '../../../src/base/async/clock.js';
import { ChunkQueue, freePiece } from '../../../src/base/data/chunk-queue.js';

t.test('random chunks and limits', async (t) => {
  const random = seededRandom(1);
  const content = randomBytes(20_000_000);
  const queue = new ChunkQueue(() => undefined);
  const chunks: Buffer[] = [];
  const pieces: Buffer[] = [];
  for (let at = 0; at < content.length || queue.bytes > 0;) {
    for (let count = random.below(8); count > 0 && at < content.length; count--) {
      const bytes = content.subarray(at, at + 1 + random.below(65_536));
      // A socket's chunk has memory of its own, and no part of Node's pool.
      const chunk = Buffer.from(Uint8Array.from(bytes).buffer);
      at += chunk.length;
      chunks.push(chunk);
      queue.push(chunk);
    }
    const bytesMax = 1 + random.below(400_000);
    const piece = queue.shift(bytesMax);
    if (piece === undefined) continue;
    if (piece.length > bytesMax) t.fail('a piece is too long');
    const frees = random.below(2) === 0;
    pieces.push(frees ? Buffer.from(piece) : piece);
    if (frees) freePiece(piece);
  }
  t.ok(Buffer.concat(pieces).equals(content));
  t.ok(pieces.length < chunks.length / 2, 'chunks are joined');
  t.ok(chunks.filter(({ length }) => length === 0).length > chunks.length / 2, 'and freed at once');
});
