/** Converts names, attributes, times and 64-bit integers between our representation and the package's. */
import { Buffer } from 'node:buffer';
import type { Time } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { NAME_BYTES_MAX } from '../../base/limits.js';
import type { Attributes, FileSystemStatus } from '../../engine/namespace/api/namespace.js';

const HALF = 2 ** 32;
const BLOCK_BYTES = 4096;
const STAT_NUMBERS = 18;
const STATFS_NUMBERS = 11;

/** Replaces invalid UTF-8 when bytes are decoded to a string. */
const REPLACEMENT = '\uFFFD';

/** Joins the two 32-bit halves of an integer. */
export function wide(low: number, high: number): number {
  return low + high * HALF;
}

/**
 * Joins the halves of a file size.
 * @throws OperatingError EFBIG if it is not a safe integer, and so exceeds the largest file
 */
export function joinLength(low: number, high: number): number {
  const length = wide(low, high);
  if (length > Number.MAX_SAFE_INTEGER) throw new OperatingError('EFBIG', `a file of ${length} bytes`);
  return length;
}

/** Converts a name to the namespace's encoding, one character per byte. @throws OperatingError ENAMETOOLONG, EILSEQ */
export function toStoredName(text: string): string {
  const name = Buffer.from(text, 'utf8').toString('latin1');
  // Invalid UTF-8 grows when it is replaced, so report that rather than the length.
  if (name.length > NAME_BYTES_MAX) checkedUtf8(text);
  if (name.length > NAME_BYTES_MAX) throw new OperatingError('ENAMETOOLONG', `name of ${name.length} bytes`);
  return name;
}

/** Decodes bytes for the package. Invalid UTF-8 becomes U+FFFD. */
export function toPackageText(bytes: Buffer | string): string {
  return (typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes).toString('utf8');
}

/**
 * Checks text that will be stored. The package replaces invalid UTF-8 with U+FFFD, so such text may not be what the
 * caller passed.
 * @throws OperatingError EILSEQ
 */
export function checkedUtf8(text: string): string {
  if (text.includes(REPLACEMENT)) {
    throw new OperatingError('EILSEQ', 'the fuse-native binding supports only UTF-8 names');
  }
  return text;
}

/** Stores an unsigned 64-bit integer as two halves. */
function put(numbers: Uint32Array, at: number, value: number): void {
  numbers[at] = value % HALF;
  numbers[at + 1] = Math.floor(value / HALF);
}

function milliseconds({ seconds, nanoseconds }: Time): number {
  return Math.max(0, seconds * 1000 + Math.floor(nanoseconds / 1e6));
}

/** Converts milliseconds since 1970 to a time. */
export function bigintMsToTime(ms: bigint): Time {
  const second = ((ms % 1000n) + 1000n) % 1000n;
  return { seconds: Number((ms - second) / 1000n), nanoseconds: Number(second) * 1e6 };
}

/** Returns the package's form of struct stat, which has 32-bit inode numbers and times in milliseconds. */
export function statNumbers(attributes?: Attributes): Uint32Array {
  const numbers = new Uint32Array(STAT_NUMBERS);
  if (attributes === undefined) return numbers;
  const { mode, uid, gid, size, links, ino, rdev, blocks, atime, mtime, ctime } = attributes;
  numbers.set([mode, uid, gid], 0);
  put(numbers, 3, size);
  numbers.set([0, links, ino % HALF, rdev, BLOCK_BYTES], 5);
  put(numbers, 10, blocks);
  put(numbers, 12, milliseconds(atime));
  put(numbers, 14, milliseconds(mtime));
  put(numbers, 16, milliseconds(ctime));
  return numbers;
}

/** Returns the struct stat of a directory entry, with only the type and inode that getdents(2) shows. */
export function entryNumbers(ino: number, type: number): Uint32Array {
  const numbers = new Uint32Array(STAT_NUMBERS);
  numbers[0] = type;
  numbers[7] = ino % HALF;
  return numbers;
}

/** Returns the package's form of struct statvfs. Its fields have 32 bits, so a large pool reports larger blocks. */
export function statfsNumbers(status?: FileSystemStatus): Uint32Array {
  const numbers = new Uint32Array(STATFS_NUMBERS);
  if (status === undefined) return numbers;
  let scale = 1;
  while (status.blocks / scale >= HALF) scale *= 2;
  const inBlocks = (count: number): number => Math.floor(count / scale);
  const bytes = status.blockBytes * scale;
  const files = Math.min(status.files, HALF - 1);
  const filesFree = Math.min(status.filesFree, HALF - 1);
  const blocks = inBlocks(status.blocks);
  const free = inBlocks(status.blocksFree);
  const available = inBlocks(status.blocksAvailable);
  numbers.set([bytes, bytes, blocks, free, available, files, filesFree, filesFree, 0, 0, NAME_BYTES_MAX]);
  return numbers;
}
