/**
 * Sizes and rates, as people read and type them. Every prefix is a power of 1024, whether it is written G, GB, Gi or
 * GiB.
 */
import { KiB, MiB } from '../limits.js';
import { parseDuration } from './duration.js';
import { ambiguous, isUnlimited, plainText, readNumber, splitUnit } from './number.js';

export { formatBytes } from './readable.js';

/** Parses a size such as 512, 64K, 10Gi, 1,5G or "1.5 GiB" into bytes. */
export function parseSize(text: string): number | undefined {
  return sizeIn(text, text);
}

/** @param text the whole value, of which `size` is a part */
function sizeIn(size: string, text: string): number | undefined {
  const parts = splitUnit(size);
  const [known, prefix] = /^(?:([kmgtp])i?)?(?:b|bytes?)?$/.exec(parts?.unit.toLowerCase() ?? '') ?? [];
  if (parts === undefined || known === undefined) return undefined;
  const power = prefix === undefined ? 0 : 'kmgtp'.indexOf(prefix) + 1;
  const bytes = Math.round((readNumber(parts.digits, text, power === 0) ?? NaN) * 1024 ** power);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Parses a rate such as 200M, 50MB/s or "10 GiB/h" into bytes per second. 0 means no limit. */
export function parseRate(text: string): number | undefined {
  if (isUnlimited(text)) return 0;
  const [, size, per] = /^([^/]+?)(?: ?\/ ?([a-zA-Z]+)|(?<=[bB])ps)?$/.exec(plainText(text)) ?? [];
  if (size === undefined) return undefined;
  // Network speeds are written in this way, and count bits.
  const [, digits, prefix] = /^(.*\d) ?([KMGT]|[kmgt](?=bps))b(?:ps| ?\/ ?s)$/.exec(plainText(text)) ?? [];
  const amount = digits === undefined ? undefined : readNumber(digits, text);
  if (amount !== undefined) {
    const unit = `${prefix?.toUpperCase() ?? ''}B/s`;
    throw ambiguous(text, 'a small "b" may mean bytes or bits', `${amount}${unit}`, `${amount / 8}${unit}`);
  }
  const bytes = sizeIn(size, text);
  const perMs = parseDuration(`1${per?.toLowerCase() ?? 's'}`);
  if (bytes === undefined || perMs === undefined) return undefined;
  // A very low rate must not be rounded to "no limit".
  return bytes === 0 ? 0 : Math.max(1, Math.round(bytes / (perMs / 1000)));
}

/** Formats a size without rounding. Settings are stored in this form, so every release must be able to parse it. */
export function formatExactBytes(bytes: number): string {
  if (bytes % MiB === 0) return `${bytes / MiB}MiB`;
  if (bytes % KiB === 0) return `${bytes / KiB}KiB`;
  return `${bytes}`;
}
