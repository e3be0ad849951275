/** Pins the bytes of the rows of snapshots. Pools store them, so they must never change. */
import t from 'tap';
import { DecodeError } from '../../../../src/base/data/bytes.js';
import { decodePurge, encodePurge, purgeKey } from '../../../../src/metadata/index/schema/purge-rows.js';
import * as rows from '../../../../src/metadata/index/schema/snapshot-rows.js';
import { direntKey } from '../../../../src/metadata/index/schema/tables.js';

const row = (key: string, value: string) => ({ key: Buffer.from(key, 'hex'), value: Buffer.from(value, 'hex') });

void t.test('snapshots', async (test) => {
  const snapshot = {
    id: 300,
    slot: 2,
    name: 'ab',
    created: { seconds: 128, nanoseconds: 5 },
    heldUntilSeconds: 7,
    scheduled: true,
    deleted: false,
    full: false,
  };
  const golden = row('4e02012c', '01020261628001050701');
  test.same({ key: rows.snapshotKey(300), value: rows.encodeSnapshot(snapshot) }, golden);
  test.same(rows.decodeSnapshot(golden), snapshot);
  test.equal(rows.decodeSnapshot(row('4e02012c', '01020261628001050702')).deleted, true);
  test.same(rows.encodeSnapshot({ ...snapshot, full: true }), Buffer.from('01020261628001050705', 'hex'));
  test.equal(rows.decodeSnapshot(row('4e02012c', '01020261628001050704')).full, true);
  const totals = { lastSlot: 2, savedBytes: 128 };
  test.same({ key: rows.snapshotTotalsKey(), value: rows.encodeSnapshotTotals(totals) }, row('48', '01028001'));
  test.same(rows.decodeSnapshotTotals(Buffer.from('01028001', 'hex')), totals);
});

void t.test('saved rows', async (test) => {
  const key = direntKey(256, 'a');
  const golden = row('5364020100ff61000102012c', '0101beef');
  test.same({ key: rows.savedRowKey(key, 300), value: rows.encodeSavedRow(Buffer.from('beef', 'hex')) }, golden);
  test.same(rows.decodeSavedRow(golden), { key, id: 300, value: Buffer.from('beef', 'hex') });
  test.equal(rows.encodeSavedRow(undefined).toString('hex'), '0100');
  test.throws(() => rows.decodeSavedRow({ ...golden, value: Buffer.from('0100be', 'hex') }), DecodeError);
  test.equal(rows.changeKey(300, key).toString('hex'), '5402012c6402010061');
});

void t.test('saved ranges', async (test) => {
  const range = { ino: 9, generation: 0, id: 300, start: 5, end: 128 };
  const golden = row('4301090002012c0105', '018001');
  test.same({ key: rows.savedRangeKey(range), value: rows.encodeSavedRange(range.end) }, golden);
  test.same(rows.decodeSavedRange(golden), range);
  test.throws(() => rows.decodeSavedRange({ ...golden, value: rows.encodeSavedRange(5) }), DecodeError);
  test.equal(rows.savedPackableKey(9, rows.SAVED_GENERATION + 300).toString('hex'), '4b0109071000000000012c');
  test.equal(rows.XATTRS_GENERATION, 2 ** 52 - 1);
});

void t.test('excluded directories and purges', async (test) => {
  const partial = row('4e02012c', '010202616280010507140205ac02');
  test.same(rows.decodeSnapshot(partial).excluded, [5, 300]);
  test.same(rows.encodeSnapshot(rows.decodeSnapshot(partial)), partial.value);
  const purge = {
    id: 301,
    phase: 'done',
    atSeconds: 128,
    path: ['a', '\xe4'],
    snapshots: [300],
    directories: [1, 5],
  } as const;
  const golden = row('2d02012d', '0101800104612fc3a401ac02020105');
  test.same({ key: purgeKey(301), value: encodePurge(purge) }, golden);
  test.same(decodePurge(golden), purge);
  test.throws(() => decodePurge(row('2d02012d', '010300000000')), DecodeError);
});
