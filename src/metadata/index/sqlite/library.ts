/** Finds the SQLite that native/sqlite.sh has built, and refuses any other. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { getEnvironmentData, isMainThread, setEnvironmentData } from 'node:worker_threads';
import Database from 'better-sqlite3';
import { crashOnBug } from '../../../base/errors.js';
import { loadFailure } from '../../../base/native/load-native.js';
import { packageRoot } from '../../../base/package-root.js';

/** An installation has the module here. */
const INSTALLED = join(packageRoot, 'native/sqlite/build/better_sqlite3.node');
/** A checkout has it in the package's folder. In a bundle, the package's code cannot find it there. */
const IN_PACKAGE = join(packageRoot, 'node_modules/better-sqlite3/build/Release/better_sqlite3.node');
const KEY = 'ostraka-sqlite';

// Two copies of SQLite in one process do not see each other's locks, so the main thread chooses for all threads.
if (isMainThread) setEnvironmentData(KEY, { nativeBinding: existsSync(INSTALLED) ? INSTALLED : IN_PACKAGE });

/** Opens a file with the native module that the main thread has chosen. */
export function openWithLibrary(path: string, options?: Database.Options): Database.Database {
  const binding = getEnvironmentData(KEY) as Pick<Database.Options, 'nativeBinding'>;
  return new Database(path, { ...options, ...binding });
}

type Open = (path: string, options?: Database.Options) => Pick<Database.Database, 'pragma' | 'close'>;

/** Returns true if this SQLite can encrypt. One without a cipher ignores a key, and would write plain text (I13). */
function hasCipher(open: Open): boolean {
  const db = open(':memory:');
  const cipher = db.pragma('cipher', { simple: true });
  db.close();
  return cipher !== undefined;
}

/** A directory can be opened but not read. Older versions of the cipher's layer believe that they have read it. */
function hidesReadErrors(open: Open): boolean {
  try {
    open(import.meta.dirname, { readonly: true }).close();
    return true;
  } catch (error) {
    crashOnBug(error);
    if (error instanceof Database.SqliteError && error.code.startsWith('SQLITE_IOERR')) return false;
    throw error;
  }
}

/**
 * Checks that the loaded SQLite is Ostraka's own build.
 * @throws OperatingError ENOENT unless this SQLite has the cipher and reports failed reads (I8)
 */
export function verifyLibrary(open: Open): void {
  let fault: string | undefined;
  if (!hasCipher(open)) fault = 'has no cipher';
  else if (hidesReadErrors(open)) fault = 'takes a failed read for a success';
  if (fault !== undefined) throw loadFailure('SQLite', new Error(`it is not Ostraka's own build, and ${fault}`));
}
