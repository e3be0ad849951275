/**
 * The rows that say which entries of a directory are locked, or hold something locked. They are ordered by the end of
 * the lock, so one read tells whether a tree of any size may be renamed.
 */
import type { IndexRange } from '../api/index-store.js';
import { startKey, parseKey } from '../kv/keys.js';
import { TABLES } from './tables.js';

/** The end of a legal hold and of the attributes `i` and `a`. */
export const NO_END = Number.MAX_SAFE_INTEGER;
/** Stands for the directory of the root, of older versions, and of files whose name is unknown. */
export const NO_DIRECTORY = 0;

/** An entry of a directory that is locked, or holds something locked. */
export interface LockedEntry {
  readonly directory: number;
  /** The latest end of a lock on the inode or below it, in milliseconds since 1970. */
  readonly untilMs: number;
  readonly ino: number;
}

export const lockedEntryKey = ({ directory, untilMs, ino }: LockedEntry): Buffer =>
  startKey(TABLES.lockedEntry).number(directory).number(untilMs).number(ino).end();

/** The row with the latest end in a directory. */
export const lastLockedEntryRange = (directory: number): IndexRange =>
  startKey(TABLES.lockedEntry).number(directory).range(1, true);

export function parseLockedEntryKey(key: Uint8Array): LockedEntry {
  return parseKey(key, (reader) => ({ directory: reader.number(), untilMs: reader.number(), ino: reader.number() }));
}
