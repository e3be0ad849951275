/** Tests secrets, recovery keys, and the wrapping of a master key in key slots. */
import t from 'tap';
import { inspect } from 'node:util';
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import { createSlot, isAuthentic, openSlot, signSlots } from '../../../src/base/crypto/key-slots.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newRecoveryKey, parseRecoveryKey } from '../../../src/base/crypto/recovery-key.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { newUuid } from '../../../src/base/data/ids.js';

const random = seededRandom(1);
const keys = new PoolKeys(random.bytes(32));
const poolId = newUuid(random);
const otherPool = newUuid(random);

t.test('a recovery key is read in any ordinary spelling, and every single slip is noticed', async (t) => {
  const text =
    Array.from({ length: 50 }, () => newRecoveryKey(random)).find((each) => each.includes('0') && each.includes('1')) ??
    '';
  t.match(text, /^([0-9A-Z]{5}-){7}[0-9A-Z]{5}$/);
  const bytes = new Secret(text).reveal();
  t.equal(bytes.length, 22);
  const spellings = [
    ...['', ' ', '\u2013', ' - ', '\n'].map((separator) => text.replaceAll('-', separator)),
    ` ${text.toLowerCase()} \r\n`,
    text.replaceAll('0', 'O').replaceAll('1', 'l'),
    text.replaceAll('1', 'I'),
  ];
  for (const spelling of spellings) t.same(new Secret(spelling).reveal(), bytes, JSON.stringify(spelling));
  const plain = text.replaceAll('-', '');
  const slips = Array.from({ length: plain.length }, (_, at) => {
    const before = plain.slice(0, at);
    const here = plain.charAt(at);
    const after = plain.slice(at + 1);
    const replaced = Array.from('0123456789ABCDEFGHJKMNPQRSTUVWXYZ', (other) => before + other + after);
    return [
      ...replaced,
      before + after,
      before + here + here + after,
      before + after.slice(0, 1) + here + after.slice(1),
    ];
  }).flat();
  t.same(
    slips.filter((slip) => slip !== plain && parseRecoveryKey(slip) !== 'mistyped'),
    [],
  );
  t.equal(parseRecoveryKey('correct horse battery staple'), undefined);
});

t.test('text is normalised, and only random bytes skip Argon2id', async (t) => {
  t.same(new Secret('cafe\u0301\r\n').reveal(), Buffer.from('caf\u00e9'));
  t.same(new Secret(' a ').reveal(), Buffer.from(' a '), 'spaces count');
  t.equal(new Secret('\n').length, 0);
  const binary = Buffer.concat([random.bytes(63), Buffer.from('\n')]);
  t.same(new Secret(binary).reveal(), binary, 'a binary key keeps its last byte');
  t.ok(new Secret(binary).isRandom);
  const pangram = 'The quick brown fox jumps over the lazy dog \u00e4\u00f6\u00fc';
  const guessable = {
    text: Buffer.from(pangram),
    latin1: Buffer.from(pangram, 'latin1'),
    utf16: Buffer.from(pangram, 'utf16le'),
    short: binary.subarray(0, 31),
    constant: Buffer.alloc(64, 0xff),
    zeros: Buffer.alloc(64),
  };
  for (const [name, bytes] of Object.entries(guessable)) t.notOk(new Secret(bytes).isRandom, name);
  t.notMatch(inspect(new Secret('hidden words'), { showHidden: true }), /hidden|68 69 64/);
});

t.test('a slot opens only with its secret and in its pool, and its list is authenticated', async (t) => {
  const secret = new Secret(random.bytes(64));
  const slot = await createSlot({ clock: systemClock, random }, keys, poolId, { number: 1, kind: 'key-file', secret });
  t.equal(slot.argon2id, undefined);
  t.same(must(await openSlot(slot, poolId, secret), 'it opens').exportMaster(), keys.exportMaster());
  t.equal(await openSlot(slot, poolId, new Secret(random.bytes(64))), undefined);
  t.equal(await openSlot(slot, otherPool, secret), undefined);
  const costs = [
    { memoryKiB: 2 ** 31, passes: 1, lanes: 1 },
    { memoryKiB: 64, passes: 2 ** 31, lanes: 1 },
    { memoryKiB: 2 ** 20, passes: 64, lanes: 1 },
    { memoryKiB: 1, passes: 1, lanes: 1 },
  ];
  for (const argon2id of costs) {
    t.equal(await openSlot({ ...slot, argon2id }, poolId, secret), undefined, 'the cost is bounded');
  }

  const list = signSlots(keys, poolId, { epoch: 1, version: 2, lastNumber: 1, slots: [slot] });
  t.ok(isAuthentic(keys, poolId, list));
  t.notOk(isAuthentic(keys, otherPool, list));
  t.notOk(isAuthentic(new PoolKeys(random.bytes(32)), poolId, list));
  for (const change of [
    { epoch: 2 },
    { version: 3 },
    { lastNumber: 2 },
    { slots: [] },
    { slots: [{ ...slot, number: 2 }] },
  ]) {
    t.notOk(isAuthentic(keys, poolId, { ...list, ...change }), JSON.stringify(Object.keys(change)));
  }
});
