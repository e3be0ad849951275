/** Encodes the parts of a URL as Signature Version 4 requires. */
import { Buffer } from 'node:buffer';

/** Percent-encodes all but the unreserved characters of RFC 3986. */
export function percentEncode(text: string): string {
  if (/^[\w.~-]*$/.test(text)) return text;
  return Buffer.from(text)
    .toString('latin1')
    .replace(/[^\w.~-]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`);
}

/** Works like `percentEncode`, but keeps slashes. */
export function percentEncodePath(path: string): string {
  return path.split('/').map(percentEncode).join('/');
}
