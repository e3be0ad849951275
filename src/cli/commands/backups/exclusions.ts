/** The options with which `backup add` and `backup set` leave files out. */
import { readSavedText } from '../../input/saved-file.js';
import type { Session } from '../../shared/command.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { lastMountpoint } from '../../shared/path-on-pool.js';

export const EXCLUSIONS = {
  '--exclude <PATTERN>': {
    ...repeated("leave out what this line of a .gitignore at the pool's root would match"),
    inPool: true,
  },
  '--exclude-from <FILE>': repeated('read such patterns from this file now; they precede those of --exclude'),
  '--clear-excludes': 'remove the earlier patterns',
  '--exclude-caches': 'leave out the contents of directories that have a CACHEDIR.TAG',
  '--no-exclude-caches': 'undo --exclude-caches',
} as const;

/** People also begin a pattern with ./ or with the mount point. */
function fromRoot(pattern: string, mountpoint = '.'): string {
  const negation = pattern.startsWith('!') ? '!' : '';
  const path = pattern.slice(negation.length);
  const prefix = ['.', mountpoint].find((each) => path.startsWith(`${each}/`)) ?? '';
  return negation + path.slice(prefix.length);
}

export async function exclusionFields(session: Session, given: Given<typeof EXCLUSIONS>) {
  const { exclude = [], excludeFrom = [], clearExcludes, excludeCaches } = given;
  let saved: string[] = [];
  for (const file of excludeFrom) {
    const text = await readSavedText(file, 'the file of patterns', session.output);
    const lines = text.split(/[\r\n]/).filter((line) => line.trim() !== '' && !line.startsWith('#'));
    if (lines.length === 0) session.output.warning(`${file} has no pattern.`);
    saved = saved.concat(lines);
  }
  const mountpoint = await lastMountpoint(session);
  const patterns = [...saved, ...exclude].map((pattern) => fromRoot(pattern, mountpoint));
  return { exclude: patterns.length > 0 ? patterns : undefined, clearExcludes, excludeCaches };
}
