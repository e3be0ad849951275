/**
 * Finds the mounts that would keep a file system in use after one of its mounts is removed: bind mounts, and the copies
 * in other mount namespaces. The kernel does not refuse such an unmount, so the caller has to look first.
 */
import { readdir, readFile, readlink } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { describeProcess } from '../../base/describe-process.js';
import { orElse } from '../../base/errors.js';
import { mountTable, parseMountTable, type MountEntry } from './mount-table.js';

/** The search ends when it has found this many, which fill a message. */
const NAMED_MAX = 5;

type Table = readonly MountEntry[];

const parentOf = (table: Table, { parentId }: MountEntry): MountEntry | undefined =>
  table.find(({ id }) => id === parentId);

/** Identifies the directory that a mount covers, in the same way for all namespaces. */
const coveredBy = (mount: MountEntry, parent: MountEntry): string =>
  parent.device + join(parent.root, relative(parent.mountpoint, mount.mountpoint));

/**
 * Returns the entries of `table` that certainly outlast the unmount of `mount`, which is listed in `own`. An unmount
 * propagates to the same directory in the peers and slaves of its parent (mount_namespaces(7)), which covers the
 * namespaces of systemd's services.
 */
export function outlasting(mount: MountEntry, own: Table, table: Table): MountEntry[] {
  const source = parentOf(own, mount);
  return table.filter((other) => {
    if (other.device !== mount.device || other.id === mount.id) return false;
    const parent = parentOf(table, other);
    // The table of a process in a chroot omits the parent.
    if (source === undefined || parent === undefined) return false;
    const receives = source.peerGroup !== undefined && (parent.peerGroup === source.peerGroup || parent.isSlave);
    return !receives || coveredBy(other, parent) !== coveredBy(mount, source);
  });
}

/** Describes the other mounts in this process's namespace. */
export async function describeBindMounts(mount: MountEntry): Promise<string[]> {
  const own = await mountTable();
  return outlasting(mount, own, own)
    .slice(0, NAMED_MAX)
    .map(({ mountpoint }) => `at ${mountpoint}`);
}

/** Describes the mounts in the namespaces of other processes. */
export async function describeContainerMounts(mount: MountEntry): Promise<string[]> {
  const own = await mountTable();
  // Every user can read the table of a process, but only its owner can identify the namespace.
  const namespaceOf = (pid: string): Promise<string> => readlink(`/proc/${pid}/ns/mnt`).catch(orElse(pid));
  const seen = new Set([await namespaceOf('self')]);
  const found = new Map<string, string>();
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const namespace = await namespaceOf(pid);
    if (seen.has(namespace)) continue;
    seen.add(namespace);
    const mountinfo = await readFile(`/proc/${pid}/mountinfo`, 'latin1').catch(orElse(''));
    const [other] = outlasting(mount, own, parseMountTable(mountinfo));
    if (other === undefined || found.has(other.id)) continue;
    found.set(other.id, `at ${other.mountpoint} in the mount namespace of ${await describeProcess(Number(pid))}`);
    if (found.size === NAMED_MAX) break;
  }
  return [...found.values()];
}
