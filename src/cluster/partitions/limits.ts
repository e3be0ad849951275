/** The limits of the bucket map and of the calls between partitions, each with the reason for its value. */

/** The calls that a partition serves at one time. Each may hold a range of an object twice. */
export const CALLS_MAX = 32;
