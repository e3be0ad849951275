/** Tests the spellings of compression settings, and ratios. */
import t from 'tap';
import { compressionRatio, formatCompression, parseCompression } from '../../../src/base/values/compression.js';

t.test('settings', async (t) => {
  for (const text of ['off', 'OFF', ' none ', 'no', '0']) t.equal(parseCompression(text), 0, text);
  for (const text of ['zstd', 'ZSTD', 'on', 'zstandard']) t.equal(parseCompression(text), 3, text);
  for (const text of ['zstd:9', 'zstd-9', 'zstd9', 'zstd 9', 'zstd=9', 'Zstd : 09']) {
    t.equal(parseCompression(text), 9, text);
  }
  for (const text of ['', 'lz4', 'zstd:0', 'zstd:23', 'zstd:-1', 'zstd:1.5', 'zstd:', '9']) {
    t.throws(() => parseCompression(text), { code: 'EINVAL', hint: /from 1 to 22/ }, text);
  }
  for (const level of [0, 1, 22]) t.equal(parseCompression(formatCompression(level)), level);
});

t.test('ratios', async (t) => {
  t.same([compressionRatio(0, 0), compressionRatio(1000, 300), compressionRatio(1000, 1002)], [1, 3.33, 1]);
});
