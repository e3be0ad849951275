/** Changes a shard in such a way that its checksums still match. */
import { must } from '../../../../src/base/assert.js';
import type { Location } from '../../../../src/base/data/location.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import type { SimulatedBackend } from '../rig.js';

/**
 * The polynomial of CRC32C. Adding it anywhere within a frame changes neither the frame's CRC nor, therefore, the
 * shard's digest.
 */
export const CRC_NEUTRAL = [0xf1, 0x76, 0xec, 0x05, 0x01];

/** Alters five bytes of a shard, and keeps its CRCs and its digest. */
export function forge(backend: SimulatedBackend, location: Location, shard: number, at: number): void {
  const { disk, segment, offset } = must(location.shards[shard], 'shard');
  for (const [index, byte] of CRC_NEUTRAL.entries()) {
    for (let bit = 0; bit < 8; bit++) {
      if ((byte >> bit) & 1) {
        backend.medium(disk).flip(segmentPath(segment), offset + RECORD_HEADER_BYTES + at + index, bit);
      }
    }
  }
}
