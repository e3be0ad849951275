/** Tests checksums of data that is split into any number of parts. */
import t from 'tap';
import { checksum } from '../../../src/base/native/checksums.js';

t.test('how bytes are cut makes no difference, however many parts there are', async (t) => {
  const bytes = Buffer.from(Array.from({ length: 100 }, (_, i) => i));
  const whole = checksum(bytes).toString('hex');
  for (const size of [1, 7, 16, 17, 50]) {
    const parts = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
    t.equal(checksum(...parts).toString('hex'), whole, `${parts.length} parts`);
  }
});
