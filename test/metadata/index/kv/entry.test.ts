/** Tests the encoding of log entries with golden bytes, invalid input and fuzzing. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { DecodeError } from '../../../../src/base/data/bytes.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import { decodeWrites, valueBehind, visitKeys, type DecodedWrite } from '../../../../src/metadata/index/kv/entry.js';
import { payloadOf, type Write } from '../payload.js';

const sample: readonly Write[] = [
  { key: Buffer.from('a'), value: Buffer.from('first') },
  { key: Buffer.from('b'), value: undefined },
  { key: Buffer.from('ba'), value: Buffer.alloc(0) },
  { key: Buffer.alloc(200, 0x63), value: Buffer.alloc(300, 0x64) },
];

t.test('golden entry', async (t) => {
  const golden = readFileSync(join(packageRoot, 'test/golden/index-entry.hex'), 'utf8').replace(/\s/g, '');
  t.equal(payloadOf(sample).toString('hex'), golden);
  t.same(decodeWrites(Buffer.from(golden, 'hex')), sample);
});

t.test('at a glance: where keys and values lie', async (t) => {
  const payload = Buffer.from(payloadOf(sample));
  const found: DecodedWrite[] = [];
  const add = (_: Uint8Array, start: number, end: number): void => {
    found.push({ key: payload.subarray(start, end), value: valueBehind(payload, end) ?? undefined });
  };
  visitKeys(payload, { add });
  t.same(found, sample);
  for (let length = 0; length < payload.length; length++) {
    t.throws(
      () => visitKeys(payload.subarray(0, length), { add }),
      DecodeError,
      `${length} bytes of ${payload.length}`,
    );
  }
  payload[0] = 9;
  t.throws(() => visitKeys(payload, { add }), DecodeError, 'another version');
});

t.test('random write sets come back', async (t) => {
  const random = seededRandom(1);
  for (let i = 0; i < 300; i++) {
    const keys = new Set(
      Array.from({ length: random.below(30) }, () => Buffer.from(random.bytes(1 + random.below(20))).toString('hex')),
    );
    const writes = [...keys].sort().map((key) => ({
      key: Buffer.from(key, 'hex'),
      value:
        random.below(3) === 0
          ? undefined
          : Buffer.from(random.bytes(random.below(random.below(20) === 0 ? 70_000 : 300))),
    }));
    const back = decodeWrites(payloadOf(writes));
    t.equal(back.length, writes.length);
    if (
      !back.every(
        ({ key, value }, at) =>
          key.equals(writes[at]?.key ?? Buffer.alloc(0)) &&
          Buffer.compare(value ?? Buffer.from('x'), writes[at]?.value ?? Buffer.from('x')) === 0,
      )
    ) {
      t.fail('a write set came back different');
    }
  }
});

t.test('nothing but what the encoder makes is taken', async (t) => {
  const bad: Record<string, string> = {
    empty: '',
    'no count': '01',
    'unknown version': '0200',
    'longer than its writes': '010000',
    'fewer writes than counted': '0102016100',
    'empty key': '01010000',
    'the same key twice': '0102016100016100',
    'keys descend': '0102016200016100',
    'key past the end': '0101056100',
    'value past the end': '010101610a00',
    'count written long': '01810001610100',
    'length written long': '010181006101',
    'huge count': '01ffffffffffffff0f',
    'key longer than keys are': `01018119${'61'.repeat(3201)}00`,
  };
  for (const [what, hex] of Object.entries(bad)) {
    t.throws(() => decodeWrites(Buffer.from(hex, 'hex')), DecodeError, what);
  }
  t.same(decodeWrites(Buffer.from('0100', 'hex')), []);
});

t.test('every cut and every flipped byte is either refused or another canonical entry', async (t) => {
  const good = payloadOf(sample);
  for (let cut = 0; cut < good.length; cut++) t.throws(() => decodeWrites(good.subarray(0, cut)), DecodeError);
  const random = seededRandom(2);
  for (let i = 0; i < 20_000; i++) {
    const bad = Buffer.from(good);
    for (let flips = 1 + random.below(3); flips > 0; flips--) bad[random.below(24)] = random.below(256);
    let writes: Write[];
    try {
      writes = decodeWrites(bad);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      continue;
    }
    if (!payloadOf(writes).equals(bad)) t.fail(`taken, but not canonical: ${bad.toString('hex')}`);
  }
});
