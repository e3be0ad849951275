/** Finds the address at which the other machines of a cluster can probably reach this one. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { ignoreFailure, OperatingError } from '../../base/errors.js';

/** Connecting a UDP socket sends nothing, and makes the kernel choose the source address. */
async function sourceAddress({ hostname, port }: URL): Promise<string> {
  const { address, family } = await lookup(hostname.replace(/^\[|\]$/g, ''));
  const socket = createSocket(family === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(Number(port || 443), address);
    await once(socket, 'connect');
    return socket.address().address;
  } finally {
    socket.close();
  }
}

/**
 * Returns the address from which this machine reaches these servers. It is a loopback address only if all of them are on this machine.
 * @throws OperatingError EINVAL if it has no route to any
 */
export async function addressTowards(urls: readonly string[]): Promise<string> {
  const found = await Promise.all(urls.map((url) => sourceAddress(new URL(url)).catch(ignoreFailure)));
  const addresses = found.filter((address) => address !== undefined);
  const chosen = addresses.find((address) => !/^(127\.|::1$)/.test(address)) ?? addresses[0];
  if (chosen !== undefined) return chosen;
  throw new OperatingError('EINVAL', "this machine's address cannot be determined", { hint: 'Give it with --advertise.' });
}
