/** Tells whether the two ends of a session run on one machine, whatever names, tunnels and containers lie between. */
import { readFile } from 'node:fs/promises';
import { checksum } from '../../../base/native/checksums.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Returns a text that only the processes of one running kernel share. */
export async function machineMark(): Promise<string | undefined> {
  const bootId = await readFile('/proc/sys/kernel/random/boot_id').catch(ignoreAsUnknown);
  return bootId && checksum(bootId).toString('hex').slice(0, 16);
}
