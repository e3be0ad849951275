/** Text as editors and shells save it. */
import { Buffer } from 'node:buffer';

const MARKED_ENCODINGS: Readonly<Record<string, string>> = { fffe: 'utf-16le', feff: 'utf-16be' };

/** Removes the byte order mark with which some editors begin a file. JSON.parse refuses it. */
export function withoutByteOrderMark(text: string): string {
  return text.replace(/^\uFEFF/, '');
}

/** Decodes UTF-8, or the UTF-16 that a byte order mark announces. Returns undefined for other bytes. */
export function decodeText(bytes: Buffer): string | undefined {
  const decoder = new TextDecoder(MARKED_ENCODINGS[bytes.toString('hex', 0, 2)], { fatal: true });
  try {
    const text = decoder.decode(bytes);
    return text.includes('\0') ? undefined : text;
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code !== 'ERR_ENCODING_INVALID_ENCODED_DATA') throw thrown;
    return undefined;
  }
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
