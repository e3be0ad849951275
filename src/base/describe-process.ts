/** Who another process is, in words for the operator. */
import { readFile } from 'node:fs/promises';
import { orElse } from './errors.js';

/** "process 12 (ostraka check photos)": what it does where it is one of ours, which say so in their title; else the number alone. */
export async function describeProcess(pid: number): Promise<string> {
  const title = (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(orElse(''))).replaceAll('\0', ' ').trim();
  return title.startsWith('ostraka ') ? `process ${pid} (${title})` : `process ${pid}`;
}
