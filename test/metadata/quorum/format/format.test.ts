/** Tests the formats of records and voter files against golden files, and that invalid bytes from a disk do no harm. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { DecodeError } from '../../../../src/base/data/bytes.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { EPOCH_MAX } from '../../../../src/base/data/ids.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import { journalMemory, memoryJournal } from '../../../../src/metadata/quorum/files/journal.js';
import { originLogPoint } from '../../../../src/metadata/quorum/api/log-point.js';
import {
  decodeLogRecord,
  encodeLogRecord,
  followsLogPoint,
  recordLength,
} from '../../../../src/metadata/quorum/format/record.js';
import {
  decodeLogHeader,
  decodeMark,
  decodePromise,
  encodeLogHeader,
  encodeMark,
  encodePromise,
  highestNamedEpoch,
  logName,
  markName,
  parseNames,
  promiseName,
} from '../../../../src/metadata/quorum/format/voter-format.js';
import { poolId } from '../world.js';

const identity = { poolId, voter: 7 };
const data = encodeLogRecord(originLogPoint, 3, 'data', 0, Buffer.from('hello'));
const barrier = encodeLogRecord(data.point, 3, 'barrier', 1, Buffer.alloc(0));
const lead = encodeLogRecord(barrier.point, 4, 'lead', 2, Buffer.alloc(0));
const mark = { id: { epoch: 4, sequence: 2 }, version: 9, first: { epoch: 3, sequence: 1 }, point: lead.point };
const header = { id: { epoch: 4, sequence: 2 }, base: barrier.point };

/** Long structures are zeros between a front and the checksum. */
function brief(bytes: Buffer): string {
  const hex = bytes.toString('hex');
  return bytes.length <= 128 ? hex : hex.replace(/(00){32,}/g, (zeros) => `[${zeros.length / 2} zeros]`);
}

function journalBytes(): Buffer {
  const memory = journalMemory(4096);
  const journal = memoryJournal(memory, { poolId, bootId: 'boot' });
  journal.reset();
  journal.append(data.bytes);
  return Buffer.from(memory);
}

void t.test('formats are as released', (t) => {
  const golden = JSON.parse(readFileSync(join(packageRoot, 'test', 'golden', 'quorum.json'), 'utf8')) as Record<
    string,
    string
  >;
  const now = {
    'record data': brief(data.bytes),
    'record barrier': brief(barrier.bytes),
    'record lead': brief(lead.bytes),
    promise: brief(encodePromise(identity, 4)),
    mark: brief(encodeMark(identity, mark)),
    'log header': brief(encodeLogHeader(identity, header)),
    journal: brief(journalBytes()),
    names: [promiseName(4), markName(mark.id), logName(header.id)].join(' '),
  };
  if (process.env.SHOW_GOLDEN !== undefined) t.comment(JSON.stringify(now, undefined, 2));
  t.same(now, golden);
  t.end();
});

void t.test('what was written is read', (t) => {
  for (const record of [data, barrier, lead]) {
    t.same(decodeLogRecord(Buffer.concat([record.bytes, Buffer.alloc(9, 1)])), record);
  }
  t.ok(followsLogPoint(barrier, data.point));
  t.notOk(followsLogPoint(lead, data.point), 'leaves out one');
  t.notOk(followsLogPoint(barrier, { ...data.point, chain: lead.point.chain }), 'another history');
  t.notOk(followsLogPoint(barrier, { ...data.point, epoch: 4 }), 'an epoch that goes back');
  t.equal(decodePromise(encodePromise(identity, 4), identity), 4);
  t.same(decodeMark(encodeMark(identity, mark), identity), mark);
  t.same(decodeLogHeader(encodeLogHeader(identity, header), identity), header);
  t.throws(() => decodePromise(encodePromise(identity, 4), { ...identity, voter: 8 }), /belongs to voter 7/);
  t.throws(
    () => decodePromise(encodePromise(identity, 4), { voter: 7, poolId: poolId.replace('0', 'f') }),
    /another pool/,
  );
  t.throws(() => decodeMark(encodeLogHeader(identity, header), identity), /not OSTRAMRK/);
  t.end();
});

void t.test('names', (t) => {
  const names = parseNames([
    'log-0000010-00001',
    'promise-0000003',
    'log-0000002-00011',
    'log-0000002-00002',
    'mark-0000002-00001',
    'replica',
    'x',
  ]);
  t.same(names, {
    promises: [3],
    marks: [{ epoch: 2, sequence: 1 }],
    logs: [
      { epoch: 2, sequence: 2 },
      { epoch: 2, sequence: 11 },
      { epoch: 10, sequence: 1 },
    ],
  });
  t.equal(highestNamedEpoch(names), 10);
  t.equal(highestNamedEpoch(parseNames([])), 0);
  const many = [99_999, 100_000, 2 ** 32 - 1].map((sequence) => ({ epoch: EPOCH_MAX, sequence }));
  t.same(
    parseNames([...many.map(logName).reverse(), ...many.map(markName), promiseName(EPOCH_MAX)]),
    { promises: [EPOCH_MAX], marks: many, logs: many },
    'however many files a mount makes',
  );
  t.end();
});

void t.test('any change of a byte is found, any garbage is refused', (t) => {
  const random = seededRandom(4);
  let accepted = 0;
  for (let round = 0; round < 4000; round++) {
    const bytes = Buffer.from(data.bytes);
    const at = random.below(bytes.length);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << random.below(8));
    if (decodeLogRecord(bytes) !== undefined) accepted++;
    const garbage = Buffer.from(random.bytes(random.below(200)));
    if (round % 2 === 0 && garbage.length > 64) data.bytes.copy(garbage, 0, 0, random.below(64));
    recordLength(garbage);
    if (decodeLogRecord(garbage) !== undefined) accepted++;
  }
  t.equal(accepted, 0);
  for (const [whole, decode] of [
    [encodePromise(identity, 4), decodePromise],
    [encodeMark(identity, mark), decodeMark],
    [encodeLogHeader(identity, header), decodeLogHeader],
  ] as const) {
    for (let round = 0; round < 500; round++) {
      const bytes = Buffer.from(whole);
      const at = random.below(2) === 0 ? random.below(128) : random.below(bytes.length);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << random.below(8));
      let found: unknown;
      try {
        decode(bytes, identity);
      } catch (thrown) {
        found = thrown;
      }
      if (!(found instanceof DecodeError)) t.fail(`a change at ${at} was not found: ${String(found)}`);
    }
  }
  t.end();
});
