/** Tells whether the two ends of a session run on one machine, whatever names, tunnels and containers lie between. */
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { ignoreFailure } from '../../../base/errors.js';

/** Returns a text that only the processes of one running kernel share. */
export async function machineMark(): Promise<string | undefined> {
  const bootId = await readFile('/proc/sys/kernel/random/boot_id').catch(ignoreFailure);
  return bootId && createHash('sha256').update(bootId).digest('hex').slice(0, 16);
}
