/** Reads the query parameters of the file routes. `messages.ts` describes how names are written. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../base/errors.js';
import { decodeName, printable, unescapeName } from '../../../base/printable.js';
import type { PoolPath } from '../../../engine/namespace/api/path-store.js';
import type { ConsoleCall } from '../api/route.js';

/** Returns a query parameter, and throws EINVAL if it is missing. */
export function required({ query }: ConsoleCall, name: string): string {
  return query.get(name) ?? refuse('EINVAL', `the parameter ${name} is missing`);
}

/** Returns a required query parameter that is a whole number. */
export function count(call: ConsoleCall, name: string): number {
  const text = required(call, name);
  return /^\d{1,15}$/.test(text) ? Number(text) : refuse('EINVAL', `the parameter ${name} is not a whole number`);
}

/** Returns a string with one character for each byte. */
export function unescapeBytes(escaped = ''): string {
  if (/%(?![\da-f]{2})/i.test(escaped)) refuse('EINVAL', 'a percent sign in a name must be written as %25');
  return unescapeName(escaped);
}

/** Percent-encodes a string that has one character for each byte. */
export function escapeBytes(bytes: string): string {
  return bytes.replace(/[^\w.-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

/** Converts a name with one character for each byte to the form that answers use. */
export function bytesToText(bytes: string): string {
  return decodeName(Buffer.from(bytes, 'latin1'));
}

/** Splits a query parameter into the names of a path. The path store checks the names. */
export function parsePathParameter(call: ConsoleCall, parameter = 'path'): PoolPath {
  const text = required(call, parameter);
  return text === '' ? [] : text.split('/').map((name) => unescapeBytes(name));
}

/** Returns a path as the audit log shows it. */
export function formatAuditPath(path: PoolPath): string {
  return `/${printable(bytesToText(path.join('/')))}`;
}

/** Returns the name under which a browser saves a file. */
export function savedName(path: PoolPath): string {
  return bytesToText(path.at(-1) ?? '').replace(/\p{Cs}/gu, '\ufffd');
}
