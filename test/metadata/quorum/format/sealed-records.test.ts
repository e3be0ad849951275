/**
 * Tests the log of an encrypted pool: no plaintext at rest, no repeated nonce, and that a forged record counts as
 * damage (I13).
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { MessageCipher } from '../../../../src/base/crypto/message-cipher.js';
import { putChecksum } from '../../../../src/base/native/checksums.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import { originLogPoint } from '../../../../src/metadata/quorum/api/log-point.js';
import type { OpenedLog, QuorumOptions } from '../../../../src/metadata/quorum/api/quorum-log.js';
import { readVoter } from '../../../../src/metadata/quorum/files/voter-reader.js';
import {
  CHAIN_AT,
  decodeLogRecord,
  encodeLogRecord,
  RECORD_HEADER_BYTES,
} from '../../../../src/metadata/quorum/format/record.js';
import { logName, voterPath } from '../../../../src/metadata/quorum/format/voter-format.js';
import { otherKeys, testCipher, testKeys } from '../../../base/crypto/ciphers.js';
import { poolId, put, quiet, World } from '../world.js';

const SECRET = Buffer.from('a secret name');

/** Corrects the checksum of a record that was changed. */
function corrected(record: Buffer): Buffer {
  putChecksum(record, CHAIN_AT, record.subarray(0, CHAIN_AT), record.subarray(RECORD_HEADER_BYTES));
  return record;
}

const open = (world: World, options: Partial<QuorumOptions> = {}): Promise<OpenedLog> =>
  world.open({ options: { cipher: testCipher('log'), ...options } });

t.test('golden record', async (t) => {
  const golden = readFileSync(join(packageRoot, 'test/golden/sealed-record.hex'), 'utf8').replace(/\s/g, '');
  t.equal(
    encodeLogRecord(originLogPoint, 3, 'data', 0, SECRET, testCipher('log', testKeys, 1)).bytes.toString('hex'),
    golden,
  );
  t.same(decodeLogRecord(Buffer.from(golden, 'hex'), testCipher('log'))?.payload, SECRET);
});

t.test('a record that was changed is refused, although its checksum is right', async (t) => {
  const cipher = testCipher('log');
  const first = encodeLogRecord(originLogPoint, 3, 'data', 0, SECRET, cipher);
  const second = encodeLogRecord(first.point, 3, 'data', 0, Buffer.from(SECRET).reverse(), cipher);
  const barrier = encodeLogRecord(second.point, 3, 'barrier', 1, Buffer.alloc(0), cipher);
  for (const { bytes } of [first, barrier]) {
    const accepted = [...bytes.keys()].filter((at) => {
      const changed = Buffer.from(bytes);
      changed[at] = bytes.readUInt8(at) ^ 2;
      return !corrected(changed).equals(bytes) && decodeLogRecord(changed, cipher) !== undefined;
    });
    t.same(accepted, []);
  }
  const swapped = corrected(
    Buffer.concat([first.bytes.subarray(0, RECORD_HEADER_BYTES), second.bytes.subarray(RECORD_HEADER_BYTES)]),
  );
  t.ok(decodeLogRecord(swapped), 'the checksum alone accepts the payload of another entry');
  t.equal(decodeLogRecord(swapped, cipher), undefined);
  t.equal(
    decodeLogRecord(encodeLogRecord(originLogPoint, 3, 'data', 0, Buffer.alloc(99)).bytes, cipher),
    undefined,
    'plaintext',
  );
  t.equal(decodeLogRecord(first.bytes, testCipher('log', otherKeys)), undefined, 'another key');
  t.throws(() => decodeLogRecord(first.bytes)?.payload, { code: 'EBADMSG' }, 'no key');
});

t.test('no salt and counter repeat, and a key is retired at its limit', async (t) => {
  const random = seededRandom(1);
  const processes = [1, 2].map(() => new MessageCipher(testKeys, 'log', random, 4));
  const sealed = processes.flatMap((cipher) => Array.from({ length: 10 }, () => cipher.seal(SECRET, SECRET)));
  const distinct = (from: number, to: number): number =>
    new Set(sealed.map((each) => each.toString('hex', from, to))).size;
  t.same(
    { salts: distinct(0, 16), nonces: distinct(0, 20), ciphertexts: distinct(20, 33) },
    { salts: 6, nonces: 20, ciphertexts: 20 },
  );
  const reader = testCipher('log');
  t.ok(sealed.every((each) => reader.unseal(each, SECRET)?.equals(SECRET)));
});

t.test('the journal and the logs hold no plaintext, and every reader gets it', async (t) => {
  const world = await World.fresh(3);
  const { log } = await open(world);
  await log.durable(put(log, 'secret 1'));
  for (const text of ['secret 2', 'secret 3']) put(log, text);
  t.notOk(Buffer.from(world.journal).includes('secret'));
  world.crash(false);
  const cut: string[] = [];
  world.working.state = { point: undefined, data: [] };
  const again = await open(world, {
    verifyEntry: async ({ payload }) => Buffer.from(payload).toString() !== 'secret 3',
    onCut: ({ payload }) => void cut.push(Buffer.from(payload).toString()),
  });
  t.same([world.working.state.data, [...new Set(cut)]], [['secret 1', 'secret 2'], ['secret 3']]);
  await again.log.close();
  for (const voter of world.voters) {
    const medium = world.medium(voter);
    t.notOk(
      medium.paths().some((path) =>
        medium
          .file(path)
          .read(0, 2 ** 30)
          .includes('secret'),
      ),
    );
    t.same(world.replicas.of(medium.id).data, ['secret 1', 'secret 2']);
  }
});

t.test("a voter's forged entry is replaced from the other voters", async (t) => {
  const world = await World.fresh(3);
  const { log } = await open(world);
  const position = put(log, 'genuine');
  await log.durable(position);
  await quiet();
  world.crash(true, () => () => true);
  // The forged entries continue the chain, and make this log the longest.
  const { table } = await readVoter(world.openDisk(1), { poolId, voter: 1 });
  const place = table.place(position);
  let point = must(table.pointAt(position - 1), 'it is in the log');
  let offset = place.offset;
  for (let count = 0; count < 5; count++) {
    const record = encodeLogRecord(point, log.epoch, 'data', 0, Buffer.from('forged'), testCipher('log', otherKeys));
    world
      .medium(1)
      .file(voterPath(logName(place.file)))
      .write(offset, record.bytes);
    point = record.point;
    offset = offset + record.bytes.length;
  }
  const lastWith = async (cipher?: MessageCipher): Promise<number> =>
    (await readVoter(world.openDisk(1), { poolId, voter: 1, cipher })).table.lastPosition;
  t.same(
    [await lastWith(), await lastWith(testCipher('log'))],
    [position + 4, position - 1],
    'only authentication finds the forgery',
  );
  world.crash(false);
  const again = (await open(world)).log;
  await quiet();
  t.same(world.working.state.data, ['genuine']);
  t.same(
    again.voters().map(({ state }) => state),
    ['online', 'online', 'online'],
  );
  await again.close();
  t.same(world.replicas.of(world.medium(1).id).data, ['genuine']);
});
