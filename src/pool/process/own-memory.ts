/** Applies config/memory.ts to this process, and to the daemons and workers that it starts. */
import { getHeapStatistics } from 'node:v8';
import { allowedMemoryBytes, heapOptions, planCaches, systemMemoryBytes } from '../config/memory.js';
import type { CachePlan } from '../config/settings.js';

const systemBytes = await systemMemoryBytes();

/** Returns how much memory this process may use. */
export const ownMemoryBytes = (): number => allowedMemoryBytes(systemBytes);

export const ownHeapOptions = (): string[] => heapOptions(ownMemoryBytes());

/** Returns the sizes of the caches that suit this process's memory and heap. */
export const ownCaches = (): CachePlan => planCaches(ownMemoryBytes(), getHeapStatistics().heap_size_limit);

/**
 * Returns a command line with its heap limits replaced by those that suit this process's cgroup now. The command for a
 * restart comes from a process in another cgroup, and the limit of this one may have changed since its start.
 */
export async function withOwnHeap(command: readonly string[]): Promise<string[]> {
  const options = heapOptions(allowedMemoryBytes(await systemMemoryBytes()));
  const nameOf = (word: string): string | undefined => word.split('=')[0];
  return command.map((word) => options.find((option) => nameOf(option) === nameOf(word)) ?? word);
}
