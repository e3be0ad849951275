/** Works out which file systems must be mounted before a pool's disks are available. These are pure functions, used by `systemd.ts`. */
import { dirname, normalize } from 'node:path';
import type { PhysicalPath } from '../shared/physical-path.js';

export interface FstabLine {
  readonly source: string;
  readonly mountpoint: string;
  readonly options: readonly string[];
}

/** Parses fstab(5). Mount points lose a trailing slash. */
export function fstabLines(text: string): FstabLine[] {
  const lines: FstabLine[] = [];
  for (const line of text.split('\n')) {
    const [source = '', mountpoint, , options = ''] = line.trim().split(/[ \t]+/);
    if (source === '' || source.startsWith('#') || mountpoint === undefined) continue;
    const path = mountpoint.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 8)));
    lines.push({ source, mountpoint: normalize(path).replace(/(?<=.)\/$/, ''), options: options.split(',') });
  }
  return lines;
}

/** Parses fstab(5) into a map from mount point to options. */
export function fstabEntries(text: string): Map<string, readonly string[]> {
  return new Map(fstabLines(text).map(({ mountpoint, options }) => [mountpoint, options]));
}

/**
 * Returns the mount points that are mounted or listed in fstab, except the root, on the way to each disk and to each symbolic link that
 * leads there. If a disk has none, its own directory is returned: it may be a plain directory, or a mount point that another program manages.
 */
export function mountsToWaitFor(
  disks: readonly PhysicalPath[],
  mounted: ReadonlySet<string>,
  fstab: ReadonlyMap<string, unknown>,
): string[] {
  const mountsAbove = (path: string): string[] =>
    path === '/' ? [] : [...mountsAbove(dirname(path)), ...(mounted.has(path) || fstab.has(path) ? [path] : [])];
  const found = disks.flatMap(({ path, links }) => {
    const own = mountsAbove(path);
    return [...links.flatMap((link) => mountsAbove(dirname(link))), ...(own.length === 0 ? [path] : own)];
  });
  return [...new Set(found)];
}
