/** Errors that say what is wrong with one disk. The status shows them beside the disk's name, in their brief form. */
import { OperatingError, type ErrnoName, type ErrorDetail } from '../../../base/errors.js';

/**
 * Returns an error about a disk that is in use.
 * @param fault the rest of a sentence that begins with the disk, such as "stalled"
 */
export function diskError(code: ErrnoName, directory: string, fault: string, detail: ErrorDetail = {}): OperatingError {
  const brief = `its directory ${fault}`;
  return new OperatingError(code, `disk ${directory} ${fault}`, { ...detail, disk: directory, brief });
}

/** Works like `diskError`, for a directory that may not hold a disk of this pool. */
export function directoryError(
  code: ErrnoName,
  directory: string,
  fault: string,
  detail: ErrorDetail = {},
): OperatingError {
  const brief = `its directory ${fault}`;
  return new OperatingError(code, `${directory} ${fault}`, { ...detail, disk: directory, brief });
}
