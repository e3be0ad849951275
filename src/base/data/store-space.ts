/**
 * S3 cannot report a capacity, so a pool that is the store of another one adds it to the answer to HeadBucket, on
 * request.
 */

export interface StoreSpace {
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The pool has too few working disks to store anything. Without this, it would only seem to be full. */
  readonly refusesWrites: boolean;
}

/**
 * The HTTP header that reports a store's space. Any value in a request asks for the space. The answer is "TOTAL FREE"
 * in bytes, or "TOTAL FREE unwritable".
 */
export const SPACE_HEADER = 'x-ostraka-space';

export function formatStoreSpace({ totalBytes, freeBytes, refusesWrites }: StoreSpace): string {
  const sizes = `${totalBytes} ${freeBytes}`;
  return refusesWrites ? `${sizes} unwritable` : sizes;
}

export function parseStoreSpace(text: string | undefined): StoreSpace | undefined {
  const match = /^(\d{1,16}) (\d{1,16})( unwritable)?$/.exec(text ?? '');
  if (match === null) return undefined;
  const [, total, free, unwritable] = match;
  return { totalBytes: Number(total), freeBytes: Number(free), refusesWrites: unwritable !== undefined };
}
