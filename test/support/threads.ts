/** Describes what a hung program waits for. A rare hang leaves no other evidence once the program is killed. */
import { readdir, readFile } from 'node:fs/promises';

/** Returns a line for each thread of a process and of its descendants, with its state and its place in the kernel. */
export async function describeThreads(pid: string): Promise<string[]> {
  const lines: string[] = [];
  const children: string[] = [];
  for (const thread of await readdir(`/proc/${pid}/task`).catch(() => [])) {
    const read = (name: string): Promise<string> =>
      readFile(`/proc/${pid}/task/${thread}/${name}`, 'utf8').catch(() => '');
    const [stat, place, started] = await Promise.all([read('stat'), read('wchan'), read('children')]);
    const nameAndState = /\(.*\) \w/.exec(stat)?.[0] ?? 'has ended';
    lines.push(`process ${pid}, thread ${thread} ${nameAndState} ${place}`);
    children.push(...started.split(' ').filter(Boolean));
  }
  for (const child of children) lines.push(...(await describeThreads(child)));
  return lines;
}
