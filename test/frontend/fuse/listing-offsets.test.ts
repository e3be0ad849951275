/** Tests that the offset of a listing keeps its place and its bound. */
import t from 'tap';
import {
  decodeListingOffset,
  encodeListingOffset,
} from '../../../src/frontend/fuse/operations/directory-operations.js';

t.test('each place comes back', async (t) => {
  for (const bound of [2, 3, 1000, 46_000, 2 ** 26 - 1, 2 ** 26, Infinity]) {
    for (const after of [1, 2, Math.min(bound, 2 ** 51) - 1, Math.min(bound, 2 ** 51)]) {
      t.same(decodeListingOffset(encodeListingOffset({ after, bound })), { after, bound });
    }
  }
  t.ok(encodeListingOffset({ after: 46_000, bound: 46_000 }) < 2 ** 31);
});
