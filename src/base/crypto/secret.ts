/** What an operator gives to unlock a pool: a passphrase, the content of a key file, or a recovery key. */
import { Buffer, isUtf8 } from 'node:buffer';
import { trimInvisible } from '../values/text.js';
import { KEY_BYTES } from './pool-keys.js';
import { parseRecoveryKey } from './recovery-key.js';

/** Random bytes repeat little: 32 of them have 30 different values on average. */
const RANDOM_VALUES_MIN = 24;
const BYTE_ORDER_MARK = '\ufeff';

/**
 * Text in an old encoding is no UTF-8 either. But it has no control characters or, in UTF-16, repeats one byte very
 * often.
 */
function looksRandom(bytes: Uint8Array): boolean {
  const counts = new Map<number, number>();
  for (const byte of bytes) counts.set(byte, (counts.get(byte) ?? 0) + 1);
  const hasControl = [...counts.keys()].some((byte) => byte < 0x20 && !'\t\n\r'.includes(String.fromCharCode(byte)));
  return (
    bytes.length >= KEY_BYTES &&
    hasControl &&
    counts.size >= RANDOM_VALUES_MIN &&
    Math.max(...counts.values()) <= bytes.length / 8
  );
}

/**
 * Decodes UTF-8, or UTF-16 that has a byte order mark or only Latin letters. Returns undefined for anything else.
 * Stored slots depend on these exact rules, which take no binary key for text.
 */
function textOf(raw: Buffer): string | undefined {
  if (raw.length > 0 && raw.length % 2 === 0) {
    for (const bytes of [raw, Buffer.from(raw).swap16()]) {
      const text = bytes.toString('utf16le');
      if (text.startsWith(BYTE_ORDER_MARK) ? !/\p{Cs}/u.test(text) : !/[^\t\n\r -\xff]/.test(text)) return text;
    }
  }
  return isUtf8(raw) ? raw.toString() : undefined;
}

/**
 * Decodes Windows-1252. Returns undefined for binary data, and for the code pages of other alphabets, whose words have
 * no ASCII letters. Stored slots depend on these exact rules.
 */
function decodeWestern(bytes: Buffer): string | undefined {
  if (/[\x80-\xff]{4}/.test(bytes.toString('latin1'))) return undefined;
  const text = new TextDecoder('windows-1252').decode(bytes);
  return /(?![\t\n\r])\p{Cc}/u.test(text) ? undefined : text;
}

/**
 * A passphrase, the content of a key file, or a recovery key. The bytes are a private field, so that logging this
 * object reveals nothing.
 */
export class Secret {
  /**
   * True if the secret cannot be guessed, so a new slot for it needs no Argon2id. Any text other than a recovery key
   * may be a weak passphrase.
   */
  readonly isRandom: boolean;
  /** Set if the secret is a recovery key, or resembles one. */
  readonly recoveryKey: 'valid' | 'mistyped' | undefined;
  readonly #bytes: Buffer;
  readonly #given: Buffer;

  /**
   * Text loses its trailing line ends and is normalised (NFKC), so that it does not matter how it was typed or saved.
   */
  constructor(given: Uint8Array | string) {
    const raw = Buffer.from(given);
    this.#given = raw;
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

  /** Whether the secret holds nothing but space and invisible characters. */
  get isBlank(): boolean {
    const text = textOf(this.#given);
    return text !== undefined && trimInvisible(text) === '';
  }

  get #plainText(): string {
    if (this.isRandom && this.recoveryKey === undefined) return '';
    const text = textOf(this.#given) ?? decodeWestern(this.#given) ?? '';
    return trimInvisible(text).replaceAll('\r\n', '\n');
  }

  /**
   * Returns the secret without what pasting and editors add to text, or itself if it has none of that. New slots are
   * made for this form.
   */
  plain(): Secret {
    const plain = new Secret(this.#plainText);
    return plain.length === 0 || plain.#bytes.equals(this.#bytes) ? this : plain;
  }

  /**
   * Returns the other usual forms of this text in a file. A slot of an earlier release opens only with the form that it
   * was made for.
   */
  otherForms(): Secret[] {
    const text = this.#plainText;
    if (text === '') return [];
    const lines = `${text}\n`.replaceAll('\n', '\r\n');
    const forms = [`${text} `, lines, BYTE_ORDER_MARK + lines, Buffer.from(BYTE_ORDER_MARK + lines, 'utf16le')];
    // A key that was typed from paper has spaces between its groups, or line breaks.
    forms.unshift(text.replace(/\s+/g, ''));
    if (!/[^\s -\xff]/.test(text)) forms.push(Buffer.from(text, 'latin1'), Buffer.from(lines, 'latin1'));
    const tried = [this.#bytes, this.plain().#bytes];
    return forms.map((form) => new Secret(form)).filter((form) => !tried.some((bytes) => bytes.equals(form.#bytes)));
  }

  /** Returns the input of the key derivation. */
  reveal(): Buffer {
    return this.#bytes;
  }
}
