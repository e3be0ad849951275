/**
 * Encrypts and authenticates an unlimited number of messages with AES-256-GCM. A sealed message is a salt (16 bytes), a counter (4, little
 * endian), the ciphertext and the tag (16). The key is derived from the salt, and the nonce is the counter followed by eight zero bytes.
 *
 * Each instance draws a new salt, and another when its counter is used up. Neither a crash nor a copy of the pool can therefore repeat a
 * nonce under one key.
 */
import { Buffer } from 'node:buffer';
import { createCipheriv, createDecipheriv } from 'node:crypto';
import type { Random } from '../async/clock.js';
import { crashOnBug } from '../errors.js';
import type { KeyPurpose, PoolKeys } from './pool-keys.js';

const CIPHER = 'aes-256-gcm';
const SALT_BYTES = 16;
const PREFIX_BYTES = SALT_BYTES + 4;
const TAG_BYTES = 16;
/** A sealed message is longer than its plaintext by this much. */
export const MESSAGE_OVERHEAD_BYTES = PREFIX_BYTES + TAG_BYTES;
const KEY_MESSAGES_MAX = 2 ** 32;

interface SaltedKey {
  readonly salt: Buffer;
  readonly key: Buffer;
}

export class MessageCipher {
  readonly #keys: PoolKeys;
  readonly #purpose: KeyPurpose;
  readonly #random: Random;
  readonly #messagesMax: number;
  readonly #nonce = Buffer.alloc(12);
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
   * @param context says where the message belongs. It is authenticated but not stored, and `unseal` needs the same bytes.
   * @param into receives the sealed message, and must have exactly its length
   */
  seal(plaintext: Uint8Array, context: Uint8Array, into: Buffer = Buffer.alloc(plaintext.length + MESSAGE_OVERHEAD_BYTES)): Buffer {
    if (this.#sealing === undefined || this.#counter === this.#messagesMax) {
      this.#sealing = this.#derive(this.#random.bytes(SALT_BYTES));
      this.#counter = 0;
    }
    const { salt, key } = this.#sealing;
    const counter = this.#counter++;
    into.set(salt);
    into.writeUInt32LE(counter, SALT_BYTES);
    this.#nonce.writeUInt32LE(counter);
    const cipher = createCipheriv(CIPHER, key, this.#nonce).setAAD(context);
    into.set(cipher.update(plaintext), PREFIX_BYTES);
    cipher.final();
    into.set(cipher.getAuthTag(), PREFIX_BYTES + plaintext.length);
    return into;
  }

  /** Returns the plaintext, or undefined if the key or the context is wrong or the message was altered. */
  unseal(sealed: Buffer, context: Uint8Array): Buffer | undefined {
    if (sealed.length < MESSAGE_OVERHEAD_BYTES) return undefined;
    if (this.#reading?.salt.compare(sealed, 0, SALT_BYTES) !== 0) this.#reading = this.#derive(sealed.subarray(0, SALT_BYTES));
    this.#nonce.writeUInt32LE(sealed.readUInt32LE(SALT_BYTES));
    const decipher = createDecipheriv(CIPHER, this.#reading.key, this.#nonce, { authTagLength: TAG_BYTES });
    decipher.setAAD(context).setAuthTag(sealed.subarray(-TAG_BYTES));
    const plaintext = decipher.update(sealed.subarray(PREFIX_BYTES, -TAG_BYTES));
    try {
      decipher.final();
    } catch (error) {
      crashOnBug(error);
      return undefined;
    }
    return plaintext;
  }
}

/** Returns a new cipher, or undefined for a pool that is not encrypted. */
export function cipherFor(
  purpose: KeyPurpose,
  { keys, random }: { readonly keys?: PoolKeys | undefined; readonly random: Random },
): MessageCipher | undefined {
  return keys === undefined ? undefined : new MessageCipher(keys, purpose, random);
}
