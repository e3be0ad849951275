/** Compression settings, as people read and type them. A setting is a zstd level, or 0 for no compression. */
import { OperatingError } from '../errors.js';
import { plainText } from './number.js';
import { formatBytes } from './size.js';

/** zstd's own default. */
export const COMPRESSION_LEVEL_DEFAULT = 3;
/** zstd's highest level. */
export const COMPRESSION_LEVEL_MAX = 22;

export function formatCompression(level: number): string {
  return level === 0 ? 'off' : `zstd:${level}`;
}

/** Parses off, none, on, zstd, zstd:9, zstd-9 or zstd9, in any case. @throws OperatingError EINVAL */
export function parseCompression(text: string): number {
  const plain = plainText(text).toLowerCase();
  if (['off', 'none', 'no', 'false', 'disabled', '0'].includes(plain)) return 0;
  if (['on', 'yes', 'true', 'enabled'].includes(plain)) return COMPRESSION_LEVEL_DEFAULT;
  const match = /^(?:zstd|zstandard)(?:(?: ?[:=,] ?|[-_ ])?(\d{1,2}))?$/.exec(plain);
  const level = Number(match?.[1] ?? COMPRESSION_LEVEL_DEFAULT);
  if (match === null || level < 1 || level > COMPRESSION_LEVEL_MAX) {
    throw new OperatingError('EINVAL', `"${text}" is not a valid compression setting`, {
      hint: `Give off, zstd, or zstd:LEVEL with a level from 1 to ${COMPRESSION_LEVEL_MAX}.`,
    });
  }
  return level;
}

/**
 * Returns how many times larger content is than its stored form, to two decimal places. It is 1 if nothing is stored.
 */
export function compressionRatio(contentBytes: number, storedBytes: number): number {
  return storedBytes === 0 ? 1 : Math.round((100 * contentBytes) / storedBytes) / 100;
}

/** Describes a compression, such as "120 MiB stored as 30.0 MiB (ratio 4.00)". */
export function formatCompressed(contentBytes: number, storedBytes: number): string {
  return `${formatBytes(contentBytes)} stored as ${formatBytes(storedBytes)} (ratio ${compressionRatio(contentBytes, storedBytes).toFixed(2)})`;
}
