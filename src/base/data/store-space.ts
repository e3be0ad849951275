/**
 * S3 cannot report a capacity, so a pool that is the store of another one adds it to the answer to HeadBucket, on
 * request.
 */

export interface StoreSpace {
  readonly totalBytes: number;
  readonly freeBytes: number;
}

/**
 * Any value in a request asks for the space. The answer has the total and the free bytes, with a space between them.
 */
export const SPACE_HEADER = 'x-ostraka-space';

export const formatStoreSpace = ({ totalBytes, freeBytes }: StoreSpace): string => `${totalBytes} ${freeBytes}`;

export function parseStoreSpace(text: string | undefined): StoreSpace | undefined {
  const [, total, free] = /^(\d{1,16}) (\d{1,16})$/.exec(text ?? '') ?? [];
  return total === undefined || free === undefined ? undefined : { totalBytes: Number(total), freeBytes: Number(free) };
}
