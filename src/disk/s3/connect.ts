/** Creates the client of an S3 store. The AWS SDK is loaded at the first call, so a pool without stores never pays for it. */
import { readAuthorities } from '../../base/crypto/authorities.js';
import type { ObjectClient } from '../object/object-client.js';
import { parseStoreAddress } from './address.js';
import { TIMEOUTS } from './limits.js';

/**
 * Returns a client without contacting the store.
 * @throws OperatingError EINVAL for an invalid address, or the error of reading its `ca` file
 */
export async function connectS3(address: string, timeouts = TIMEOUTS): Promise<ObjectClient> {
  const parsed = parseStoreAddress(address);
  const ca = parsed.ca === undefined ? undefined : await readAuthorities(parsed.ca);
  const { S3ObjectClient } = await import('./s3-client.js');
  return new S3ObjectClient(address, parsed, ca, timeouts);
}
