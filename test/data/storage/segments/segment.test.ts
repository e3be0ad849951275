/** Tests how large segment files grow. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { makeSegmentId, type Uuid } from '../../../../src/base/data/ids.js';
import { MiB } from '../../../../src/base/limits.js';
import { SimulatedMachine } from '../../../support/simulated/machine.js';
import { Segment } from '../../../../src/data/storage/segments/segment.js';
import { SEGMENT_COUNTERS, SEGMENT_DIRECTORY } from '../../../../src/data/storage/format/segment-format.js';

const pool = '00112233445566778899aabbccddeeff' as Uuid;

void t.test('late ones of an epoch take more, so that its numbers last', async (t) => {
  const machine = new SimulatedMachine(seededRandom(1));
  machine.addDisk('/d');
  const disk = machine.open('/d');
  await disk.makeDirectory(SEGMENT_DIRECTORY);
  const lengths: number[] = [];
  for (const counter of [0, SEGMENT_COUNTERS / 8 - 1, SEGMENT_COUNTERS / 8, SEGMENT_COUNTERS - 1]) {
    const header = { pool, disk: 1, segment: makeSegmentId(1, counter) };
    const segment = await Segment.create(
      disk,
      header,
      { tally: { unsyncedBytes: 0 }, bytesMax: 1 * MiB },
      () => undefined,
    );
    while (!segment.full) {
      await segment.extend(1 * MiB, 64 * MiB);
      must(segment.take(1 * MiB), 'there is space');
    }
    lengths.push(Math.floor(segment.end / MiB));
  }
  t.same(lengths, [1, 1, 2, 128]);
});
