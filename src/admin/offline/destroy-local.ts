/**
 * Removes what a pool keeps on this machine apart from its disks: state, run files, files in shared memory, and last
 * its definition.
 */
import { lstat, rm, rmdir } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError } from '../../base/errors.js';
import { ignoreCodes, ignoreAbsent, ignoreInCleanup } from '../../base/expected-errors.js';
import { existsOrThrow } from '../../base/owned-files.js';
import { removeDestroyRecord, type DestroyRecord } from '../../pool/config/destroy-record.js';
import {
  daemonPaths,
  poolPaths,
  syncFolder,
  unlinkSocket,
  type Folders,
  type PoolIdentity,
} from '../../pool/config/folders.js';
import { definitionPath } from '../../pool/config/pool-definition.js';
import { adoptSharedPath } from '../../pool/config/shared-files.js';
import { openNativeDirectory } from '../../data/disk/device/native-disk.js';
import { AUDIT_FILE_NAME } from '../monitoring/audit/line.js';
import { EVENT_FILE_NAME, eventFolder } from '../monitoring/events/event-store.js';
import { outagesPath } from '../../pool/members/planned-outages.js';
import { removeMemoryReplica } from '../../pool/memory-replica.js';
import { listOwn, removeOwn, type OwnFileLayout } from '../../pool/offline/own-files.js';
import { removeMountState } from '../../pool/process/takeover.js';

/** A pool's name may contain dots, but no other character that is special in a pattern. */
function literal(name: string): string {
  return name.replaceAll('.', '\\.');
}

function oneOf(...patterns: readonly string[]): RegExp {
  return new RegExp(`^(${patterns.join('|')})$`);
}

async function stateLayout(folders: Folders, pool: PoolIdentity): Promise<OwnFileLayout> {
  const name = literal(pool.name);
  const temporary = '(\\.\\d+\\.new)?';
  // The pools "a" and "a-begun" both use recover-a-begun.ostraka, and it may be the other's only index.
  const isUnique = async (other: string | undefined): Promise<boolean> =>
    other === undefined || !(await existsOrThrow(definitionPath(folders, other)));
  const patterns = [
    `${name}\\.log(\\.1)?`,
    `${literal(basename(outagesPath(folders, pool)))}(\\.new)?`,
    `export-${name}-\\d+\\.ostraka${temporary}`,
    `recover-${name}-lost-files\\.txt`,
  ];
  const shorterName = /^(.+)-begun$/.exec(pool.name)?.[1];
  if (await isUnique(shorterName)) patterns.push(`recover-${name}\\.ostraka${temporary}`);
  if (await isUnique(`${pool.name}-begun`)) patterns.push(`recover-${name}-begun\\.ostraka${temporary}`);
  const auditName = basename(poolPaths(folders, pool.name).audit);
  const eventsName = basename(eventFolder(folders, pool));
  return {
    files: oneOf(...patterns),
    directories: [
      [oneOf(literal(auditName)), { files: AUDIT_FILE_NAME }],
      [oneOf(literal(eventsName)), { files: EVENT_FILE_NAME }],
    ],
  };
}

/** @param root may be a symbolic link, because it is a directory that the operator chose */
async function removeBelow(root: string, layout: OwnFileLayout): Promise<void> {
  await using opened = autoClose(await openNativeDirectory(root).catch(ignoreCodes('ENOENT')));
  if (opened === undefined) return;
  await removeOwn(opened, await listOwn(opened, layout));
}

/**
 * The caller has made sure that no daemon runs, and has emptied the disks. Every step may be repeated.
 * @param hasCopy another pool on this machine has the same id, and so needs the same share of the key for secrets
 */
export async function destroyLocal(
  folders: Folders,
  name: string,
  { poolId, members }: DestroyRecord,
  hasCopy: boolean,
): Promise<void> {
  const pool = { name, poolId };
  const own = poolPaths(folders, name);
  try {
    await rm(await adoptSharedPath(folders, pool, 'journal'), { force: true });
    await removeMountState(folders, pool);
    await removeMemoryReplica(folders, pool);
    // A killed daemon may have used another run directory.
    for (const { socket } of [await daemonPaths(folders, pool), own]) {
      const stats = await lstat(socket).catch(ignoreAbsent);
      if (stats?.isSocket() === true) await rm(socket, { force: true });
      await removeBelow(dirname(socket), {
        files: oneOf(`${literal(name)}\\.pid`),
        directories: [[oneOf(`${literal(name)}\\.opening`), { files: /^ostraka\.lock$/ }]],
      });
    }

    await unlinkSocket(folders, pool);
    const replicas: OwnFileLayout = {
      directories: [[oneOf(poolId), { files: /^working-[\w-]+\.sqlite(\.new)?(-journal|-wal|-shm)?$/ }]],
    };
    await removeBelow(dirname(own.working), { directories: [[oneOf(literal(name)), replicas]] });
    await removeBelow(folders.state, await stateLayout(folders, pool));
    // Ostraka created the directories of these witnesses. One that is not empty stays.
    for (const { directory } of members) {
      if (dirname(directory) === dirname(own.witness)) await rmdir(directory).catch(ignoreInCleanup);
    }

    const configFiles = [`${literal(name)}\\.json\\.\\d+\\.new`, `${literal(name)}\\.alerts(\\.new)?`];
    if (!hasCopy) configFiles.push(`${poolId}\\.share(\\.new)?`);
    await removeBelow(folders.config, { files: oneOf(...configFiles) });
    await rm(definitionPath(folders, name), { force: true });
    await syncFolder(folders.config);
    await removeDestroyRecord(folders, name);
  } catch (error) {
    throw asOperatingError(error, { hint: `Correct the cause, and finish with: ostraka destroy ${name}` });
  }
}
