/** Tells the pool which file holds the key of a backup, so that `doctor` can examine it. */
import { realpath, stat } from 'node:fs/promises';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { pathOfFile } from '../../input/saved-file.js';
import type { CommandSession } from '../../shared/command.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';

/** Returns the real path of a key file. Returns undefined for a pipe, and if the daemon may run on another machine. */
export async function lastingKeyPath(
  { remote, folders, pool }: CommandSession,
  file: string | undefined,
): Promise<string | undefined> {
  const given = file === undefined ? undefined : pathOfFile(file);
  if (remote || given === undefined) return undefined;
  const { cluster } = await readDefinition(folders, pool);
  const found = await stat(given).catch(ignoreAbsent);
  return cluster === undefined && found?.isFile() === true ? realpath(given).catch(ignoreAbsent) : undefined;
}
