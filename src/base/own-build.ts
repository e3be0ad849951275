/**
 * Identifies the installed code. The version number cannot, because it stays the same when a checkout is updated and
 * built again.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BUNDLE_FOLDER } from './entry-points.js';

/** The digest of the bundles. It is read while the process loads its code, and before it serves anything. */
export const ownBuild: string = await readFile(join(BUNDLE_FOLDER, 'build-id'), 'utf8');
