/** Converts the paths that `ostraka snapshot restore` is given into names from the pool's root. */
import { isAbsolute, join, posix, resolve } from 'node:path';
import { OperatingError } from '../../base/errors.js';
import { exists } from '../../config/folders.js';
import { SNAPSHOTS_NAME } from '../../frontend/fuse/session/snapshot-directory.js';
import { CONTROL_NAME } from '../../namespace/api/namespace.js';
import { pathResolver } from '../shared/physical-path.js';

const namesOf = (path: string): string[] => path.split('/').filter((name) => name !== '' && name !== '.');

/**
 * Returns the names below the mount point, or undefined if the path does not lead there. Links are followed only on the way to the mount:
 * those in it may differ from the snapshot's.
 */
async function belowMount(text: string, mountpoint: string): Promise<string[] | undefined> {
  const [physical, names] = [await pathResolver(), namesOf(resolve(text))];
  for (let count = 1; count <= names.length; count++) {
    const { path } = await physical(join('/', ...names.slice(0, count)));
    if (`${path}/`.startsWith(`${mountpoint}/`)) return [...namesOf(path.slice(mountpoint.length)), ...names.slice(count)];
  }
  return undefined;
}

/** @throws OperatingError EINVAL */
async function inPool(text: string, mountpoint: string | undefined): Promise<{ names: string[]; mounted: boolean }> {
  if (text === '') throw new OperatingError('EINVAL', 'the path is empty', { hint: 'Write / for the entire pool.' });
  const below = mountpoint === undefined ? undefined : await belowMount(text, mountpoint);
  const names = below ?? namesOf(posix.normalize(text));
  if (names[0] === '..') throw new OperatingError('EINVAL', `${text} is outside the pool`, { path: text });
  return { names, mounted: below !== undefined };
}

/** Returns the path to restore, which may also be given in the snapshot's directory. @throws OperatingError EINVAL */
export async function sourceNames(text: string, mountpoint: string | undefined, snapshot: string): Promise<string[]> {
  const { names } = await inPool(text, mountpoint);
  const [control, snapshots, name, ...inside] = names;
  if (control !== CONTROL_NAME) return names;
  if (snapshots === SNAPSHOTS_NAME && name === snapshot) return inside;
  throw new OperatingError('EINVAL', `${text} is not in snapshot "${snapshot}"`, { path: text });
}

/** Returns the path that `--to` names. @throws OperatingError EINVAL */
export async function targetNames(text: string, mountpoint: string | undefined): Promise<string[]> {
  const { names, mounted } = await inPool(text, mountpoint);
  const [first] = names;
  if (first === CONTROL_NAME) throw new OperatingError('EINVAL', `nothing can be restored into ${CONTROL_NAME}`, { path: text });
  // The user who writes "--to /tmp/old" expects the machine's /tmp, and would not find the files in the pool's.
  if (!mounted && isAbsolute(text) && first !== undefined && (await exists(`/${first}`)))
    throw new OperatingError('EINVAL', `${text} is outside the pool`, {
      hint: `To copy files out of the pool, use cp on ${CONTROL_NAME}/${SNAPSHOTS_NAME}. For that path inside the pool, omit the first slash.`,
    });
  return names;
}
