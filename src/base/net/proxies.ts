/** Chooses the proxy for a request from the environment. docs/reference/network.md has the rules. */
import { BlockList, isIP } from 'node:net';
import { refuse } from '../errors.js';

/** Returns true for `localhost` and for loopback addresses. `hostname` has the form that it has in a URL. */
export const isLoopbackHost = (hostname: string): boolean => /^(127(\.\d+){3}|\[::1\]|localhost)$/.test(hostname);

export const withoutBrackets = (hostname: string): string => hostname.replace(/^\[(.*)\]$/, '$1');

/** Returns true if an entry of NO_PROXY covers the host. */
function covers(entry: string, host: string, port: string): boolean {
  const [, pattern = entry, onlyPort = port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (onlyPort !== port || pattern === '') return false;
  if (pattern === '*') return true;
  if (isIP(host) === 0) return `.${host}`.endsWith(pattern.replace(/^\*?\.?/, '.'));
  const [family, bitsMax] = isIP(host) === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const);
  const [network = '', bits = String(bitsMax)] = withoutBrackets(pattern).split('/');
  if (isIP(network) !== isIP(host) || !/^\d+$/.test(bits) || Number(bits) > bitsMax) return false;
  const list = new BlockList();
  list.addSubnet(network, Number(bits), family);
  return list.check(host, family);
}

/**
 * Returns undefined for a direct connection.
 * @throws OperatingError EINVAL, without the value, which may hold a password
 */
export function chooseProxy(origin: string, environment = process.env): URL | undefined {
  const variable = (name: string): string => (environment[name.toLowerCase()] || environment[name] || '').trim();
  const [name, usualPort] = origin.startsWith('https:') ? ['HTTPS_PROXY', '443'] : ['HTTP_PROXY', '80'];
  const value = variable(name);
  if (value === '') return undefined;
  const { hostname, port } = new URL(origin);
  if (isLoopbackHost(hostname) || /^(.*\.localhost|0\.0\.0\.0|\[::\])$/.test(hostname)) return undefined;
  const exceptions = variable('NO_PROXY').split(/[\s,]+/);
  if (exceptions.some((entry) => covers(entry.toLowerCase(), withoutBrackets(hostname), port || usualPort))) {
    return undefined;
  }
  const url = value.includes('://') ? value : `http://${value}`;
  if (/^https?:/i.test(url) && URL.canParse(url)) return new URL(url);
  return refuse('EINVAL', `${name} is not the URL of an HTTP proxy`, 'Give one such as http://proxy.example.com:3128.');
}
