/**
 * Encrypts and authenticates small messages with AES-256-GCM. A sealed message is the nonce, the ciphertext and the
 * tag.
 */
import { Buffer } from 'node:buffer';
import { createCipheriv, createDecipheriv } from 'node:crypto';
import type { Random } from '../async/clock.js';
import { crashOnBug } from '../errors.js';

const CIPHER = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** A sealed message is longer than its plaintext by this much. */
export const SEAL_BYTES = NONCE_BYTES + TAG_BYTES;

/**
 * Encrypts and authenticates a message. The nonce is random, so neither a crash nor a copy of the pool repeats it. One
 * key may seal at most 2^32 messages.
 * @param context says where the message belongs. It is authenticated but not stored, and `unseal` needs the same bytes.
 */
export function seal(key: Uint8Array, plaintext: Uint8Array, context: Uint8Array, random: Random): Buffer {
  const nonce = random.bytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES }).setAAD(context);
  return Buffer.concat([nonce, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
}

/** Returns the plaintext, or undefined if the key or the context is wrong or the message was altered. */
export function unseal(key: Uint8Array, sealed: Uint8Array, context: Uint8Array): Buffer | undefined {
  if (sealed.length < SEAL_BYTES) return undefined;
  const decipher = createDecipheriv(CIPHER, key, sealed.subarray(0, NONCE_BYTES), { authTagLength: TAG_BYTES });
  decipher.setAAD(context).setAuthTag(sealed.subarray(-TAG_BYTES));
  const plaintext = decipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES));
  try {
    decipher.final();
  } catch (error) {
    crashOnBug(error);
    return undefined;
  }
  return plaintext;
}
