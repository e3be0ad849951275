/**
 * Creates a client of the AWS SDK, which sends no request to a store. It only finds and renews credentials, and knows
 * Amazon's endpoints, so this file is loaded on demand.
 */
import { S3Client } from '@aws-sdk/client-s3';
import { systemClock } from '../../../base/async/clock.js';
import { createSdkAgents } from '../../../base/net/agents.js';
import type { StoreAddress } from './address.js';
import { chooseCredentials, type StoreCredentials } from './credentials.js';

const ignore = (): void => undefined;

/** The SDK adds fields to the object that it gets. */
const copyOf = ({ sessionToken, ...keys }: StoreCredentials) => ({
  ...keys,
  ...(sessionToken !== undefined && { sessionToken }),
});

export function createSdkClient(
  address: string,
  { region = 'us-east-1', profile }: StoreAddress,
  keys: StoreCredentials | undefined,
): S3Client {
  // The SDK's version is fixed, so its notice about the Node releases of later versions does not concern the user.
  process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';
  const credentials = keys ? copyOf(keys) : chooseCredentials(address, profile, region, systemClock);
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  return new S3Client({
    region,
    ...(credentials !== undefined && { credentials }),
    // An address must mean the same on every machine, whatever its AWS configuration is. The mode "auto" would ask the
    // metadata service.
    ignoreConfiguredEndpointUrls: true,
    useDualstackEndpoint: false,
    useFipsEndpoint: false,
    defaultsMode: 'standard',
    maxAttempts: 1,
    retryMode: 'standard',
    logger,
    requestHandler: { ...createSdkAgents(region), logger },
  });
}

/** Returns the URL of the bucket, by Amazon's rules for regions and for names that cannot be a host. */
export function buildBucketUrl(
  { config }: S3Client,
  { bucket, endpoint, region = 'us-east-1', style }: StoreAddress,
): URL {
  const place = { Bucket: bucket, Region: region, Endpoint: endpoint, ForcePathStyle: style === 'path' };
  return config.endpointProvider({ ...place, UseFIPS: false, UseDualStack: false }).url;
}
