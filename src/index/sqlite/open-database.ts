/** Opens an SQLite file. */
import Database from 'better-sqlite3';
import { OperatingError } from '../../base/errors.js';
import { loadFailure } from '../../base/native/load-native.js';

/** The library reports a missing directory as a TypeError. Here it means that a disk has gone, which is an operating error. */
export function openDatabase(path: string, options: Database.Options): Database.Database {
  try {
    return new Database(path, options);
  } catch (error) {
    if (error instanceof TypeError && error.message.includes('the directory does not exist'))
      throw new OperatingError('EIO', error.message, { path, cause: error });
    // The library loads its native module with the first database.
    if (error instanceof Error && /NODE_MODULE_VERSION|Could not locate the bindings|did not self-register/.test(error.message))
      throw loadFailure('better-sqlite3', error);
    throw error;
  }
}
