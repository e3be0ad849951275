/**
 * The offsets that the kernel gets for a listing. Each also holds the offset of the last entry that the directory had
 * when the listing began, so that entries which are created meanwhile cannot keep it from ending.
 *
 * An even offset is twice the number of that pair in a triangle, which keeps the offsets of most directories within 31
 * bits. An odd one has no such bound.
 */

/** The largest bound whose offsets stay below 2^53. */
const BOUND_MAX = 2 ** 26;

export interface ListingPlace {
  /** The offset in the namespace. */
  readonly after: number;
  /** Infinity for a listing without one. */
  readonly bound: number;
}

const triangle = (side: number): number => (side * (side + 1)) / 2;

/** `after` must not exceed the bound. */
export function encodeListingOffset({ after, bound }: ListingPlace): number {
  return bound > BOUND_MAX ? 2 * after + 1 : 2 * (triangle(bound) + after);
}

export function decodeListingOffset(offset: number): ListingPlace {
  const number = Math.floor(offset / 2);
  if (offset === 0 || offset % 2 === 1) return { after: number, bound: Infinity };
  const estimate = Math.floor(Math.sqrt(2 * number));
  const bound = triangle(estimate) > number ? estimate - 1 : estimate;
  return { after: number - triangle(bound), bound };
}
