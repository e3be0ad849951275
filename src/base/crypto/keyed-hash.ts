/** HMAC-SHA256 of many inputs under one key. */
import { Buffer } from 'node:buffer';
import { createHmac, createSecretKey, type KeyObject, subtle, type webcrypto } from 'node:crypto';
import { totalLength } from '../data/bytes.js';

export class KeyedHash {
  readonly #key: KeyObject;
  #joined = Buffer.alloc(0);
  #threadKey: Promise<webcrypto.CryptoKey> | undefined;

  constructor(key: Buffer) {
    this.#key = createSecretKey(key);
  }

  /** Returns the digest with one character for each byte, which spares a buffer. */
  of(parts: readonly Buffer[]): string {
    const hmac = createHmac('sha256', this.#key);
    for (const part of parts) hmac.update(part);
    return hmac.digest('binary');
  }

  /** Works like `of`, in Node's thread pool. */
  async inThread(parts: readonly Buffer[]): Promise<string> {
    this.#threadKey ??= subtle.importKey('raw', this.#key.export(), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
    const key = await this.#threadKey;
    // The Web Crypto standard has `sign` copy its input before it returns, so one buffer serves all calls.
    if (this.#joined.length < totalLength(parts)) this.#joined = Buffer.allocUnsafeSlow(totalLength(parts));
    let bytes = 0;
    for (const part of parts) bytes += part.copy(this.#joined, bytes);
    const digest = await subtle.sign('HMAC', key, this.#joined.subarray(0, bytes));
    return Buffer.from(digest).toString('latin1');
  }
}
