/**
 * Lists the IP addresses of this machine. They come from /proc, because `os.networkInterfaces` needs a netlink socket,
 * which the systemd units forbid.
 */
import { readFile } from 'node:fs/promises';
import { ignoreAbsent } from '../expected-errors.js';

/** A leaf of the routing tables is an address, followed by a line for each of its routes. */
const LOCAL_ROUTE = /\|-- ([\d.]+)\n(?: +\/.*\n)*? +\/32 host LOCAL/g;

/** A kernel without IPv6 has no table for it. */
async function readTable(name: string): Promise<string> {
  const text = await readFile(`/proc/self/net/${name}`, 'latin1').catch(ignoreAbsent);
  return text ?? '';
}

function ipv6Address(digits: string): string {
  const groups = digits.replace(/.{4}(?!$)/g, '$&:');
  return new URL(`http://[${groups}]`).hostname.slice(1, -1);
}

/**
 * Resolves with the IP addresses of this machine. Each address has the form that it has in a parsed URL, without
 * brackets.
 */
export async function ownAddresses(): Promise<string[]> {
  const routes = await readTable('fib_trie');
  const interfaces = await readTable('if_inet6');
  const ipv4 = [...routes.matchAll(LOCAL_ROUTE)].map(([, address = '']) => address);
  const ipv6 = [...interfaces.matchAll(/^[\da-f]{32}/gm)].map(([digits]) => ipv6Address(digits));
  return [...new Set([...ipv4, ...ipv6])];
}
