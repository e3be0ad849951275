/**
 * Tests where batches end, and that readers at the same position of the window get the same array, so that derived data
 * is computed once.
 */
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { Disk } from '../../../../src/data/disk/device/disk.js';
import { EntryTable } from '../../../../src/metadata/quorum/format/entry-table.js';
import { LogHistory, REPLICA_BATCH_ENTRY_BYTES } from '../../../../src/metadata/quorum/history/history.js';
import { originLogPoint } from '../../../../src/metadata/quorum/api/log-point.js';
import { encodeLogRecord, RECORD_HEADER_BYTES, type LogRecord } from '../../../../src/metadata/quorum/format/record.js';
import { BLOCK_BYTES } from '../../../../src/metadata/quorum/format/voter-format.js';
import { REPLICA_BATCH_BYTES } from '../../../../src/metadata/quorum/limits.js';

function filled(count: number): LogHistory {
  const history = new LogHistory(originLogPoint);
  grow(history, count);
  return history;
}

function grow(history: LogHistory, count: number): void {
  for (let i = 0; i < count; i++) history.push(encodeLogRecord(history.head, 1, 'data', 0, Buffer.alloc(100, i)));
}

const positions = (records: readonly LogRecord[] | undefined): number[] | undefined =>
  records?.map(({ position }) => position);

t.test('a follower that is in step gets the same array', (test) => {
  const history = filled(10);
  const first = history.readNow(1, 8, 4000);
  test.same(positions(first), [1, 2, 3, 4, 5, 6, 7, 8]);
  test.equal(history.readNow(1, 8, 4000), first);
  grow(history, 1);
  test.same(
    positions(history.readNow(1, 11, 4000)),
    Array.from({ length: 11 }, (_, at) => at + 1),
    'a caller with a higher limit gets more',
  );
  test.same(positions(history.readNow(1, 4, 4000)), [1, 2, 3, 4], 'not beyond what its reader may have');
  const full = history.readNow(1, 11, 400);
  test.same(positions(full), [1, 2], 'as much as fits');
  grow(history, 1);
  test.equal(history.readNow(1, 12, 400), full, 'of which nothing more comes');
  test.end();
});

t.test('what is evicted is not read again', (test) => {
  const history = filled(4);
  history.readNow(1, 4, 4000);
  history.evict(2);
  test.equal(history.readNow(1, 4, 4000), undefined);
  test.same(positions(history.readNow(3, 4, 4000)), [3, 4]);
  test.end();
});

t.test('a log that is cut while it is read from is not taken for a damaged one', async (test) => {
  const table = new EntryTable(originLogPoint);
  let before = originLogPoint;
  for (const sequence of [1, 2]) {
    table.addFile({ id: { epoch: 1, sequence }, base: before });
    for (let i = 0; i < 3; i++) {
      const record = encodeLogRecord(before, 1, 'data', 0, Buffer.alloc(100));
      table.put(record, BLOCK_BYTES * (1 + i));
      before = record.point;
    }
  }
  const history = new LogHistory(before);
  const disk = {
    open: () => {
      table.dropFiles(3, { epoch: 1, sequence: 1 });
      return Promise.reject(new OperatingError('ENOENT', 'no such file'));
    },
  } as unknown as Disk;
  history.setSource(1, { disk, table });
  history.onFailure = (voter, error) => test.fail(`voter ${voter}: ${error.message}`);
  test.ok(history.reaches(0));
  await test.rejects(history.read(2, 6, MiB), { code: 'EIO', message: /reaches back to entry 2/ });
  test.notOk(history.reaches(0));
  test.ok(history.reaches(3), 'what is left of it is there for others');
});

t.test('batches end where enough was appended, for all in the same places', (test) => {
  const history = new LogHistory(originLogPoint);
  const payload = Buffer.alloc(MiB / 2);
  const perEntry = payload.length + RECORD_HEADER_BYTES + REPLICA_BATCH_ENTRY_BYTES;
  const each = Math.ceil(REPLICA_BATCH_BYTES / perEntry);
  for (let i = 0; i < 2 * each + 1; i++) history.push(encodeLogRecord(history.head, 1, 'data', 0, payload));
  test.equal(history.batchEnd(0), each);
  test.equal(history.batchEnd(each - 1), each);
  test.equal(history.batchEnd(each), 2 * each);
  test.equal(history.batchEnd(2 * each), undefined, 'this one grows');
  test.same(
    [0, each - 1, each, 2 * each].map((position) => history.batchesBehind(position)),
    [2, 2, 1, 0],
  );
  test.same(
    [each - 1, each, 2 * each - 1, 2 * each + 1].map((position) => history.lastBatchEnd(position)),
    [0, each, each, 2 * each],
  );
  history.evict(history.head.position);
  test.equal(history.batchEnd(0), each, 'whatever is in memory');
  const recovered = new LogHistory(history.head);
  for (let i = 0; i < each; i++) recovered.push(encodeLogRecord(recovered.head, 1, 'data', 0, payload));
  test.equal(recovered.batchEnd(history.head.position), recovered.head.position);
  test.equal(
    recovered.batchEnd(history.head.position - 1),
    undefined,
    'what was there before has ends that nobody knows',
  );
  test.end();
});
