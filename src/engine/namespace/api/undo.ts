/** What a restore does with the files that it finds in its way, and how they can be had back (I23). */
import type { Time } from '../../../base/async/clock.js';

/** Two weeks cover a holiday, after which somebody notices what a restore has replaced. */
export const UNDO_DAYS = 14;

/** The choices of restic's `--overwrite`. */
export const OVERWRITE_RULES = ['always', 'if-newer', 'never'] as const;
export type OverwriteRule = (typeof OVERWRITE_RULES)[number];

/** Returns true if a rule lets a file with the modification time `restored` replace one with the time `present`. */
export function overwrites(rule: OverwriteRule, restored: Time, present: Time): boolean {
  if (rule !== 'if-newer') return rule === 'always';
  if (restored.seconds !== present.seconds) return restored.seconds > present.seconds;
  return restored.nanoseconds > present.nanoseconds;
}

/** The way back to the files that a restore has replaced. */
export interface Undo {
  /** The name of the undo snapshot. */
  readonly snapshot: string;
  /** The deepest path that has all those files. */
  readonly path: readonly string[];
  /** Only a rollback brings back an older null version, because the restored file has taken its id. */
  readonly by: 'restore' | 'rollback';
  /** The partition that has the snapshot, for the keys of a bucket that is split or has moved. */
  readonly partition?: number | undefined;
}
