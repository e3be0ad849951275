/** Words what the replacement of a definition has done with the settings that it did not name (I20). */

/** The earlier options that a replacement has not named, divided into those that stay and those that go. */
export interface Unnamed {
  /** The options of the protections that stay. */
  readonly kept: readonly string[];
  readonly dropped: readonly string[];
}

/**
 * Returns the warnings that name the dropped and the kept options.
 * @param command the one that changes single settings
 */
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
