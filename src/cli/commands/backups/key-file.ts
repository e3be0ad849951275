/** Tells the pool which file holds the key of a backup, so that `doctor` can examine it. */
import { realpath, stat } from 'node:fs/promises';
import { ignoreFailure, isErrno } from '../../../base/errors.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { pathOfFile } from '../../input/saved-file.js';
import type { CommandSession } from '../../shared/command.js';

/** Returns undefined for a pipe, and if the daemon may run on another machine. */
async function lastingPath(
  { remote, folders, pool }: CommandSession,
  file: string | undefined,
): Promise<string | undefined> {
  const given = file === undefined ? undefined : pathOfFile(file);
  if (remote || given === undefined) return undefined;
  const { cluster } = await readDefinition(folders, pool);
  const found = await stat(given);
  return cluster === undefined && found.isFile() ? realpath(given) : undefined;
}

/** Sends a request with the field `keyFile`, or without it if the daemon is of an earlier release. */
export async function withKeyFile<T>(
  session: CommandSession,
  file: string | undefined,
  send: (keyFile: string | undefined) => Promise<T>,
): Promise<T> {
  const path = await lastingPath(session, file).catch(ignoreFailure);
  return send(path).catch((thrown: unknown) => {
    if (path === undefined || !isErrno(thrown, 'EPROTO')) throw thrown;
    return send(undefined);
  });
}
