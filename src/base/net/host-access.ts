/**
 * Finds the authority and the keys with which a host reaches the stores of its cluster. Each host has keys of its own.
 */
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { readAuthorities } from '../crypto/authorities.js';
import { orElse, refuse } from '../errors.js';
import { foldersOf, hostFiles } from '../user-folders.js';

const keysSchema = v.pipe(v.string(), v.parseJson(), v.object({ id: v.string(), secret: v.string() }));

/** @throws OperatingError EACCES if this machine is no host of the cluster */
export async function readHostAccess(
  cluster: string,
): Promise<{ ca: string; keys: { accessKeyId: string; secretAccessKey: string } }> {
  const files = hostFiles(foldersOf(process.env, process.geteuid?.() ?? 0), cluster);
  const found = v.safeParse(keysSchema, await readFile(files.settings, 'utf8').catch(orElse('')));
  if (!found.success) {
    refuse('EACCES', `only a host of cluster "${cluster}" can use this store`, 'Join with an invitation.');
  }
  return {
    ca: await readAuthorities(files.authority),
    keys: { accessKeyId: found.output.id, secretAccessKey: found.output.secret },
  };
}
