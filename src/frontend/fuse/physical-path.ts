/**
 * Resolves the symbolic links in a path as realpath(3) does, but never fails or hangs. The path may lead to a dead or
 * hung mount, or to a disk that is not there. The part that cannot be examined is kept as it is.
 */
import { readlink } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { resultWithin } from '../../base/async/clock.js';
import { probePath } from '../../base/native/native-fuse.js';
import { mountTable } from './mount-table.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The kernel's limit on the links in one path. */
const LINKS_MAX = 40;
/** A mount that does not answer within this time is taken to hang. */
const PROBE_LIMIT_MS = 5000;

/** A path with its symbolic links resolved. */
export interface PhysicalPath {
  readonly path: string;
  /** The symbolic links that were followed, each by its own physical path. */
  readonly links: readonly string[];
}

async function answers(mountpoint: string): Promise<boolean> {
  return (await resultWithin(PROBE_LIMIT_MS, probePath(mountpoint))) !== undefined;
}

/** Returns a function that resolves paths against the current mount table. It probes each mount at most once. */
export async function pathResolver(): Promise<(path: string) => Promise<PhysicalPath>> {
  const table = await mountTable();
  const probes = new Map<string, Promise<boolean>>();

  async function targetOf(path: string): Promise<string | undefined> {
    // A mount point and its parents are known to be no links.
    if (table.some(({ mountpoint }) => join(mountpoint, '/').startsWith(`${path}/`))) return undefined;
    const mount = table.findLast(({ mountpoint }) => mountpoint !== '/' && path.startsWith(`${mountpoint}/`));
    if (mount !== undefined) {
      // A call that hangs in this process would keep it from exiting, so a helper process tries the mount first.
      if (!probes.has(mount.id)) probes.set(mount.id, answers(mount.mountpoint));
      if ((await probes.get(mount.id)) !== true) return undefined;
    }
    return readlink(path).catch(ignoreAsUnknown);
  }

  return async (given) => {
    const links: string[] = [];
    const names = given.split('/');
    let path = isAbsolute(given) ? '/' : process.cwd();
    for (let name = names.shift(); name !== undefined; name = names.shift()) {
      if (name === '..') path = dirname(path);
      if (name === '' || name === '.' || name === '..') continue;
      const next = join(path, name);
      const target = links.length < LINKS_MAX ? await targetOf(next) : undefined;
      if (target === undefined) {
        path = next;
      } else {
        links.push(next);
        names.unshift(...target.split('/'));
        if (isAbsolute(target)) path = '/';
      }
    }
    return { path, links };
  };
}
