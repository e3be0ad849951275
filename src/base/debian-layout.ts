/** The paths of the Debian package that the program itself needs. src/packaging/README.md explains the layout. */
import { packageRoot } from './package-root.js';

export const DEBIAN_FOLDER = '/usr/lib/ostraka';

/** Runs the command of the installed version. */
export const DEBIAN_COMMAND = '/usr/bin/ostraka';

/** Runs the daemon of the installed version. */
export const DEBIAN_DAEMON = `${DEBIAN_FOLDER}/current/daemon`;

/**
 * True if this program came from the package. Its own files are then deleted after an upgrade, so it must not record
 * their paths.
 */
export const isDebianPackage: boolean = packageRoot.startsWith(`${DEBIAN_FOLDER}/`);
