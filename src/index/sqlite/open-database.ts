/**
 * Opens an SQLite file. native/sqlite.sh builds better-sqlite3 with a cipher. If npm built it instead, it has none, and the files of an
 * encrypted pool are opened with better-sqlite3-multiple-ciphers, which has the same interface.
 */
import Database from 'better-sqlite3';
import EncryptingDatabase from 'better-sqlite3-multiple-ciphers';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { OperatingError } from '../../base/errors.js';
import { loadFailure } from '../../base/native/load-native.js';
import { nativeRows } from '../../base/native/native-rows.js';

/**
 * Returns the statements that make a new connection encrypt its pages. AEGIS-256 is authenticated, and uses the processor's AES
 * instructions. The prefix "raw:" bypasses the library's derivation of a key from a passphrase.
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
    // Each entry point serves one copy of SQLite. After an upgrade, the new threads of a running daemon may have another than its old ones.
    load(nativeRows().path, db instanceof Database ? 'ostraka_plain_init' : 'ostraka_encrypted_init');
  } catch (error) {
    db.close();
    throw error;
  }
  return db;
}

let cipherLibrary: typeof Database | undefined;

/** An SQLite without a cipher ignores `keyStatements`, and would write plain text (I13). */
function libraryWithCipher(): typeof Database {
  const db = new Database(':memory:');
  const hasCipher = db.pragma('cipher', { simple: true }) !== undefined;
  db.close();
  return hasCipher ? Database : EncryptingDatabase;
}

/** The library reports a missing directory as a TypeError. Here it means that a disk has gone, which is an operating error. */
function connect(path: string, options: Database.Options, encrypted: boolean): Database.Database {
  try {
    return new (encrypted ? (cipherLibrary ??= libraryWithCipher()) : Database)(path, options);
  } catch (error) {
    if (error instanceof TypeError && error.message.includes('the directory does not exist'))
      throw new OperatingError('EIO', error.message, { path, cause: error });
    if (error instanceof Error && /NODE_MODULE_VERSION|Could not locate the bindings|did not self-register/.test(error.message))
      throw loadFailure('SQLite', error);
    throw error;
  }
}
