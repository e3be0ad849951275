/**
 * Finds the S3 clients and servers of other projects. The set-up installs current versions from conda-forge into a
 * cache folder, because Debian's clients predate the checksum trailers that clients now send. OSTRAKA_S3_PROGRAMS names
 * another folder of executables.
 */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

const { OSTRAKA_S3_PROGRAMS: given = '', XDG_CACHE_HOME: cache = '' } = process.env;

export const s3ProgramFolder = given || join(cache || join(homedir(), '.cache'), 'ostraka', 's3-programs', 'bin');

export const s3Program = (name: string): string => join(s3ProgramFolder, name);

/** Returns the reason to skip a test, or false if the program is there. */
export function lacksS3Program(name: string): string | false {
  return (
    !existsSync(s3Program(name)) &&
    `${name} is not in ${s3ProgramFolder}: install micromamba, or set OSTRAKA_S3_PROGRAMS`
  );
}
