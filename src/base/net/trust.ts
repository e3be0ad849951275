/** Decides whom an outgoing TLS connection trusts. A private authority replaces all others. */
import { X509Certificate } from 'node:crypto';
import { isIP, isIPv6 } from 'node:net';
import {
  checkServerIdentity,
  createSecureContext,
  getCACertificates,
  setDefaultCACertificates,
  type PeerCertificate,
  type SecureContext,
} from 'node:tls';
import { withoutBrackets } from './proxies.js';

type Certificates = Partial<Record<'ca' | 'cert' | 'key', string | Buffer | undefined>>;

let trustsSystem = false;

/** Adds the system's authorities to Node's. That takes tens of milliseconds, so it waits for the first use of TLS. */
export function trustSystem(): void {
  if (!trustsSystem) setDefaultCACertificates([...getCACertificates(), ...getCACertificates('system')]);
  trustsSystem = true;
}

/** Returns the TLS context for an outgoing connection. Without `ca`, it trusts Node's authorities and the system's. */
export function createTrustContext(given: Certificates = {}): SecureContext {
  if (!given.ca) trustSystem();
  return createSecureContext(given);
}

/** The TLS options that name the server and verify its certificate's identity. */
export interface ServerIdentity {
  /** The server name for SNI. Empty for an IP address, which SNI does not allow. */
  readonly servername: string;
  readonly checkServerIdentity: (name: string, certificate: PeerCertificate) => Error | undefined;
}

/**
 * In some releases of Node 26, `checkServerIdentity` matches no IPv6 address
 * (nodejs/node#64144). OpenSSL compares it here, and a mismatch gives the error that Node would.
 */
function checkIPv6(host: string, certificate: PeerCertificate): Error | undefined {
  // A certificate cannot name the zone of a link-local address.
  const address = host.replace(/%.*/, '');
  if (new X509Certificate(certificate.raw).checkIP(address) !== undefined) return undefined;
  const reason = `IP: ${address} is not in the cert's list: ${certificate.subjectaltname ?? ''}`;
  const error = new Error(`Hostname/IP does not match certificate's altnames: ${reason}`);
  return Object.assign(error, { code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
}

/** Returns an error unless the certificate has this name or address. */
export function checkIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  return isIPv6(host) ? checkIPv6(host, certificate) : checkServerIdentity(host, certificate);
}

/** Returns the options that check a certificate against this name or address, whichever name a library passes on. */
export function serverIdentityOptions(hostname: string): ServerIdentity {
  const host = withoutBrackets(hostname);
  return {
    servername: isIP(host) === 0 ? host : '',
    checkServerIdentity: (_, certificate) => checkIdentity(host, certificate),
  };
}
