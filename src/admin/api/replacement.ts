/** What a change or the replacement of a definition does with the settings that it does not name (I20). */

export interface Unnamed {
  /** The options of the protections that stay. */
  readonly kept: readonly string[];
  readonly dropped: readonly string[];
}

/** @param command the one that changes single settings */
export function replacementWarnings({ kept, dropped }: Unnamed, command: string): string[] {
  const warnings: string[] = [];
  if (dropped.length > 0) {
    warnings.push(`these earlier options were dropped: ${dropped.join(', ')}. "${command}" changes single ones.`);
  }
  if (kept.length > 0) {
    warnings.push(`these earlier options protect data, and were kept: ${kept.join(', ')}. "${command}" changes them.`);
  }
  return warnings;
}

/** In a change, undefined keeps a setting and null removes it. */
export function afterChange<T>(old: T | undefined, change: T | null | undefined): T | undefined {
  return change === undefined ? old : (change ?? undefined);
}
