/**
 * The records of unsaved files keep the numbers of the released format, because daemons of different versions exchange
 * them.
 */
import t from 'tap';
import { NO_PLACE, SlotTable } from '../../../../src/base/data/slot-table.js';
import { must } from '../../../../src/base/assert.js';
import {
  putRecord,
  setState,
  decodeUnsavedFiles,
  type UnsavedRecord,
} from '../../../../src/engine/namespace/inodes/unsaved-records.js';

const RELEASED: readonly [UnsavedRecord, number[]][] = [
  [{ ino: 7, state: 'dirty', cutOffset: Infinity, end: 100, known: true }, [7, 0, -101]],
  [{ ino: 7, state: 'restoring', cutOffset: 0, end: 0, known: true }, [7.5, 1, -1]],
];

for (const [record, numbers] of RELEASED) {
  t.test(`a record in the state ${record.state}`, async (t) => {
    const words = new Float64Array(3);
    putRecord(new SlotTable(words, true), NO_PLACE, record);
    t.same([...words], numbers);
    const written = new SlotTable(Float64Array.of(7, 10, 20, -7, 1000, 5), false);
    t.same(decodeUnsavedFiles(new SlotTable(Float64Array.from(numbers), false), written), [
      {
        ...record,
        place: 0,
        written: [{ start: 10, end: 20, place: 0 }],
        dates: [{ mtime: { seconds: 1000, nanoseconds: 5 }, place: 1 }],
      },
    ]);
  });
}

t.test('a change of state keeps the rest of the record', async (t) => {
  const words = Float64Array.of(7, 21, -31);
  const table = new SlotTable(words, false);
  setState(table, must(decodeUnsavedFiles(table)[0], 'one record'), 'restoring');
  t.same([...words], [7.5, 21, -31]);
});
