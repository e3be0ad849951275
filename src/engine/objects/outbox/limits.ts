/** The limits of the outbox. */

/** The most targets of a pool. Each change costs a row for every target that takes it. */
export const TARGETS_MAX = 64;
