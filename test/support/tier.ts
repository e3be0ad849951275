/**
 * Lets one test file serve both tiers: the everyday tier runs a few of its cases, and `npm run test:long` runs all of
 * them. The runner adds a test file to the long tier if that file imports this module, so only test files may import
 * it.
 */

const isSoak = process.env.OSTRAKA_SOAK === '1';
const isLong = isSoak || process.env.OSTRAKA_LONG === '1';

/** Chooses a number of seeds or a list of cases. `all` must include everything that `few` covers. */
export function byTier<T>(few: T, all: T): T {
  return isLong ? all : few;
}

/**
 * Chooses how often a long test repeats itself. `usual` must reach every variant, and OSTRAKA_SOAK=1 selects `many`.
 */
export function bySoak<T>(usual: T, many: T): T {
  return isSoak ? many : usual;
}

/** The `skip` option of a slow test that only the long tier runs. */
export const longOnly: string | false = !isLong && 'long tier only';
