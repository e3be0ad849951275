/**
 * Identifies the installed code. The version number cannot, because it stays the same when a checkout is updated and
 * built again.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BUNDLE_FOLDER } from './entry-points.js';
import { refuse } from './errors.js';

/** Returns the digest of the bundles that are installed now. */
export function readInstalledBuild(): Promise<string> {
  return readFile(join(BUNDLE_FOLDER, 'build-id'), 'utf8');
}

/** The digest of the bundles. It is read while the process loads its code, and before it serves anything. */
export const ownBuild: string = await readInstalledBuild();

/**
 * Checks that a daemon and its workers run the same code.
 * @param build that of the other side
 * @throws OperatingError EPROTO
 */
export function refuseOtherBuild(build: string | undefined): void {
  if (build === ownBuild) return;
  refuse('EPROTO', 'the installed program has changed since the daemon started', 'Run "ostraka restart POOL".');
}
