/**
 * Maps S3 keys to names in a bucket's directory. A key is normally a path. A key that cannot be one is escaped, and
 * names a file below `.s3-keys`. The escaping keeps the order of keys, so that directory needs no index of its own, and
 * a copy of it is complete.
 *
 * Inside this folder a key is a string with one character for each byte, so that strings compare as UTF-8 does.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { KEY_BYTES_MAX, NAME_BYTES_MAX } from '../../base/limits.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { CONTROL_NAME, type Ino } from '../namespace/api/namespace.js';
import { ObjectError } from '../namespace/api/object-store.js';

export const ESCAPED_KEYS_DIRECTORY = '.s3-keys';
/**
 * The length at which an escaped key is cut into names. A longer escaped key continues in a sub-directory. The rest of
 * NAME_BYTES_MAX is for the end of a character and the mark.
 */
export const ESCAPED_NAME_BYTES = 240;
/** The last character of the name of a sub-directory in which a long escaped key continues. */
export const CONTINUED = '+';

const NOT_ASCII = /[\u0080-\uffff]/;

/** Encodes text as UTF-8, in a string with one character for each byte. */
export function toBytes(text: string): string {
  return NOT_ASCII.test(text) ? Buffer.from(text).toString('latin1') : text;
}

/** Reverses `toBytes`. */
export function toText(bytes: string): string {
  return NOT_ASCII.test(bytes) ? Buffer.from(bytes, 'latin1').toString() : bytes;
}

/** Returns true if a string with one character for each byte is valid UTF-8. */
export function isText(bytes: string): boolean {
  return !NOT_ASCII.test(bytes) || isUtf8(Buffer.from(bytes, 'latin1'));
}

/**
 * Works like `toBytes`, and checks the length of the key.
 * @throws ObjectError KeyTooLong
 */
export function keyBytes(key: string): string {
  const bytes = toBytes(key);
  if (bytes.length > KEY_BYTES_MAX) {
    throw new ObjectError('KeyTooLong', `the key has ${bytes.length} bytes; the limit is ${KEY_BYTES_MAX}`);
  }
  return bytes;
}

/**
 * Returns a string that is greater than all keys that begin with `prefix`, and less than all later keys. UTF-8 has no
 * byte 0xff.
 */
export function pastPrefix(prefix: string): string {
  return `${prefix}\xff`;
}

/** Returns true if this name in a bucket's top directory is not part of any key. */
export function isReserved(bucket: Ino, name: string): boolean {
  return name === ESCAPED_KEYS_DIRECTORY || (bucket === ROOT_INO && name === CONTROL_NAME);
}

/** Returns the names on the key's path, without a final slash, or undefined if the key cannot be a path. */
export function keyToPath(bucket: Ino, key: string): string[] | undefined {
  const names = (key.endsWith('/') ? key.slice(0, -1) : key).split('/');
  const isName = (name: string): boolean =>
    name !== '' && name !== '.' && name !== '..' && name.length <= NAME_BYTES_MAX;
  return names.every(isName) && !key.includes('\0') && !isReserved(bucket, names[0] ?? '') ? names : undefined;
}

/** NUL and the slash share their first byte with their neighbours, which keeps the order. */
const ESCAPES: Readonly<Record<string, string>> = { '\0': '\x010', '\x01': '\x011', '.': '.-', '/': '._' };
const UNESCAPES = Object.fromEntries(Object.entries(ESCAPES).map(([byte, escaped]) => [escaped, byte]));

export function escapeKey(key: string): string {
  // eslint-disable-next-line no-control-regex -- NUL and its neighbour are what it matches
  return key.replace(/[\0\x01./]/g, (byte) => ESCAPES[byte] ?? byte);
}

export function unescapeKey(escaped: string): string {
  // eslint-disable-next-line no-control-regex -- the escape byte is what it matches
  return escaped.replace(/\x01[01]|\.[-_]/g, (pair) => UNESCAPES[pair] ?? pair);
}

/** Returns the names on the path of an escaped key, beginning with `.s3-keys`. */
export function escapedKeyPath(key: string): string[] {
  const names = [ESCAPED_KEYS_DIRECTORY];
  for (let rest = escapeKey(key); ;) {
    let end = ESCAPED_NAME_BYTES;
    // A name does not end inside a character.
    while (end < rest.length && (rest.charCodeAt(end) & 0xc0) === 0x80) end++;
    if (end >= rest.length) return [...names, rest];
    names.push(rest.slice(0, end) + CONTINUED);
    rest = rest.slice(end);
  }
}

/** Applies the naming rules of Amazon S3. @throws ObjectError InvalidBucketName */
export function checkBucketName(name: string): void {
  if (/^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name) && !/\.\.|\.-|-\.|^\d+(\.\d+){3}$/.test(name)) return;
  const hint =
    'Use 3 to 63 lower-case letters, digits, hyphens and dots. Begin and end each part between dots with a letter or a digit.';
  throw new ObjectError('InvalidBucketName', `"${name}" is not a valid bucket name`, hint);
}
