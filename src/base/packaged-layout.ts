/**
 * The paths of the Debian package and of the archive that the program itself needs. src/packaging/README.md explains
 * the layout.
 */
import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { packageRoot } from './package-root.js';

export const DEBIAN_FOLDER = '/usr/lib/ostraka';
export const DEBIAN_COMMAND = '/usr/bin/ostraka';

/** The scripts that run whichever version is installed. */
export interface Launchers {
  readonly command: string;
  readonly daemon: string;
}

function findLaunchers(): Launchers | undefined {
  const copies = dirname(packageRoot);
  if (basename(copies) !== 'copies' || !existsSync(join(packageRoot, 'daemon'))) return undefined;
  const folder = dirname(copies);
  const inArchive = join(folder, 'bin/ostraka');
  const isDebianPackage = folder === DEBIAN_FOLDER && !existsSync(inArchive);
  return { command: isDebianPackage ? DEBIAN_COMMAND : inArchive, daemon: join(folder, 'current/daemon') };
}

/**
 * The paths that start the command and the daemon, if this program came from the Debian package or the archive. The
 * program's own files are then deleted after an upgrade, so it must not record their paths.
 */
export const launchers: Launchers | undefined = findLaunchers();
