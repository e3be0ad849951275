/** Reads the query parameters of the file routes. `messages.ts` describes how names are written. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../base/errors.js';
import { decodeName, printable, unescapeName } from '../../../base/printable.js';
import type { PoolPath } from '../../../engine/namespace/api/path-store.js';
import type { ConsoleCall } from '../api/route.js';

export function required({ query }: ConsoleCall, name: string): string {
  return query.get(name) ?? refuse('EINVAL', `the parameter ${name} is missing`);
}

export function count(call: ConsoleCall, name: string): number {
  const text = required(call, name);
  return /^\d{1,15}$/.test(text) ? Number(text) : refuse('EINVAL', `the parameter ${name} is not a whole number`);
}

/** Returns a string with one character for each byte. */
export function unescapeBytes(escaped = ''): string {
  if (/%(?![\da-f]{2})/i.test(escaped)) refuse('EINVAL', 'a percent sign in a name must be written as %25');
  return unescapeName(escaped);
}

export function escapeBytes(bytes: string): string {
  return bytes.replace(/[^\w.-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

export function bytesToText(bytes: string): string {
  return decodeName(Buffer.from(bytes, 'latin1'));
}

/** The path store checks the names. */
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
