/** Describes test/e2e/programs/write-and-sync.py, and what it must leave in a pool. */
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';

export const WRITE_AND_SYNC = join(packageRoot, 'test/e2e/programs/write-and-sync.py');

/** What `countWritten` prints if nothing is lost. */
export const ALL_WRITTEN = `${400 * 4096}\n`.repeat(3);

/** Returns a shell command that counts the written bytes of each file in the program's directory. */
export function countWritten(directory: string): string {
  return `for name in closed open mapped; do cat ${directory}/$name | tr -cd x | wc -c; done`;
}
