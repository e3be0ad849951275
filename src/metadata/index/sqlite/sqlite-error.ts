/** Converts SQLite's errors to operating errors, and classifies them. */
import { crashOnBug, OperatingError, type ErrnoName, type ErrorDetail } from '../../../base/errors.js';

/** The file does not hold what was written to it. A retry cannot help. */
export class DamagedFileError extends Error {
  override readonly name = 'DamagedFileError';
}

/** The source file of a copy is damaged. */
export class DamagedSourceError extends Error {
  override readonly name = 'DamagedSourceError';
}

function codeOf(thrown: unknown): string {
  const code = (thrown as { code?: unknown } | null)?.code;
  return typeof code === 'string' ? code : '';
}

/**
 * Returns whether the file can no longer be trusted after this error. That holds for damage, and for a failed write or
 * sync, which leaves the disk's content unknown. It does not hold for a full disk, because SQLite rolls back.
 */
export function isDamage(thrown: unknown): boolean {
  const code = codeOf(thrown);
  return (
    thrown instanceof DamagedFileError ||
    /^SQLITE_(CORRUPT|NOTADB|IOERR|SCHEMA|MISMATCH|CONSTRAINT)/.test(code) ||
    hasDamagedSchema(thrown)
  );
}

/**
 * A flipped bit in the header or in the stored schema can leave a file that SQLite opens, and on which our statements
 * make no sense. SQLite has only its generic code for that, so the message decides.
 */
function hasDamagedSchema(thrown: unknown): boolean {
  return (
    codeOf(thrown) === 'SQLITE_ERROR' &&
    /^(no such (table|column|index)|unsupported file format)/.test((thrown as Error).message)
  );
}

/**
 * Returns whether the disk refused a write. The file is still readable, because SQLite rolls back to the last commit.
 */
export function isRefusal(thrown: unknown): boolean {
  return /^SQLITE_(READONLY|IOERR_(WRITE|TRUNCATE|FSYNC|SHMSIZE))/.test(codeOf(thrown));
}

/** Returns the errno for an error of SQLite or of a file call. */
export function sqliteErrno(thrown: unknown): ErrnoName {
  if (thrown instanceof OperatingError) return thrown.code;
  crashOnBug(thrown);
  const code = codeOf(thrown);
  if (code === 'SQLITE_FULL' || code === 'ENOSPC') return 'ENOSPC';
  if (code.startsWith('SQLITE_READONLY') || code === 'EROFS') return 'EROFS';
  if (code.startsWith('SQLITE_BUSY') || code.startsWith('SQLITE_LOCKED')) return 'EBUSY';
  if (code === 'SQLITE_PERM' || code === 'EACCES' || code === 'EPERM') return 'EACCES';
  if (code === 'ENOENT' || code === 'EMFILE' || code === 'ENFILE') return code;
  return 'EIO';
}

/** Wraps an error of SQLite or of a file call. A programmer error ends the process. */
export function asIndexError(thrown: unknown, detail: ErrorDetail): OperatingError {
  if (thrown instanceof OperatingError) return thrown;
  return new OperatingError(sqliteErrno(thrown), thrown instanceof Error ? thrown.message : String(thrown), {
    ...detail,
    cause: thrown,
  });
}
