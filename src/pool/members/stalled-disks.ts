/** Finds out which disks a stop had to leave behind because they did not answer. */
import type { DiskSet } from '../../data/disk/disk-set.js';

/**
 * Notes the disks' stalls before a stop. Returns a function to call after the stop, which returns the directories of
 * the disks that hung during it, or were already offline because they hung.
 */
export function watchStalls(diskSet: Pick<DiskSet, 'members'>): () => string[] {
  const before = diskSet
    .members()
    .map((watched) => ({ watched, disk: watched.disk, stalls: watched.disk?.health.stalls ?? 0 }));
  return () =>
    before
      .filter(
        ({ watched, disk, stalls }) => watched.reason?.code === 'ETIMEDOUT' || (disk?.health.stalls ?? 0) > stalls,
      )
      .map(({ watched, disk }) => disk?.directory ?? watched.member.directory);
}
