/** Opens an SQLite file, plain or encrypted. */
import { createRequire } from 'node:module';
import Database from 'better-sqlite3';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import { loadFailure } from '../../../base/native/load-native.js';
import { nativeRows } from '../../../base/native/native-rows.js';
import { binding, hasCipher, sqliteModulePath, verifyLibrary } from './library.js';

/**
 * Returns the statements that make a new connection encrypt its pages. AEGIS-256 is authenticated, and uses the
 * processor's AES instructions. The prefix "raw:" bypasses the library's derivation of a key from a passphrase.
 */
export function keyStatements(keys: PoolKeys): string {
  return `PRAGMA cipher = 'aegis'; PRAGMA algorithm = 'aegis-256'; PRAGMA key = 'raw:${keys.derive('replica').toString('hex')}';`;
}

/** Opens a connection that has the functions of native/io/rows/. */
export function openDatabase(path: string, options: Database.Options, keys?: PoolKeys): Database.Database {
  const db = connect(path, options, keys !== undefined);
  try {
    if (keys !== undefined) db.exec(keyStatements(keys));
    // The declared type lacks the second parameter, the entry point.
    const load: (path: string, entry: string) => unknown = db.loadExtension.bind(db);
    // Each entry point serves one copy of SQLite. After an upgrade, the new threads of a running daemon may have
    // another than its old ones.
    load(nativeRows().path, db instanceof Database ? 'ostraka_plain_init' : 'ostraka_encrypted_init');
  } catch (error) {
    db.close();
    throw error;
  }
  return db;
}

/** The exports of the native module with which the library's JavaScript sets it up. */
type NativeSetUp = Partial<Record<'initialize' | 'setErrorConstructor', unknown>>;

function open(path: string, options?: Database.Options): Database.Database {
  const nativeBinding = binding?.nativeBinding ?? options?.nativeBinding ?? sqliteModulePath('better-sqlite3');
  // The new threads of a running daemon of 0.5.0 or earlier share its module, which is that of better-sqlite3 12.
  const native = createRequire(import.meta.url)(nativeBinding) as NativeSetUp;
  native.initialize ??= native.setErrorConstructor;
  return new Database(path, { ...options, nativeBinding });
}

let verified = false;

function openVerified(path: string, options: Database.Options, encrypted: boolean): Database.Database {
  // Until its restart, the daemon of an earlier release keeps the library that it has loaded.
  if (binding === undefined) {
    const name = encrypted && !hasCipher(open) ? 'better-sqlite3-multiple-ciphers' : 'better-sqlite3';
    return open(path, { ...options, nativeBinding: sqliteModulePath(name) });
  }
  if (!verified) verifyLibrary(open);
  verified = true;
  return open(path, options);
}

/** The library reports a missing directory as a TypeError without a code. */
function isMissingDirectory(error: unknown): error is TypeError {
  return error instanceof TypeError && error.message.includes('the directory does not exist');
}

/** The ways in which the library's native module fails to load share no code. */
function isLoadFailure(error: unknown): error is Error {
  return error instanceof Error && /NODE_MODULE_VERSION|Cannot find module|did not self-register/.test(error.message);
}

/** A missing directory means that a disk has gone, which is an operating error. */
function connect(path: string, options: Database.Options, encrypted: boolean): Database.Database {
  try {
    return openVerified(path, options, encrypted);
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
