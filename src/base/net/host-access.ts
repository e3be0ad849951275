/**
 * Finds the authority and the keys with which a host reaches the stores of its cluster. Each host has keys of its own.
 */
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { readAuthorities } from '../crypto/authorities.js';
import { refuse } from '../errors.js';
import { ignoreCodes } from '../expected-errors.js';
import { foldersOf, hostFiles } from '../user-folders.js';

const keysSchema = v.pipe(v.string(), v.parseJson(), v.object({ id: v.string(), secret: v.string() }));

/** @throws OperatingError EACCES if this machine is no host of the cluster, or the error of reading its files */
export async function readHostAccess(
  cluster: string,
): Promise<{ ca: string; keys: { accessKeyId: string; secretAccessKey: string } }> {
  const files = hostFiles(foldersOf(process.env, process.geteuid?.() ?? 0), cluster);
  const settings = await readFile(files.settings, 'utf8').catch(ignoreCodes('ENOENT', 'ENOTDIR', 'EACCES'));
  const found = v.safeParse(keysSchema, settings);
  if (!found.success) {
    refuse('EACCES', `only a host of cluster "${cluster}" can use this store`, 'Join with an invitation.');
  }
  return {
    ca: await readAuthorities(files.authority),
    keys: { accessKeyId: found.output.id, secretAccessKey: found.output.secret },
  };
}
