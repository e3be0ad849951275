/**
 * Encrypts and authenticates an unlimited number of messages with AES-256-GCM. A sealed message is a salt (16 bytes), a
 * counter (4, little endian), the ciphertext and the tag (16). The key is derived from the salt, and the nonce is the
 * counter followed by eight zero bytes.
 *
 * Each instance draws a new salt, and another when its counter is used up. Neither a crash nor a copy of the pool can
 * therefore repeat a nonce under one key.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../assert.js';
import type { Random } from '../async/clock.js';
import { getU32, put, putU32 } from '../data/bytes.js';
import { errnoNumber } from '../errors.js';
import { nativeIo } from '../native/native-io.js';
import type { KeyPurpose, PoolKeys } from './pool-keys.js';

const SALT_BYTES = 16;
const PREFIX_BYTES = SALT_BYTES + 4;
const TAG_BYTES = 16;
/** A sealed message is longer than its plaintext by this much. */
export const MESSAGE_OVERHEAD_BYTES = PREFIX_BYTES + TAG_BYTES;
const KEY_MESSAGES_MAX = 2 ** 32;
const NOT_AUTHENTIC = -errnoNumber('EBADMSG');

interface SaltedKey {
  readonly salt: Buffer;
  readonly key: Buffer;
}

export class MessageCipher {
  readonly #keys: PoolKeys;
  readonly #purpose: KeyPurpose;
  readonly #random: Random;
  readonly #messagesMax: number;
  #sealing: SaltedKey | undefined;
  #counter = 0;
  /** The key of the message that was read last. Consecutive messages nearly always share it. */
  #reading: SaltedKey | undefined;

  /** @param messagesMax the number of messages that one key seals */
  constructor(keys: PoolKeys, purpose: KeyPurpose, random: Random, messagesMax = KEY_MESSAGES_MAX) {
    this.#keys = keys;
    this.#purpose = purpose;
    this.#random = random;
    this.#messagesMax = messagesMax;
  }

  #derive(salt: Uint8Array): SaltedKey {
    return { salt: Buffer.from(salt), key: this.#keys.derive(this.#purpose, salt) };
  }

  /**
   * @param context says where the message belongs. It is authenticated but not stored, and `unseal` needs the same
   * bytes.
   * @param into receives the sealed message, and must have exactly its length
   */
  seal(
    plaintext: Uint8Array,
    context: Uint8Array,
    into: Buffer = Buffer.alloc(plaintext.length + MESSAGE_OVERHEAD_BYTES),
  ): Buffer {
    if (this.#sealing === undefined || this.#counter === this.#messagesMax) {
      this.#sealing = this.#derive(this.#random.bytes(SALT_BYTES));
      this.#counter = 0;
    }
    const { salt, key } = this.#sealing;
    const counter = this.#counter++;
    assert(into.length === plaintext.length + MESSAGE_OVERHEAD_BYTES, 'a sealed message has its size');
    put(salt, into, 0);
    putU32(into, SALT_BYTES, counter);
    const status = nativeIo().sealMessage(key, counter, context, plaintext, into);
    assert(status === 0, 'libcrypto can encrypt');
    return into;
  }

  /** Returns the plaintext, or undefined if the key or the context is wrong or the message was altered. */
  unseal(sealed: Buffer, context: Uint8Array): Buffer | undefined {
    if (sealed.length < MESSAGE_OVERHEAD_BYTES) return undefined;
    if (this.#reading?.salt.compare(sealed, 0, SALT_BYTES) !== 0) {
      this.#reading = this.#derive(sealed.subarray(0, SALT_BYTES));
    }
    const plaintext = Buffer.allocUnsafe(sealed.length - MESSAGE_OVERHEAD_BYTES);
    const status = nativeIo().unsealMessage(this.#reading.key, getU32(sealed, SALT_BYTES), context, plaintext, sealed);
    // A failure of the library must not be taken for damage.
    assert(status === 0 || status === NOT_AUTHENTIC, 'libcrypto can decrypt');
    return status === 0 ? plaintext : undefined;
  }
}

/** Returns a new cipher, or undefined for a pool that is not encrypted. */
export function createCipher(
  purpose: KeyPurpose,
  { keys, random }: { readonly keys?: PoolKeys | undefined; readonly random: Random },
): MessageCipher | undefined {
  return keys === undefined ? undefined : new MessageCipher(keys, purpose, random);
}
