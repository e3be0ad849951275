/** Works out which file systems must be mounted before a pool's disks are available. These are pure functions, used by `systemd.ts`. */
import { dirname } from 'node:path';

/** Parses fstab(5) into a map from mount point to options. */
export function fstabEntries(text: string): Map<string, readonly string[]> {
  const entries = new Map<string, readonly string[]>();
  for (const line of text.split('\n')) {
    const [source = '', mountpoint, , options = ''] = line.trim().split(/[ \t]+/);
    if (source === '' || source.startsWith('#') || mountpoint === undefined) continue;
    const path = mountpoint.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 8)));
    entries.set(path, options.split(','));
  }
  return entries;
}

/**
 * Returns the mount points along each disk's path that are mounted or listed in fstab, except the root. If a disk has none, its own
 * directory is returned: it may be a plain directory, or a mount point that another program manages.
 */
export function mountsToWaitFor(disks: readonly string[], mounted: ReadonlySet<string>, fstab: ReadonlyMap<string, unknown>): string[] {
  const found = new Set<string>();
  for (const disk of disks) {
    const way: string[] = [];
    for (let folder = disk; folder !== '/'; folder = dirname(folder)) if (mounted.has(folder) || fstab.has(folder)) way.unshift(folder);
    for (const folder of way.length === 0 ? [disk] : way) found.add(folder);
  }
  return [...found];
}
