/**
 * Names the files that a pool keeps in shared memory, where they survive a daemon crash but not a reboot. A pool and a
 * copy of it have the same id, so each name also holds a key of the pool's definition: KIND-KEY-POOL.
 */
import { Buffer } from 'node:buffer';
import { readdir, readFile, realpath, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { checksum } from '../../base/native/checksums.js';
import { asOperatingError, orElse } from '../../base/errors.js';
import { exists } from '../../base/owned-files.js';
import { journalFolder, type Folders, type PoolIdentity } from './folders.js';

/** The kinds of file that a pool keeps in shared memory. */
export type SharedKind =
  'journal' | 'mount' | 'written' | 'writes' | 'outdated' | 'ghosts' | 'view' | 'working' | 'session' | 'batches';

const KEY_BYTES = 8;

/** Returns the path of one of the pool's files, and creates its directory. */
export async function sharedPath(folders: Folders, { name, poolId }: PoolIdentity, kind: SharedKind): Promise<string> {
  const definition = join(await realpath(folders.config).catch(orElse(folders.config)), name);
  const key = Buffer.from(checksum(Buffer.from(definition))).toString('hex', 0, KEY_BYTES);
  return join(await journalFolder(folders), `${kind}-${key}-${poolId}`);
}

/**
 * Like `sharedPath`, and first adopts the file that a daemon of format version 1 left as KIND-POOL. A file that is
 * still mapped belongs to the running daemon of a copy, and stays. The caller holds the locks of the pool's disks.
 */
export async function adoptSharedPath(folders: Folders, pool: PoolIdentity, kind: SharedKind): Promise<string> {
  const path = await sharedPath(folders, pool, kind);
  const oldPath = join(await journalFolder(folders), `${kind}-${pool.poolId}`);
  if ((await exists(oldPath)) && !(await exists(path)) && !(await isMappedByOther(oldPath))) {
    await rename(oldPath, path).catch((error: unknown) => {
      throw asOperatingError(error, { path: oldPath });
    });
  }
  return path;
}

async function isMappedByOther(path: string): Promise<boolean> {
  for (const pid of await readdir('/proc').catch(orElse([]))) {
    if (!/^\d+$/.test(pid) || Number(pid) === process.pid) continue;
    const mappings = await readFile(`/proc/${pid}/maps`, 'utf8').catch(orElse(''));
    if (mappings.includes(` ${path}\n`)) return true;
  }
  return false;
}
