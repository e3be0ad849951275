/**
 * Lets one test file serve both tiers: the everyday tier runs a few of its cases, and `npm run test:long` runs all of
 * them. The runner adds a test file to the long tier if that file imports this module, so only test files may import
 * it.
 */

const isLong = process.env.OSTRAKA_LONG === '1';

/** Chooses a number of seeds or a list of cases. `all` must include everything that `few` covers. */
export function byTier<T>(few: T, all: T): T {
  return isLong ? all : few;
}

/** The `skip` option of a slow test that only the long tier runs. */
export const longOnly: string | false = !isLong && 'long tier only';
