/** Tests the lineage record's encoding, its size limit, and its file after damage. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import { SimulatedMachine } from '../../../support/simulated/machine.js';
import { isForeignDisk, type DiskHistory } from '../../../../src/metadata/quorum/lineage/foreign-disks.js';
import { LINEAGE_FILE, readLineage, writeLineage } from '../../../../src/metadata/quorum/files/lineage-file.js';
import {
  decodeLineage,
  emptyLineage,
  encodeLineage,
  KNOWN_LEADERSHIPS_MAX,
  LINEAGE_SLOT_BYTES,
  mergeLineages,
  type LineageLeadership,
  type LineageRecord,
} from '../../../../src/metadata/quorum/format/lineage-record.js';

const identity = { poolId: 'a'.repeat(32), voter: 3 };
const leadership = (epoch: number, digit = '1'): LineageLeadership => ({ epoch, id: digit.repeat(16) });
const following = (followed: LineageLeadership): LineageRecord => ({ ...emptyLineage, known: [followed], followed });

t.test('golden bytes', async (t) => {
  const record = {
    known: [leadership(8), leadership(9, '2')],
    followed: leadership(8),
    forgottenEpoch: 5,
    recoveryEpoch: 7,
    rejected: [leadership(6, 'f')],
  };
  const bytes = encodeLineage(identity, { sequence: 4, record });
  const text = bytes.toString('hex').replace(/(?:00){64,}/, (zeros) => `\n${zeros.length / 2} zeros\n`) + '\n';
  const path = join(packageRoot, 'test', 'golden', 'lineage.txt');
  if (process.env.OSTRAKA_WRITE_GOLDEN === '1') writeFileSync(path, text);
  t.equal(text, readFileSync(path, 'latin1'));
  t.same(decodeLineage(bytes, identity), { sequence: 4, record });
  t.throws(() => decodeLineage(bytes, { ...identity, voter: 4 }), { name: 'DecodeError' });
});

t.test(
  'the oldest leaderships are forgotten, and a disk that followed one of them is not taken for a foreign one',
  async (t) => {
    const known = Array.from({ length: KNOWN_LEADERSHIPS_MAX + 10 }, (_, index) => leadership(index + 1));
    const rejected = Array.from({ length: 100 }, (_, index) =>
      leadership(Math.ceil((index + 1) / 10), (index % 8).toString(16)),
    );
    const record = mergeLineages(
      [{ ...emptyLineage, known, rejected: [...rejected, leadership(10, 'f')] }],
      known.at(-1),
    );
    t.same([record.known.length, record.forgottenEpoch], [KNOWN_LEADERSHIPS_MAX, 10]);
    t.same(
      decodeLineage(encodeLineage(identity, { sequence: 0, record }), identity).record,
      record,
      'the largest record fits',
    );
    const foreign = (followed: LineageLeadership): boolean =>
      isForeignDisk(record, { record: following(followed) } as DiskHistory);
    t.same([leadership(10, 'e'), leadership(11), leadership(11, 'e'), leadership(10, 'f')].map(foreign), [
      false,
      false,
      true,
      true,
    ]);
  },
);

t.test('a damaged slot leaves the previous record, and the next write replaces the damaged one', async (t) => {
  const machine = new SimulatedMachine(seededRandom(1));
  const medium = machine.addDisk('/d');
  const disk = machine.open('/d');
  const write = async (epoch: number): Promise<void> =>
    writeLineage(disk, identity, await readLineage(disk, identity), following(leadership(epoch)));
  const read = async (): Promise<unknown[]> => {
    const { current, intactSlots } = await readLineage(disk, identity);
    return [current?.record.followed?.epoch, intactSlots];
  };
  await write(1);
  await write(2);
  t.same(await read(), [2, 2]);
  medium.flip(LINEAGE_FILE, 50, 0);
  t.same(await read(), [1, 1]);
  await write(3);
  t.same(await read(), [3, 2]);
  for (const slot of [0, 1]) medium.flip(LINEAGE_FILE, slot * LINEAGE_SLOT_BYTES + 50, 0);
  t.same(await read(), [undefined, 0]);
  await write(4);
  t.same(await read(), [4, 2]);
});
