/** Opens an SQLite file, plain or encrypted. */
import type Database from 'better-sqlite3';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import { loadFailure } from '../../../base/native/load-native.js';
import { nativeRows } from '../../../base/native/native-rows.js';
import { openWithLibrary, verifyLibrary } from './library.js';

/**
 * Returns the statements that make a new connection encrypt its pages. AEGIS-256 is authenticated, and uses the
 * processor's AES instructions. The prefix "raw:" bypasses the library's derivation of a key from a passphrase.
 */
export function keyStatements(keys: PoolKeys): string {
  return `PRAGMA cipher = 'aegis'; PRAGMA algorithm = 'aegis-256'; PRAGMA key = 'raw:${keys.derive('replica').toString('hex')}';`;
}

/** Opens a connection that has the functions of native/io/rows/. */
export function openDatabase(path: string, options: Database.Options, keys?: PoolKeys): Database.Database {
  const db = connect(path, options);
  try {
    if (keys !== undefined) db.exec(keyStatements(keys));
    // The declared type lacks the second parameter, the entry point.
    const load: (path: string, entry: string) => unknown = db.loadExtension.bind(db);
    load(nativeRows().path, 'ostraka_plain_init');
  } catch (error) {
    db.close();
    throw error;
  }
  return db;
}

let verified = false;

/** The library reports a missing directory as a TypeError without a code. */
function isMissingDirectory(error: unknown): error is TypeError {
  return error instanceof TypeError && error.message.includes('the directory does not exist');
}

/** The ways in which the library's native module fails to load share no code. */
function isLoadFailure(error: unknown): error is Error {
  return error instanceof Error && /NODE_MODULE_VERSION|Cannot find module|did not self-register/.test(error.message);
}

/** A missing directory means that a disk has gone, which is an operating error. */
function connect(path: string, options: Database.Options): Database.Database {
  try {
    if (!verified) verifyLibrary(openWithLibrary);
    verified = true;
    return openWithLibrary(path, options);
  } catch (error) {
    if (isMissingDirectory(error)) {
      throw new OperatingError('EIO', error.message, { path, cause: error });
    }
    if (isLoadFailure(error)) {
      throw loadFailure('SQLite', error);
    }
    throw error;
  }
}
