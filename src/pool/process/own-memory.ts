/** Applies config/memory.ts to this process, and to the daemons and workers that it starts. */
import { getHeapStatistics } from 'node:v8';
import { allowedMemoryBytes, HEAP_OPTION, heapOption, planCaches, systemMemoryBytes } from '../config/memory.js';
import type { CachePlan } from '../config/settings.js';

const systemBytes = await systemMemoryBytes();

export const ownMemoryBytes = (): number => allowedMemoryBytes(systemBytes);

export const ownHeapOption = (): string => heapOption(ownMemoryBytes());

export const ownCaches = (): CachePlan => planCaches(ownMemoryBytes(), getHeapStatistics().heap_size_limit);

/**
 * The command for a restart comes from a process in another cgroup, and the limit of this one may have changed since
 * its start.
 */
export async function withOwnHeap(command: readonly string[]): Promise<string[]> {
  const option = heapOption(allowedMemoryBytes(await systemMemoryBytes()));
  return command.map((word) => (word.startsWith(HEAP_OPTION) ? option : word));
}
