/** Judges the progress of migrations. The console loads this file too, so it imports only types. */
import type { Migration } from './reports.js';

export const isMigrationRunning = ({ state }: Migration): boolean =>
  state === 'waiting' || state === 'copying' || state === 'verifying';

/** A small object takes about as long as this many bytes of a large one. */
const VERSION_WEIGHT_BYTES = 100_000;

/** Returns how much of the copying is done, or null while a total is unknown. */
export function migrationFraction(migrations: readonly Migration[]): number | null {
  let done = 0;
  let total = 0;
  for (const each of migrations) {
    const weight = each.done_bytes + VERSION_WEIGHT_BYTES * each.done_versions;
    if (isMigrationRunning(each) && each.total_bytes === null) return null;
    done += weight;
    total += Math.max(
      weight,
      isMigrationRunning(each) ? (each.total_bytes ?? 0) + VERSION_WEIGHT_BYTES * (each.total_versions ?? 0) : 0,
    );
  }
  return total === 0 ? null : done / total;
}
