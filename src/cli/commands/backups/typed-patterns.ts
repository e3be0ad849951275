/**
 * Turns a pattern as it was typed into a line of a .gitignore file at the root of the pool. A pattern that begins like
 * a path of this machine names the same place as it does after `--path`.
 */
import { posix } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { inPool } from '../../shared/path-on-pool.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const WILDCARD = /[*?[\\]/;

/** The name of a directory is no pattern. */
const escaped = (name: string): string => name.replace(/[*?[\\]| $/g, '\\$&');

/** Returns the names from the pool's root for a pattern that begins with `.` or `..`. */
async function fromWorkingDirectory(names: readonly string[], mountpoint: string | undefined): Promise<string[]> {
  const ups = names.filter((name) => name === '..');
  const base = await inPool(posix.join('.', ...ups), mountpoint).catch(ignoreAsUnknown);
  if (base?.mounted === true) return [...base.names.map(escaped), ...names.slice(ups.length)];
  // The pattern may still lead into the mount. Otherwise `.` stands for the root of the pool.
  const whole = await inPool(posix.join('.', ...names), mountpoint);
  return whole.names;
}

/** In a folder of the mount, `a/b` begins at the root for git, but looks like a path from that folder. */
async function refuseAmbiguous(typed: string, names: readonly string[], mountpoint: string | undefined): Promise<void> {
  const [first = '*'] = names;
  if (WILDCARD.test(first)) return;
  const here = await inPool('.', mountpoint).catch(ignoreAsUnknown);
  if (here === undefined || here.names.length === 0 || !(await exists(first))) return;
  const rest = names.join('/');
  refuse(
    'EINVAL',
    `the pattern "${typed}" may begin in this directory or at the root of the pool`,
    `Write ./${rest} for the former, /${rest} for the latter, or **/${rest} for any depth.`,
  );
}

/** Returns the form in which a typed pattern is stored. @throws OperatingError EINVAL */
export async function storedPattern(typed: string, mountpoint: string | undefined): Promise<string> {
  const negation = typed.startsWith('!') ? '!' : '';
  const path = typed.slice(negation.length);
  const parts = path.split('/').filter((name) => name !== '');
  const isDotted = /^\.\.?(\/|$)/.test(path);
  const isAbsolute = path.startsWith('/');
  if (parts.length === 0 || (parts.length === 1 && !isDotted && !isAbsolute)) return typed.replace(/\/+$/, '/');

  const cleaned = posix.normalize(path);
  const cleanedNames = cleaned.split('/').filter((name) => name !== '' && name !== '.');
  let names = cleanedNames;
  let start = '/';
  if (isAbsolute) {
    ({ names } = await inPool(cleaned, mountpoint));
  } else if (isDotted || cleanedNames[0] === '..') {
    names = await fromWorkingDirectory(cleanedNames, mountpoint);
  } else {
    await refuseAmbiguous(typed, names, mountpoint);
    if (names.length > 1) start = '';
  }
  if (names.length === 0) refuse('EINVAL', `the pattern "${typed}" stands for the whole pool`);
  const end = path.endsWith('/') ? '/' : '';
  return `${negation}${start}${names.join('/')}${end}`;
}
