/** Finds the client behind a connection, and the name under which its address is counted. */
import { must } from '../../../base/assert.js';
import type { RequestPeer } from '../api/caller.js';
import { isWithin, parseNetwork, type Network } from '../policy/scalars.js';
import { S3Error } from '../protocol/errors.js';

/** The trusted proxies that a request may have passed. Real chains have two or three. */
const FORWARDED_HOPS_MAX = 16;

/** Removes the zone and the IPv6 form of an IPv4 address from an address that the kernel has formatted. */
export function plainAddress(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)|%.*$/g, '');
}

/**
 * Returns an IPv4 address itself, and the /64 network of an IPv6 address, since one machine can use all addresses of
 * that.
 */
export function addressGroup(address: string): string {
  return address.includes(':') ? (parseNetwork(address)?.groups.slice(0, 4).join(':') ?? address) : address;
}

/** Parses one element of X-Forwarded-For. Some proxies add the port. */
function hopAddress(text: string): string | undefined {
  const [, bracketed, beforePort, bare] =
    /^(?:\[([\da-f.:]+)\](?::\d+)?|([\d.]+):\d+|([\da-f.:]+))$/i.exec(text.trim()) ?? [];
  const address = bracketed ?? beforePort ?? bare ?? '';
  const groups = parseNetwork(address)?.groups;
  return groups?.length === 2
    ? groups.flatMap((group) => [group >> 8, group & 0xff]).join('.')
    : groups && address.toLowerCase();
}

export class Proxies {
  #networks: readonly Network[] = [];

  constructor(networks?: readonly string[]) {
    this.replace(networks);
  }

  replace(networks: readonly string[] = []): void {
    this.#networks = networks.map((text) => must(parseNetwork(text), 'the settings were validated'));
  }

  has(address: string): boolean {
    const parsed = this.#networks.length === 0 ? undefined : parseNetwork(address);
    return parsed !== undefined && this.#networks.some((network) => isWithin(parsed, network));
  }

  /**
   * Returns the client for which a trusted proxy has sent a request. Each proxy appends the address of its peer, so
   * everything to the left of the last untrusted address may be forged.
   * @throws S3Error if the client's address is malformed, since a policy might allow any address that replaced it
   */
  clientOf(proxy: RequestPeer, headers: ReadonlyMap<string, string>): RequestPeer {
    const hops = headers.get('x-forwarded-for');
    const scheme = headers.get('x-forwarded-proto');
    if (hops === undefined && scheme === undefined) return proxy;
    const last = scheme?.slice(scheme.lastIndexOf(',') + 1);
    const secure = last === undefined ? proxy.secure : last.trim().toLowerCase() === 'https';
    let { address } = proxy;
    for (const [passed, hop] of (hops?.split(',') ?? []).reverse().entries()) {
      const parsed = passed < FORWARDED_HOPS_MAX ? hopAddress(hop) : undefined;
      if (parsed === undefined) {
        throw new S3Error('BadRequest', 'The X-Forwarded-For header has no valid address of the client.');
      }
      address = parsed;
      if (!this.has(address)) break;
    }
    return { address, secure };
  }
}
