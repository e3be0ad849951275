/**
 * The key of one SSE-C object or upload. It is derived from the client's key and a random salt. Only the salt and a
 * check value are stored, so nothing on the disks can decrypt the object, or confirm a guess of its content.
 */
import { Buffer } from 'node:buffer';
import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import type { Random } from '../../../base/async/clock.js';
import { KEY_BYTES } from '../../../base/crypto/pool-keys.js';
import { seal, unseal } from '../../../base/crypto/sealed.js';
import { S3Error } from '../protocol/errors.js';

const SALT_BYTES = 16;
const CHECK_BYTES = 16;
const ETAG_DIGITS = 32;
const CHECKSUM_CONTEXT = Buffer.from('checksum');
/** In a composite checksum, a hyphen and the number of parts follow the digest. */
const DIGEST = /^[^-]+/;

/** The arguments of `CustomerKey.open`, with which another process gets the same key. */
export interface KeySource {
  readonly clientKey: Uint8Array;
  readonly check: string;
}

export class CustomerKey {
  /** The salt and the check value, in hexadecimal. */
  readonly check: string;
  readonly #clientKey: Uint8Array;
  readonly #contentKey: Buffer;
  readonly #etagKey: Buffer;
  readonly #random: Random;

  private constructor(clientKey: Uint8Array, salt: Uint8Array, random: Random) {
    const derived = Buffer.from(hkdfSync('sha256', clientKey, salt, 'ostraka sse-c', 2 * KEY_BYTES + CHECK_BYTES));
    this.#contentKey = derived.subarray(0, KEY_BYTES);
    this.#etagKey = derived.subarray(KEY_BYTES, 2 * KEY_BYTES);
    this.#clientKey = clientKey;
    this.#random = random;
    this.check = Buffer.concat([salt, derived.subarray(2 * KEY_BYTES)]).toString('hex');
  }

  /** Returns the key of a new object or upload, or undefined if the client has sent none. */
  static create(clientKey: Uint8Array | undefined, random: Random): CustomerKey | undefined {
    return clientKey && new CustomerKey(clientKey, random.bytes(SALT_BYTES), random);
  }

  /**
   * Returns the key of an existing object or upload, or undefined if that is not encrypted.
   * @throws S3Error InvalidRequest if the client's key is missing, wrong or superfluous
   */
  static open(clientKey: Uint8Array | undefined, check: string | undefined, random: Random): CustomerKey | undefined {
    if (check === undefined) {
      if (clientKey === undefined) return undefined;
      throw new S3Error(
        'InvalidRequest',
        'The request has a customer key, but the object or upload was stored without one.',
      );
    }
    if (clientKey === undefined) {
      throw new S3Error(
        'InvalidRequest',
        'The object or upload is encrypted with a customer key (SSE-C). The request must have that key.',
      );
    }
    const key = new CustomerKey(clientKey, Buffer.from(check, 'hex').subarray(0, SALT_BYTES), random);
    const found = Buffer.from(key.check);
    const stored = Buffer.from(check);
    if (found.length === stored.length && timingSafeEqual(found, stored)) return key;
    throw new S3Error(
      'InvalidRequest',
      'The customer key is not the one with which the object or upload was encrypted.',
    );
  }

  get source(): KeySource {
    return { clientKey: this.#clientKey, check: this.check };
  }

  seal(data: Uint8Array, context: Uint8Array): Buffer {
    return seal(this.#contentKey, data, context, this.#random);
  }

  unseal(sealed: Uint8Array, context: Uint8Array): Buffer | undefined {
    return unseal(this.#contentKey, sealed, context);
  }

  /** Returns an ETag that has the form of an MD5, but reveals nothing without the key. */
  etagOf(md5: string): string {
    return createHmac('sha256', this.#etagKey).update(md5).digest('hex').slice(0, ETAG_DIGITS);
  }

  /**
   * A checksum would reveal short or predictable content, so it is stored encrypted. An empty one stays empty. The
   * digest is sealed without its base64 encoding, because the checksums of 10,000 parts must fit into one log entry.
   */
  sealChecksum(value: string): string {
    return value.replace(DIGEST, (digest) =>
      this.seal(Buffer.from(digest, 'base64'), CHECKSUM_CONTEXT).toString('base64'),
    );
  }

  /** @throws S3Error InternalError if the stored value was altered */
  unsealChecksum(stored: string): string {
    return stored.replace(DIGEST, (sealed) => {
      const digest = this.unseal(Buffer.from(sealed, 'base64'), CHECKSUM_CONTEXT);
      if (digest === undefined) {
        throw new S3Error('InternalError', 'A stored checksum of the encrypted object is damaged.');
      }
      return digest.toString('base64');
    });
  }
}
