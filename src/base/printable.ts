/** Makes text that a user chose, such as a file name, safe to show on a terminal or in a log. */
import { Buffer, isUtf8 } from 'node:buffer';

/** Control characters, line separators, the marks that reorder bidirectional text, and surrogates without a partner. */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\p{Cs}]/gu;

/**
 * As in Python's "surrogateescape", the byte B that is not part of valid UTF-8 is represented by the code unit
 * RAW_BYTE_BASE + B.
 */
const RAW_BYTE_BASE = 0xdc00;
const RAW_BYTE = /([\udc80-\udcff])/u;
const UTF8_BYTES_MAX = 4;
/** A longer message quotes some overlong input. */
const MESSAGE_CHARS_MAX = 1000;

function escapeCharacter(character: string): string {
  if (character === '\n') return '\\n';
  if (character === '\t') return '\\t';
  const raw = character.charCodeAt(0) - RAW_BYTE_BASE;
  const bytes = raw >= 0x80 && raw <= 0xff ? [raw] : [...Buffer.from(character)];
  return bytes.map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('');
}

/** Returns the text as one line, with the bytes of each unprintable character written as in the shell's $'…' quotes. */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, escapeCharacter);
}

/** Leaves out the middle of an overlong message, which keeps its subject and its cause. */
export function abridged(message: string, charsMax = MESSAGE_CHARS_MAX): string {
  if (message.length <= charsMax) return message;
  const half = Math.floor(charsMax / 2);
  // A slice would keep the whole message in memory, and the conversion to bytes copies it.
  return Buffer.from(`${message.slice(0, half)}…${message.slice(-half)}`).toString();
}

/** Escapes the unprintable characters that JSON.stringify leaves alone. The text parses to the same value as before. */
export function printableJson(json: string): string {
  return json.replace(UNPRINTABLE, (found) =>
    found === '\n' ? found : `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Decodes a file name as UTF-8. Invalid bytes are not lost: `printable` shows their values. */
export function decodeName(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  let text = '';
  for (let at = 0; at < bytes.length;) {
    let length = 1;
    while (length <= UTF8_BYTES_MAX && !isUtf8(bytes.subarray(at, at + length))) length++;
    if (length > UTF8_BYTES_MAX) {
      text += String.fromCharCode(RAW_BYTE_BASE + bytes.readUInt8(at));
      at++;
    } else {
      text += bytes.toString('utf8', at, at + length);
      at += length;
    }
  }
  return text;
}

/** The inverse of `decodeName`. */
export function encodeName(text: string): Buffer {
  const pieces = text.split(RAW_BYTE);
  const bytesOf = (piece: string): Buffer =>
    RAW_BYTE.test(piece) ? Buffer.of(piece.charCodeAt(0) - RAW_BYTE_BASE) : Buffer.from(piece);
  return Buffer.concat(pieces.map(bytesOf));
}

/** Returns true if a result of `decodeName` holds bytes that were not valid UTF-8. */
export const hasRawBytes = (text: string): boolean => RAW_BYTE.test(text);

/**
 * Converts a decoded name to the index's form, which has one character for each byte. The next function is the inverse.
 */
export const storedName = (text: string): string => encodeName(text).toString('latin1');
/** Works like `decodeName`, for a name that is stored with one character for each byte. */
export const nameFromStored = (bytes: string): string => decodeName(Buffer.from(bytes, 'latin1'));

/** Returns the bytes of a name in which any byte may be written as %XX, with one character for each byte. */
export function unescapeName(escaped: string): string {
  const bytes = Buffer.from(escaped).toString('latin1');
  return bytes.replace(/%([\da-f]{2})/gi, (_, digits: string) => String.fromCharCode(parseInt(digits, 16)));
}

/** Quotes a word for the shell if it needs it, so that a command in a message can be copied as it is shown. */
export function shellWordForMessage(word: string): string {
  if (/^[\p{L}\p{N}_@%+=:,./-]+$/u.test(word)) return word;
  return printable(word) === word
    ? `'${word.replaceAll("'", "'\\''")}'`
    : `$'${printable(word.replace(/[\\']/g, '\\$&'))}'`;
}
