/** Provides fixed keys for tests of encrypted pools. */
import { seededRandom } from '../../../src/base/async/clock.js';
import { MessageCipher } from '../../../src/base/crypto/message-cipher.js';
import { PoolKeys, type KeyPurpose } from '../../../src/base/crypto/pool-keys.js';

export const testKeys = new PoolKeys(Buffer.alloc(32, 1));
export const otherKeys = new PoolKeys(Buffer.alloc(32, 2));

let seeds = 0;

/** Each call draws other salts, unless it is given a seed. */
export function testCipher(purpose: KeyPurpose, keys = testKeys, seed = 1000 + seeds++): MessageCipher {
  return new MessageCipher(keys, purpose, seededRandom(seed));
}
