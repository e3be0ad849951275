/**
 * Tests the export of an encrypted pool: it hides the rows, and no change with corrected checksums is accepted (I13).
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { MessageCipher } from '../../../src/base/crypto/message-cipher.js';
import { checksum } from '../../../src/base/native/checksums.js';
import { packageRoot } from '../../../src/base/package-root.js';
import type { IndexRange, Row } from '../../../src/metadata/index/api/index-store.js';
import { chain } from '../../../src/metadata/index/export-format.js';
import { exportRows, ExportReader } from '../../../src/metadata/index/export.js';
import { compareKeys, startKey } from '../../../src/metadata/index/kv/keys.js';
import { otherKeys, testCipher, testKeys } from '../../base/crypto/ciphers.js';

const about = {
  poolId: '0011',
  poolName: 'photos',
  code: '4+2',
  position: 1234,
  epoch: 7,
  created: '2026-01-02T03:04:05.000Z',
};
/** Each of them fills a chunk. */
const LARGE = [1, 2, 3].map((number) => ({
  key: startKey(9).number(number).end(),
  value: Buffer.alloc(70_000, 'secret'),
}));

/** Returns the header, the chunks and the trailer. */
async function exported(rows: readonly Row[], cipher: MessageCipher | undefined): Promise<Buffer[]> {
  const scan = ({ start }: IndexRange): Row[] => rows.filter(({ key }) => compareKeys(key, start) >= 0);
  const parts: Buffer[] = [];
  for await (const part of exportRows({ scan }, about, () => Promise.resolve(), cipher)) parts.push(part);
  return parts;
}

async function imported(parts: readonly Buffer[], cipher: MessageCipher | undefined): Promise<Row[]> {
  const rows: Row[] = [];
  for await (const some of (await ExportReader.open(Readable.from(parts), 'the export', cipher)).rows()) {
    rows.push(...some);
  }
  return rows;
}

/** Corrects every checksum and count, as someone without the key can. Each chunk has one row. */
function corrected(original: readonly Buffer[]): Buffer[] {
  const parts = original.map((part) => Buffer.from(part));
  const header = must(parts[0], 'a header');
  const chunks = parts.slice(1, -1);
  const trailer = must(parts.at(-1), 'a trailer');
  checksum(header.subarray(0, -16)).copy(header, header.length - 16);
  let chained: Buffer = Buffer.alloc(16);
  for (const chunk of chunks) {
    checksum(chunk.subarray(0, 16), chunk.subarray(32)).copy(chunk, 16);
    chained = chain(chained, chunk.subarray(16, 32));
  }
  for (const at of [4, 8]) trailer.writeUInt32LE(chunks.length, at);
  checksum(trailer.subarray(0, 16), chained).copy(trailer, 16);
  return parts;
}

t.test('golden export', async (t) => {
  const rows = [{ key: Buffer.from('0301', 'hex'), value: Buffer.from('secret') }];
  const golden = Buffer.from(
    readFileSync(join(packageRoot, 'test/golden/index-export-sealed.hex'), 'utf8').replace(/\s/g, ''),
    'hex',
  );
  t.same(Buffer.concat(await exported(rows, testCipher('export', testKeys, 1))), golden);
  t.notOk(golden.includes('secret'));
  t.same(await imported([golden], testCipher('export')), rows);
});

t.test('an export is accepted only with its own key', async (t) => {
  const sealed = await exported(LARGE, testCipher('export'));
  const plain = await exported(LARGE, undefined);
  t.same(await imported(sealed, testCipher('export')), LARGE);
  await t.rejects(imported(sealed, undefined), {
    code: 'EBADMSG',
    message: /encrypted index of the pool "photos".*not encrypted/,
  });
  await t.rejects(imported(sealed, testCipher('export', otherKeys)), {
    code: 'EBADMSG',
    message: /pool "photos".*another key/,
  });
  await t.rejects(imported(plain, testCipher('export')), {
    code: 'EBADMSG',
    message: /unencrypted index.*this pool is encrypted/,
  });
});

t.test('changes with corrected checksums are refused', async (t) => {
  const cipher = testCipher('export');
  const parts = [...(await exported(LARGE, cipher)), ...(await exported(LARGE, cipher))];
  const pick = (...places: number[]): Buffer[] => places.map((place) => must(parts[place], 'a part'));
  t.same(await imported(corrected(pick(0, 1, 2, 3, 4)), cipher), LARGE);
  const flipped = Buffer.concat(pick(2));
  flipped.writeUInt8(flipped.readUInt8(60) ^ 1, 60);
  const earlier = Buffer.from(Buffer.concat(pick(0)).toString('latin1').replace('1234', '1233'), 'latin1');
  const forgeries = {
    'a changed chunk': [...pick(0, 1), flipped, ...pick(3, 4)],
    'a changed header': [earlier, ...pick(1, 2, 3, 4)],
    'a missing chunk': pick(0, 1, 3, 4),
    'a missing last chunk': pick(0, 1, 2, 4),
    'another order': pick(0, 2, 1, 3, 4),
    'a chunk of another export': pick(0, 1, 7, 3, 4),
    'the header of another export': pick(5, 1, 2, 3, 4),
  };
  for (const [name, forged] of Object.entries(forgeries)) {
    await t.rejects(imported(corrected(forged), cipher), { code: 'EBADMSG', message: /altered/ }, name);
  }
});
