/**
 * Creates the client of an S3 store. Its code is loaded at the first call, so a pool without stores never pays for
 * it.
 */
import { readAuthorities } from '../../../base/crypto/authorities.js';
import { readHostAccess } from '../../../base/net/host-access.js';
import { parseStoreAddress } from './address.js';
import type { StoreCredentials } from './credentials.js';
import { TIMEOUT_MS } from './limits.js';
import type { VersionedClient } from './versioned-client.js';

let poolTimeoutMs = (): number => TIMEOUT_MS;

/**
 * Sets the time-out of all stores whose addresses have none. A process opens one pool, which passes its setting here.
 */
export function followStoreTimeout(timeoutMs: () => number): void {
  poolTimeoutMs = timeoutMs;
}

export const storeTimeoutMs = (): number => poolTimeoutMs();

/** Works like `connectS3` for a pool that another process has opened, whose setting is `timeoutMs`. */
export async function connectWithPoolTimeout(address: string, timeoutMs: number): Promise<VersionedClient> {
  return connectS3(address, parseStoreAddress(address).timeoutMs ?? timeoutMs);
}

/**
 * Returns a client without contacting the store.
 * @throws OperatingError EINVAL for an invalid address, or the error of reading its `ca` file
 */
export async function connectS3(
  address: string,
  timeoutMs?: number,
  keys?: StoreCredentials,
): Promise<VersionedClient> {
  const parsed = parseStoreAddress(address);
  const host = parsed.cluster === undefined ? undefined : await readHostAccess(parsed.cluster);
  const ca = parsed.ca === undefined ? host?.ca : await readAuthorities(parsed.ca);
  // Loading the SDK must not count toward the time limit of the first request.
  if (host === undefined) await import('./sdk-client.js');
  const { S3ObjectClient } = await import('./s3-client.js');
  return new S3ObjectClient(
    address,
    parsed,
    ca,
    () => timeoutMs ?? parsed.timeoutMs ?? poolTimeoutMs(),
    keys ?? host?.keys,
  );
}
