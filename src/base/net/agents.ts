/** Opens and keeps the connections of all outgoing HTTP, through a proxy where one applies. */
import { Agent as HttpAgent, type AgentOptions as HttpAgentOptions } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import type { OnReadOpts } from 'node:net';
import { ADDRESS_ATTEMPT_MS, CONNECT_MS } from './limits.js';
import { chooseProxy } from './proxies.js';
import { checkIdentity, createTrustContext, serverIdentityOptions, trustSystem } from './trust.js';

/**
 * An idle connection is closed before the server closes it. It is also closed before a stalled request is retried,
 * which needs a new one.
 */
const IDLE_CONNECTION_MS = 2500;

export interface AgentOptions {
  /** The only authorities that a server is checked against, in PEM. */
  readonly ca?: string | undefined;
  readonly onread?: OnReadOpts;
  /** Replaces IDLE_CONNECTION_MS for a server that is known to wait longer. */
  readonly idleMs?: number | undefined;
}

/** Node's rules for NO_PROXY know neither networks nor the subdomains of a name, so `chooseProxy` decides. */
function connectionOptions(origin: string, { onread, idleMs = IDLE_CONNECTION_MS }: AgentOptions): HttpAgentOptions {
  const options = { keepAlive: true, timeout: idleMs, autoSelectFamilyAttemptTimeout: ADDRESS_ATTEMPT_MS, onread };
  const proxy = chooseProxy(origin);
  if (proxy === undefined) return options;
  if (proxy.protocol === 'https:') trustSystem();
  // Node also gives a proxy this time to open a tunnel.
  const timeout = Math.max(idleMs, CONNECT_MS);
  return { ...options, timeout, proxyEnv: { http_proxy: proxy.href, https_proxy: proxy.href } };
}

/** The keep-alive agents of a client, one for each server. Idle connections do not keep the process alive. */
export class Agents {
  readonly #byOrigin = new Map<string, HttpAgent>();

  constructor(private readonly options: AgentOptions = {}) {}

  get all(): HttpAgent[] {
    return [...this.#byOrigin.values()];
  }

  /** @throws OperatingError EINVAL if the variable that names the proxy is not valid */
  of(url: URL): HttpAgent {
    return this.#byOrigin.getOrInsertComputed(url.origin, () => {
      const options = connectionOptions(url.origin, this.options);
      if (url.protocol !== 'https:') return new HttpAgent(options);
      const secureContext = createTrustContext({ ca: this.options.ca });
      return new HttpsAgent({ ...options, ...serverIdentityOptions(url.hostname), secureContext });
    });
  }

  close(): void {
    for (const agent of this.all) agent.destroy();
  }
}

/** Returns the agents with which the AWS SDK fetches temporary keys. The SDK chooses the servers. */
export function createSdkAgents(region: string): Record<'httpAgent' | 'httpsAgent', HttpAgent> {
  const { AWS_ENDPOINT_URL_STS: ofService, AWS_ENDPOINT_URL: ofAll } = process.env;
  const endpoint = URL.parse(ofService ?? ofAll ?? '')?.origin ?? `https://sts.${region}.amazonaws.com`;
  const options = connectionOptions(endpoint, {});
  trustSystem();
  return {
    httpAgent: new HttpAgent(options),
    httpsAgent: new HttpsAgent({ ...options, checkServerIdentity: checkIdentity }),
  };
}
