/** Text as editors and shells save it. */
import { Buffer, isUtf8 } from 'node:buffer';

/** The bytes 0x80 to 0x9f. The `TextDecoder` of some Node versions takes them for control characters. */
const WINDOWS_1252 = '€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ';

/** Removes the byte order mark with which some editors begin a file. JSON.parse refuses it. */
export function withoutByteOrderMark(text: string): string {
  return text.replace(/^\uFEFF/, '');
}

/** Decodes UTF-16 that begins with a byte order mark or a Latin character. Returns undefined for other bytes. */
export function decodeUtf16(bytes: Buffer): string | undefined {
  const start = bytes.toString('hex', 0, 2);
  const isLittleEndian = /^(fffe|(?!00)..00)$/.test(start);
  const isBigEndian = /^(feff|00(?!00)..)$/.test(start);
  if (!isLittleEndian && !isBigEndian) return undefined;
  const units = Buffer.from(bytes.subarray(0, bytes.length - (bytes.length % 2)));
  if (isBigEndian) units.swap16();
  return withoutByteOrderMark(units.toString('utf16le'));
}

/** Decodes UTF-8 or UTF-16, and drops a byte order mark. Returns undefined for other bytes. */
export function decodeText(bytes: Buffer): string | undefined {
  let text = decodeUtf16(bytes);
  if (text === undefined && isUtf8(bytes)) text = withoutByteOrderMark(bytes.toString());
  return text === undefined || /[\0\p{Cs}]/u.test(text) ? undefined : text;
}

/**
 * Decodes Windows-1252, which Windows calls ANSI. Returns undefined for binary data, and for the code pages of other
 * alphabets, whose words have no ASCII letters. Stored key slots depend on these exact rules.
 */
export function decodeWestern(bytes: Buffer): string | undefined {
  const latin1 = bytes.toString('latin1');
  if (/[\x80-\xff]{4}/.test(latin1)) return undefined;
  const text = latin1.replace(/[\x80-\x9f]/g, (byte) => WINDOWS_1252.charAt(byte.charCodeAt(0) - 0x80));
  return /(?![\t\n\r])\p{Cc}/u.test(text) ? undefined : text;
}

/** Converts text for a library that reads only UTF-8, such as a PEM file for OpenSSL. Other bytes stay as they are. */
export function asUtf8(bytes: Buffer): Buffer {
  const text = decodeText(bytes);
  return text === undefined ? bytes : Buffer.from(text);
}

/** Removes white space, byte order marks and other invisible characters from both ends. */
export function trimInvisible(text: string): string {
  const isStray = (at: number): boolean => /[\s\u200b\u200e\u200f\u2060]/.test(text.charAt(at));
  let start = 0;
  let end = text.length;
  while (start < end && isStray(start)) start++;
  while (start < end && isStray(end - 1)) end--;
  return text.slice(start, end);
}
