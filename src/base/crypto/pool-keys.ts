/**
 * The master key of an encrypted pool, and the keys that are derived from it. No data is encrypted with the master key
 * itself (I13).
 */
import { Buffer } from 'node:buffer';
import { hkdfSync } from 'node:crypto';
import { assert } from '../assert.js';

/** The size of every key: AES-256. */
export const KEY_BYTES = 32;

/** The use for which a key is derived from the master key. These names are part of the on-disk format. */
export type KeyPurpose =
  | 'blob'
  | 'log'
  | 'replica'
  | 'export'
  | 'audit'
  | 'mount-state'
  | 'mount-journal'
  | 'key-slots'
  | 'partition'
  | 'bucket-map'
  | 'bucket-layout'
  | 'backup'
  | 'alerts';

const NO_SALT = new Uint8Array(0);

/**
 * Holds a pool's master key, and derives the other keys from it. The master key is a private field, so that logging
 * this object or converting it to JSON reveals nothing.
 */
export class PoolKeys {
  readonly #master: Buffer;

  constructor(master: Uint8Array) {
    assert(master.length === KEY_BYTES, () => `master key of ${master.length} bytes`);
    this.#master = Buffer.from(master);
  }

  /** Returns the key for a purpose (HKDF-SHA256). Each salt gives another key. */
  derive(purpose: KeyPurpose, salt: Uint8Array = NO_SALT): Buffer {
    return Buffer.from(hkdfSync('sha256', this.#master, salt, `ostraka ${purpose}`, KEY_BYTES));
  }

  /** Returns a copy of the master key, to wrap it in a key slot or to pass it to another thread or process. */
  exportMaster(): Buffer {
    return Buffer.from(this.#master);
  }
}
