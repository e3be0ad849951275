/**
 * Notices that the disk at a backup's address has come, gone or been exchanged. It looks only at what the kernel has
 * cached, so a disk can spin down. A run then finds out whose disk it is.
 */
import { orElse } from '../../../base/errors.js';
import { HeldDirectory } from '../../../data/disk/device/held-directory.js';
import { isInsideDirectory } from '../../../data/disk/object/directory-address.js';
import { findMountOfPath, mountTable } from '../../../frontend/fuse/mount-table.js';
import type { Backup } from '../common/definitions.js';
import type { BackupWork } from '../common/backup-context.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const ABSENT = '';

async function headerMark(address: string, { clock, signal }: BackupWork): Promise<string> {
  const directory = await HeldDirectory.open(address, clock, signal);
  const close = (): void => directory.close();
  signal.addEventListener('abort', close);
  try {
    const names = await directory.names('');
    const header = names.sort().find((name) => name.startsWith('ostraka-backup.'));
    return header === undefined ? ABSENT : JSON.stringify(await directory.stat(header));
  } finally {
    signal.removeEventListener('abort', close);
    close();
  }
}

/** Returns a text that differs from disk to disk, or undefined if it would take an automounter to tell. */
async function markOf(address: string, work: BackupWork): Promise<string | undefined> {
  const mounts = await mountTable();
  // Each look would keep an automounted disk from being unmounted.
  const isAutomounted = mounts.some(
    ({ type, mountpoint }) => type === 'autofs' && isInsideDirectory(address, mountpoint),
  );
  if (!isAutomounted) return headerMark(address, work).catch(orElse(ABSENT));
  const mount = findMountOfPath(mounts, address);
  return mount?.type === 'autofs' ? undefined : mount?.device;
}

export class BackupDiskWatch {
  readonly #marks = new Map<string, string>();
  readonly #looking = new Set<string>();

  /** Returns true if the disk is not as at the last look, or at first as at the last run. */
  async hasChanged({ name, target, isAway = false }: Backup, work: BackupWork): Promise<boolean> {
    if (this.#looking.has(name)) return false;
    this.#looking.add(name);
    const mark = await markOf(target.address, work).catch(ignoreAsUnknown);
    this.#looking.delete(name);
    if (mark === undefined || work.signal.aborted) return false;
    const before = this.#marks.get(name);
    this.#marks.set(name, mark);
    return before === undefined ? isAway !== (mark === ABSENT) : before !== mark;
  }

  forget(name: string): void {
    this.#marks.delete(name);
  }
}
