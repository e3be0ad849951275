/** Describes another process for the operator. */
import { readFile } from 'node:fs/promises';
import { orElse } from './errors.js';

/**
 * Returns "process 12 (ostraka check photos)" for one of our processes, whose title names the command, and "process 12"
 * for any other.
 */
export async function describeProcess(pid: number): Promise<string> {
  const title = await processTitle(pid);
  return title.startsWith('ostraka ') ? `process ${pid} (${title})` : `process ${pid}`;
}

/** Resolves with the command line of a process, or with an empty string if the process cannot be seen. */
export async function processTitle(pid: number): Promise<string> {
  return (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(orElse(''))).replaceAll('\0', ' ').trim();
}
