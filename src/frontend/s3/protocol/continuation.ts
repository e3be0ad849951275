/**
 * The continuation tokens of listings. A token has a prefix, so that it never looks like a number. Tokens without one
 * are accepted too.
 */
import { Buffer, isUtf8 } from 'node:buffer';

/** No bucket name begins with this, and it is not the base64 of any UTF-8. */
const PREFIX = 'next_';

/** Returns the continuation token of a page that ends with this key or bucket. */
export const tokenAfter = (name: string): string => PREFIX + Buffer.from(name).toString('base64url');

/** Returns the key after which a listing continues, or undefined if the token is not from this server. */
export function keyOfToken(token: string): string | undefined {
  const encoded = token.startsWith(PREFIX) ? token.slice(PREFIX.length) : token;
  const bytes = Buffer.from(encoded, 'base64url');
  return isUtf8(bytes) && bytes.toString('base64url') === encoded ? bytes.toString() : undefined;
}

/** Works like `keyOfToken` for the list of buckets, in which a token without the prefix is a bucket's name. */
export function bucketOfToken(token: string): string | undefined {
  return token.startsWith(PREFIX) ? keyOfToken(token) : token;
}
