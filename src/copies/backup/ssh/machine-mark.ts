/** Tells whether the two ends of a session run on one machine, whatever names, tunnels and containers lie between. */
import { readFile } from 'node:fs/promises';
import { ignoreFailure } from '../../../base/errors.js';
import { checksum } from '../../../base/native/checksums.js';

/** Returns a text that only the processes of one running kernel share. */
export async function machineMark(): Promise<string | undefined> {
  const bootId = await readFile('/proc/sys/kernel/random/boot_id').catch(ignoreFailure);
  return bootId && checksum(bootId).toString('hex').slice(0, 16);
}
