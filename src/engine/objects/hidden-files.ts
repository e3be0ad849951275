/** Counts the files in a bucket's directory that can be no objects. */
import type { Clock } from '../../base/async/clock.js';
import { KEY_BYTES_MAX } from '../../base/limits.js';
import { isDirectory, isRegular } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import { KeyWalker } from './key-walker.js';
import { isText } from './keys.js';

/** The count ends after this many names, which takes a few seconds. */
const NAMES_MAX = 100_000;
/** Follows every path, also one with the byte 0xff. */
const PAST_ALL = '\u0100';

export interface HiddenFiles {
  readonly count: number;
  /** False if not all names were examined. */
  readonly is_complete: boolean;
}

export async function countHiddenFiles(
  store: MetadataStore,
  clock: Pick<Clock, 'yield'>,
  bucket: Ino,
): Promise<HiddenFiles> {
  let names = 0;
  let count = 0;
  for await (const { key, row } of new KeyWalker(store, clock, bucket).entries('', PAST_ALL)) {
    names++;
    if (names > NAMES_MAX) return { count, is_complete: false };
    const isObject = isRegular(row.mode) && key.length <= KEY_BYTES_MAX && isText(key);
    if (!isObject && !isDirectory(row.mode)) count++;
  }
  return { count, is_complete: true };
}
