/** What an operator gives to unlock a pool: a passphrase, the content of a key file, or a recovery key. */
import { Buffer, isUtf8 } from 'node:buffer';
import { KEY_BYTES } from './pool-keys.js';
import { parseRecoveryKey } from './recovery-key.js';

/** Random bytes repeat little: 32 of them have 30 different values on average. */
const RANDOM_VALUES_MIN = 24;

/** Text in an old encoding is no UTF-8 either. But it has no control characters or, in UTF-16, repeats one byte very often. */
function looksRandom(bytes: Uint8Array): boolean {
  const counts = new Map<number, number>();
  for (const byte of bytes) counts.set(byte, (counts.get(byte) ?? 0) + 1);
  const hasControl = [...counts.keys()].some((byte) => byte < 0x20 && !'\t\n\r'.includes(String.fromCharCode(byte)));
  return bytes.length >= KEY_BYTES && hasControl && counts.size >= RANDOM_VALUES_MIN && Math.max(...counts.values()) <= bytes.length / 8;
}

/** The bytes are a private field, so that logging this object reveals nothing. */
export class Secret {
  /** It cannot be guessed, so a new slot for it needs no Argon2id. Any text other than a recovery key may be a weak passphrase. */
  readonly isRandom: boolean;
  /** Set if the secret is a recovery key, or resembles one. */
  readonly recoveryKey: 'valid' | 'mistyped' | undefined;
  readonly #bytes: Buffer;

  /** Text loses its trailing line ends and is normalised (NFKC), so that it does not matter how it was typed or saved. */
  constructor(given: Uint8Array | string) {
    const raw = Buffer.from(given);
    if (!isUtf8(raw)) {
      this.#bytes = raw;
      this.isRandom = looksRandom(raw);
      return;
    }
    let end = raw.length;
    while (raw[end - 1] === 0x0a || raw[end - 1] === 0x0d) end--;
    const text = raw.toString('utf8', 0, end).normalize('NFKC');
    const recovery = parseRecoveryKey(text);
    this.isRandom = typeof recovery === 'object';
    this.recoveryKey = typeof recovery === 'object' ? 'valid' : recovery;
    this.#bytes = typeof recovery === 'object' ? recovery : Buffer.from(text);
  }

  get length(): number {
    return this.#bytes.length;
  }

  /** Returns the input of the key derivation. */
  reveal(): Buffer {
    return this.#bytes;
  }
}
