/** A key opens its slot however it was pasted or saved. */
import { hkdfSync } from 'node:crypto';
import t from 'tap';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import { createSlot, openSlot, wrapSlot } from '../../../src/base/crypto/key-slots.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newRecoveryKey } from '../../../src/base/crypto/recovery-key.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { newUuid } from '../../../src/base/data/ids.js';

const random = seededRandom(1);
const environment = { clock: systemClock, random };
const keys = new PoolKeys(random.bytes(32));
const id = newUuid(random);
const wide = (text: string): Buffer => Buffer.from(text, 'utf16le');

/**
 * Whether a slot for exactly the first form, as earlier releases made it, opens with the second. It spares the cost of
 * Argon2id.
 */
async function opens(made: string | Buffer, given: string | Buffer): Promise<boolean> {
  const key = Buffer.from(
    hkdfSync('sha256', new Secret(made).reveal(), Buffer.alloc(32), 'ostraka key slot', 32),
  ).toString('hex');
  const slot = wrapSlot(environment, keys, id, { number: 1, kind: 'key-file', salt: '0'.repeat(64), key });
  return (await openSlot(slot, id, new Secret(given))) !== undefined;
}

t.test('stray bytes do not matter, and old slots keep working', async (t) => {
  for (const text of ['caf\u00e9 au lait', 'two\nlines', newRecoveryKey(random)]) {
    const lines = `${text}\n`.replaceAll('\n', '\r\n');
    const usual = [`${text} \n`, lines, `\ufeff${lines}`, wide(`\ufeff${lines}`)];
    for (const form of [...usual, `\n\t ${text}\u00a0\u200b`, wide(lines), wide(`\ufeff ${text}`).swap16()]) {
      t.same([await opens(text, form), await opens(form, form)], [true, true]);
    }
    for (const form of usual) t.ok(await opens(form, text));
  }
  t.same([await opens('a b', 'ab'), await opens('  ', ' '), await opens('  ', '  ')], [false, false, true]);
  const binary = new Secret(Buffer.concat([Buffer.of(0xff, 0xfe), random.bytes(60), wide(' ')]));
  t.equal(binary.plain(), binary);
});

t.test('a new slot opens without the stray bytes that it was made with', async (t) => {
  const slot = await createSlot(environment, keys, id, {
    number: 1,
    kind: 'passphrase',
    secret: new Secret(wide('\ufeff  \u5bc6\u7801\t')),
  });
  t.ok(await openSlot(slot, id, new Secret('\u5bc6\u7801')));
});
