/** Applies the change of one setting. */

/** Returns the value of a setting after a change. In a change, undefined keeps a setting and null removes it. */
export function afterChange<T>(old: T | undefined, change: T | null | undefined): T | undefined {
  return change === undefined ? old : (change ?? undefined);
}
