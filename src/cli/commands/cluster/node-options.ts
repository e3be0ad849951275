/** The options with which a machine joins a cluster, and the addresses that they give. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { autoClose } from '../../../base/auto-close.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { withoutBrackets } from '../../../base/net/proxies.js';
import { parseDuration } from '../../../base/values/duration.js';
import { parseCount } from '../../../base/values/number.js';
import { LEASE_SECONDS } from '../../../cluster/registry/records.js';
import { DEFAULT_LISTEN, parseListen } from '../../../pool/config/s3-settings.js';
import { refuseValue } from '../../shared/parameters.js';
import { parseServerUrl } from './etcd-options.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export const PEER_PORT = 9400;

type Address = ReturnType<typeof parseListen>;

export const NODE_OPTIONS = {
  '--node <LABEL>': "the machine's name in the cluster (default: the advertised name, or with --etcd the host name)",
  '--zone <LABEL>': 'the rack or site in which the machine stands; a whole zone may fail',
  '--listen <ADDRESS:PORT>': `where to serve S3 (default: ${DEFAULT_LISTEN})`,
  '--cert <FILE>': 'serve S3 over HTTPS with this certificate chain, in PEM',
  '--key <FILE>': "the certificate's private key, in PEM",
} as const;

export const LEASE_OPTION = {
  '--lease <DURATION>': {
    about: 'the longest that a silent leader keeps its partitions',
    default: `${LEASE_SECONDS.usual}s`,
  },
} as const;

export const parseLeaseSeconds = (text: string): number =>
  inRange(text, '--lease', LEASE_SECONDS.min, LEASE_SECONDS.max, (parseDuration(text) ?? 0) / 1000, ' of seconds');

/** Parses the value of an option as a whole number from `min` to `max`. */
export function inRange(
  text: string,
  option: string,
  min: number,
  max: number,
  value = parseCount(text),
  unit = '',
): number {
  if (value !== undefined && Number.isInteger(value) && value >= min && value <= max) return value;
  return refuseValue(option, text, `Give a whole number${unit} from ${min} to ${max}.`);
}

/** Parses the address at which other machines reach this one. @throws OperatingError EINVAL */
export function parseAdvertised(advertise: string, option: string, port = PEER_PORT): Address {
  const url = parseServerUrl(advertise, option, { scheme: 'https', port });
  const advertised = {
    host: withoutBrackets(url.hostname),
    port: Number(url.port || (url.protocol === 'https:' ? 443 : 80)),
  };
  if (['0.0.0.0', '::'].includes(advertised.host)) {
    throw new OperatingError('EINVAL', 'other nodes cannot connect to a wildcard address', {
      hint: "Advertise this machine's own address, and give the wildcard with --peer-listen.",
    });
  }
  return advertised;
}

/** Parses the address on which a node listens for other nodes. @throws OperatingError EINVAL */
export function parsePeerListen(text: string): Address {
  const listen = parseListen(text);
  if (listen.port === 0) refuse('EINVAL', '--peer-listen needs a fixed port');
  return listen;
}

/** Connecting a UDP socket sends nothing, and makes the kernel choose the source address. */
async function sourceAddress({ hostname, port }: URL): Promise<string> {
  const { address, family } = await lookup(withoutBrackets(hostname));
  using socket = autoClose(createSocket(family === 6 ? 'udp6' : 'udp4'));
  socket.connect(Number(port || 443), address);
  await once(socket, 'connect');
  return socket.address().address;
}

/**
 * Returns the address from which this machine reaches these servers. It is a loopback address only if all of them are
 * on this machine.
 * @throws OperatingError EINVAL if it has no route to any
 */
export async function addressTowards(urls: readonly string[]): Promise<string> {
  const found = await Promise.all(urls.map((url) => sourceAddress(new URL(url)).catch(ignoreAsUnknown)));
  const addresses = found.filter((address) => address !== undefined);
  const chosen = addresses.find((address) => !/^(127\.|::1$)/.test(address)) ?? addresses[0];
  if (chosen !== undefined) return chosen;
  return refuse('EINVAL', "this machine's address cannot be determined", 'Give it with --advertise.');
}
