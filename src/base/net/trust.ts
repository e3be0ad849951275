/** Decides whom an outgoing TLS connection trusts. A private authority replaces all others. */
import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { isIP, isIPv6 } from 'node:net';
import { join } from 'node:path';
import { checkServerIdentity, createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import { withoutBrackets } from './proxies.js';
import { ignoreOptionalStep } from '../expected-errors.js';

/** The bundles of Debian, Fedora, SUSE and Alpine. */
const BUNDLES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
];
/** OpenSSL uses only the files of a directory that `openssl rehash` has named. */
const HASHED = /^[\da-f]{8}\.\d+$/;

type Certificates = Partial<Record<'ca' | 'cert' | 'key', string | Buffer | undefined>>;
const NONE: Certificates = {};

let installed: ReadonlySet<string> | undefined;
/** Adding the system's authorities to a context takes tens of milliseconds. */
const contexts = new WeakMap<Certificates, SecureContext>();

/** As in OpenSSL, a place that cannot be read adds no authority. */
function readEach(paths: readonly string[], read: (path: string) => string[]): string[] {
  return paths.flatMap((path) => {
    try {
      return read(path);
    } catch (thrown) {
      ignoreOptionalStep(thrown);
      return [];
    }
  });
}

function readInstalled(): Set<string> {
  const { SSL_CERT_FILE: bundle, SSL_CERT_DIR: folders, NODE_EXTRA_CA_CERTS: extra = '' } = process.env;
  const hashedIn = (folder: string): string[] =>
    readdirSync(folder).flatMap((name) => (HASHED.test(name) ? join(folder, name) : []));
  const files = [
    ...(bundle ? [bundle] : BUNDLES),
    ...readEach((folders || '/etc/ssl/certs').split(':'), hashedIn),
    extra,
  ];
  return new Set(
    readEach(
      files,
      (path) => readFileSync(path, 'latin1').match(/-----BEGIN ([A-Z\d ]*CERTIFICATE-----)[^-]+-----END \1/g) ?? [],
    ),
  );
}

/**
 * Returns the TLS context for an outgoing connection. Without `ca`, the context trusts Node's authorities and the
 * system's, which are read once.
 */
export function createTrustContext(given = NONE): SecureContext {
  if (given.ca) return createSecureContext(given);
  const own = given.cert ? given : NONE;
  let trust = contexts.get(own);
  if (trust !== undefined) return trust;
  trust = createSecureContext(own);
  contexts.set(own, trust);
  // The option `ca` would replace Node's authorities, and no public call adds one to a single context.
  for (const pem of (installed ??= readInstalled())) (trust.context as { addCACert(pem: string): void }).addCACert(pem);
  return trust;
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

/** Returns the options that check a certificate against this name or address, whichever name a library passes on. */
export function serverIdentityOptions(hostname: string): ServerIdentity {
  const host = withoutBrackets(hostname);
  const check = isIPv6(host) ? checkIPv6 : checkServerIdentity;
  return {
    servername: isIP(host) === 0 ? host : '',
    checkServerIdentity: (_, certificate) => check(host, certificate),
  };
}
