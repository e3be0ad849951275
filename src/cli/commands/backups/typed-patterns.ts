/**
 * Turns a pattern as it was typed into a line of a .gitignore file at the root of the pool. A pattern that begins like
 * a path of this machine names the same place as it does after `--path`.
 */
import { posix } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import type { LocatedPath, PathHome } from '../../shared/cluster-paths.js';
import { inPool, type MountView } from '../../shared/path-on-pool.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const WILDCARD = /[*?[\\]/;

/** The name of a directory is no pattern. */
const escaped = (name: string): string => name.replace(/[*?[\\]| $/g, '\\$&');

/** Converts a pattern that is a path. The names that were not typed are those of directories. */
async function fromPath(path: string, typed: readonly string[], mounts: readonly MountView[]): Promise<LocatedPath> {
  const { names, home } = await inPool(path, mounts);
  const firstTyped = names.findLastIndex((name, at) => name !== typed.at(at - names.length)) + 1;
  return { names: names.map((name, at) => (at < firstTyped ? escaped(name) : name)), home };
}

/** In a folder of the mount, `a/b` begins at the root for git, but looks like a path from that folder. */
async function refuseAmbiguous(typed: string, names: readonly string[], mounts: readonly MountView[]): Promise<void> {
  const [first = '*'] = names;
  if (WILDCARD.test(first)) return;
  const here = await inPool('.', mounts).catch(ignoreAsUnknown);
  if (here === undefined || here.names.length === 0 || !(await exists(first))) return;
  const rest = names.join('/');
  refuse(
    'EINVAL',
    `the pattern "${typed}" may begin in this directory or at the root of the pool`,
    `Write ./${rest} for the former, /${rest} for the latter, or **/${rest} for any depth.`,
  );
}

/** Returns the form in which a typed pattern is stored. @throws OperatingError EINVAL */
export async function storedPattern(
  typed: string,
  mounts: readonly MountView[],
): Promise<{ pattern: string; home?: PathHome | undefined }> {
  const negation = typed.startsWith('!') ? '!' : '';
  const path = typed.slice(negation.length);
  const parts = path.split('/').filter((name) => name !== '');
  const isDotted = /^\.\.?(\/|$)/.test(path);
  const isAbsolute = path.startsWith('/');
  if (parts.length === 0 || (parts.length === 1 && !isDotted && !isAbsolute)) {
    return { pattern: typed.replace(/(?<!\/)\/+$/, '/') };
  }

  const cleaned = posix.normalize(path);
  const cleanedNames = cleaned.split('/').filter((name) => name !== '' && name !== '.');
  let names = cleanedNames;
  let start = '/';
  let home: PathHome | undefined;
  if (isAbsolute || isDotted || cleanedNames[0] === '..') {
    // Outside the mount, `.` stands for the root of the pool.
    ({ names, home } = await fromPath(cleaned, cleanedNames, mounts));
  } else {
    await refuseAmbiguous(typed, names, mounts);
    if (names.length > 1) start = '';
  }
  if (names.length === 0) refuse('EINVAL', `the pattern "${typed}" stands for the whole pool`);
  const end = path.endsWith('/') ? '/' : '';
  return { pattern: `${negation}${start}${names.join('/')}${end}`, home };
}
