/**
 * Finds the authority and the keys with which a host reaches the stores of its cluster. Each host has keys of its own.
 */
import { readFile } from 'node:fs/promises';
import { isIPv6 } from 'node:net';
import * as v from 'valibot';
import { systemClock } from '../async/clock.js';
import { readAuthorities } from '../crypto/authorities.js';
import { refuse } from '../errors.js';
import { ignoreAbsent, ignoreCodes, ignoreUntilRetry } from '../expected-errors.js';
import { resolveUserFolders, hostFiles, type HostFiles } from '../user-folders.js';

const keysSchema = v.pipe(v.string(), v.parseJson(), v.object({ id: v.string(), secret: v.string() }));

const placeSchema = v.object({ id: v.string(), host: v.string(), port: v.number() });
const listSchema = v.pipe(v.string(), v.parseJson(), v.object({ hosts: v.array(placeSchema) }));

/** A host serves its store on the third of its ports. */
export const STORE_PORT_OFFSET = 2;

const filesOf = (cluster: string): HostFiles =>
  hostFiles(resolveUserFolders(process.env, process.geteuid?.() ?? 0), cluster);

/** Returns the path of the Unix socket of this host's own store. */
export const ownStoreSocket = (cluster: string): string => filesOf(cluster).storeSocket;

const LIST_REREAD_MS = 1000;

/** Returns the id of the host whose store has this prefix. */
export const hostOfPrefix = (prefix: string): string => prefix.replace(/\/.*/, '');

/** Returns where a host serves its store now, if this machine's copy of the list of hosts tells that. */
async function currentEndpoint(cluster: string, hostId: string): Promise<string | undefined> {
  const text = await readFile(filesOf(cluster).hosts, 'utf8').catch(ignoreAbsent);
  const list = v.safeParse(listSchema, text);
  const place = list.success ? list.output.hosts.find(({ id }) => id === hostId) : undefined;
  if (place === undefined) return undefined;
  const host = isIPv6(place.host) ? `[${place.host}]` : place.host;
  return `https://${host}:${place.port + STORE_PORT_OFFSET}`;
}

/** Returns a function that tells a store's present endpoint. A client may outlive the address of that host. */
export function followEndpoint(cluster: string, hostId: string, first: string): () => Promise<{ url: URL }> {
  let endpoint = Promise.resolve(first);
  let readMs = -Infinity;
  return async () => {
    const nowMs = systemClock.monotonicMs();
    if (nowMs - readMs >= LIST_REREAD_MS) {
      readMs = nowMs;
      endpoint = endpoint.then(
        async (last) => (await currentEndpoint(cluster, hostId).catch(ignoreUntilRetry)) ?? last,
      );
    }
    return { url: new URL(await endpoint) };
  };
}

/**
 * Reads the cluster's certificate authority and this host's access keys.
 * @throws OperatingError EACCES if this machine is no host of the cluster, or the error of reading its files
 */
export async function readHostAccess(
  cluster: string,
): Promise<{ ca: string; keys: { accessKeyId: string; secretAccessKey: string } }> {
  const files = filesOf(cluster);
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
