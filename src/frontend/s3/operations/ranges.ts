/** Parses the byte ranges of reads and copies. */
import { invalidArgument } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';

/** The bytes from `start` up to, but not including, `end`. */
export interface RequestedRange {
  readonly start: number;
  readonly end: number;
}

function unsatisfiable(header: string, size: number): S3Error {
  const fields = { RangeRequested: header, ActualObjectSize: size };
  return new S3Error('InvalidRange', undefined, { fields, headers: { 'content-range': `bytes */${size}` } });
}

/**
 * Returns the range that a Range header selects. It returns undefined for a malformed header or one with several
 * ranges. The client then gets the entire object, as HTTP allows and Amazon S3 does.
 * @throws S3Error InvalidRange if the range has no byte of the object
 */
export function parseRange(header: string, size: number): RequestedRange | undefined {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(header) ?? [];
  if (first === '' && last === '') return undefined;
  if (first !== '' && last !== '' && BigInt(first) > BigInt(last)) return undefined;
  const start = first === '' ? Math.max(0, size - Number(last)) : Number(first);
  if (start >= size) throw unsatisfiable(header, size);
  return { start, end: first === '' || last === '' ? size : Math.min(size, Number(last) + 1) };
}

/** Parses an `x-amz-copy-source-range` header, which must have both ends, and both inside the object. */
export function parseCopyRange(header: string, size: number): RequestedRange {
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(header) ?? [];
  if (first === undefined || last === undefined || BigInt(first) > BigInt(last)) {
    throw invalidArgument('x-amz-copy-source-range', header, 'must have the form bytes=FIRST-LAST');
  }
  if (Number(last) >= size) throw unsatisfiable(header, size);
  return { start: Number(first), end: Number(last) + 1 };
}
