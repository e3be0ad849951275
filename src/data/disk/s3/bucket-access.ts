/** Finds the URL and the keys of a bucket. The AWS SDK is loaded only if the address or the caller leaves them open. */
import type { S3Client } from '@aws-sdk/client-s3';
import { LRUCache } from 'lru-cache';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import { Agents } from '../../../base/net/agents.js';
import { followEndpoint, hostOfPrefix, ownStoreSocket } from '../../../base/net/host-access.js';
import { SHARED_READS } from '../../../base/net/shared-reads.js';
import type { StoreAddress } from './address.js';
import type { BucketAccess } from './bucket-http.js';
import type { StoreCredentials } from './credentials.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** An idle connection to the store of a cluster's host is kept for this long. That server waits two minutes. */
const HOST_IDLE_CONNECTION_MS = 90_000;

interface GivenAccess {
  readonly address: string;
  readonly parsed: StoreAddress;
  /** The certificates of `parsed.ca`. */
  readonly ca: string | undefined;
  readonly keys: StoreCredentials | undefined;
}

/** Loads the AWS SDK and creates its client on first use. */
export class LazySdk {
  #client: Promise<S3Client> | undefined;

  constructor(private readonly given: GivenAccess) {}

  client(): Promise<S3Client> {
    const { address, parsed, keys } = this.given;
    this.#client ??= import('./sdk-client.js').then(({ createSdkClient }) => createSdkClient(address, parsed, keys));
    return this.#client;
  }

  close(): void {
    this.#client?.then((client) => client.destroy(), ignoreInCleanup);
  }
}

function locator(parsed: StoreAddress, sdk: LazySdk): BucketAccess['url'] {
  const { endpoint, bucket, style = 'path', cluster, prefix } = parsed;
  if (endpoint === undefined || style !== 'path') {
    return async () => {
      const { buildBucketUrl } = await import('./sdk-client.js');
      return buildBucketUrl(await sdk.client(), parsed);
    };
  }
  const follow = cluster === undefined ? undefined : followEndpoint(cluster, hostOfPrefix(prefix), endpoint);
  return async () => {
    const current = (await follow?.())?.url.href ?? endpoint;
    return new URL(`${current.replace(/\/$/, '')}/${bucket}`);
  };
}

/** A checkpoint opens clients of its own, which would each pay for a TLS handshake. */
const hostAgents = new LRUCache<string, Agents>({ max: POOL_DISKS_MAX });

function agentsOfHost(id: string, ca: string | undefined): Agents {
  const key = `${id} ${ca}`;
  const agents = hostAgents.get(key) ?? new Agents({ ca, idleMs: HOST_IDLE_CONNECTION_MS, onread: SHARED_READS });
  hostAgents.set(key, agents);
  return agents;
}

export function createBucketAccess({ address, parsed, ca, keys }: GivenAccess, sdk: LazySdk): BucketAccess {
  const { region = 'us-east-1', cluster, prefix } = parsed;
  // A host's id is both its access key and the prefix in its store.
  const isOwnStore = cluster !== undefined && hostOfPrefix(prefix) === keys?.accessKeyId;
  return {
    address,
    region,
    ca,
    url: locator(parsed, sdk),
    keys: async () => keys ?? (await sdk.client()).config.credentials(),
    sharedAgents: cluster === undefined ? undefined : agentsOfHost(hostOfPrefix(prefix), ca),
    localSocket: isOwnStore ? ownStoreSocket(cluster) : undefined,
  };
}
