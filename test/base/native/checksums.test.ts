/**
 * Tests the native checksums against an independent implementation, and over data that is split into any number of
 * parts.
 */
import t from 'tap';
import { crc32, xxhash128 } from 'hash-wasm';
import { seededRandom } from '../../../src/base/async/clock.js';
import { checksum } from '../../../src/base/native/checksums.js';
import { nativeIo } from '../../../src/base/native/native-io.js';

t.test('how bytes are cut makes no difference, however many parts there are', async (t) => {
  const bytes = Buffer.from(Array.from({ length: 100 }, (_, i) => i));
  const whole = checksum(bytes).toString('hex');
  for (const size of [1, 7, 16, 17, 50]) {
    const parts = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
      bytes.subarray(i * size, (i + 1) * size),
    );
    t.equal(checksum(...parts).toString('hex'), whole, `${parts.length} parts`);
  }
});

t.test('the system libraries compute the checksums that the formats specify', async (t) => {
  const CASTAGNOLI = 0x82f63b78;
  const random = seededRandom(1);
  // XXH3 changes its method after 3, 8, 16, 128 and 240 bytes, and works in blocks of 1,024 bytes beyond that.
  for (const length of [0, 1, 3, 4, 8, 9, 16, 17, 128, 129, 240, 241, 1024, 1025, 16_384, 100_001]) {
    const bytes = random.bytes(length);
    t.equal(checksum(bytes).toString('hex'), await xxhash128(bytes), `XXH3-128 of ${length} bytes`);
    t.equal(
      ~nativeIo().crc32c(bytes, 0xffffffff) >>> 0,
      parseInt(await crc32(bytes, CASTAGNOLI), 16),
      `CRC32C of ${length} bytes`,
    );
  }
});
