/** Names disks in messages. */
import type { DiskNumber } from '../data/ids.js';

/** Returns the end of a sentence, such as "while disks 4 and 5 are offline". A disk may be given several times. */
export function whileOfflineText(disks: readonly DiskNumber[]): string {
  const numbers = [...new Set(disks)].sort((a, b) => a - b);
  const last = numbers.pop();
  return numbers.length === 0
    ? `while disk ${last} is offline`
    : `while disks ${numbers.join(', ')} and ${last} are offline`;
}
