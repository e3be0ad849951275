/** Decides whom an outgoing TLS connection trusts. A private authority replaces all others. */
import { readdirSync, readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { checkServerIdentity, createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import { ignoreFailure } from '../errors.js';
import { withoutBrackets } from './proxies.js';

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
      ignoreFailure(thrown);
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

/** Without `ca`, the context trusts Node's authorities and the system's, which are read once. */
export function trustOf(given = NONE): SecureContext {
  if (given.ca) return createSecureContext(given);
  const own = given.cert ? given : NONE;
  let trust = contexts.get(own);
  if (trust !== undefined) return trust;
  trust = createSecureContext(own);
  contexts.set(own, trust);
  // The option `ca` would replace Node's authorities, and Node 20 has no public call that adds one.
  for (const pem of (installed ??= readInstalled())) (trust.context as { addCACert(pem: string): void }).addCACert(pem);
  return trust;
}

export interface Identity {
  /** It is empty for an IP address, which TLS does not allow here. */
  readonly servername: string;
  readonly checkServerIdentity: (name: string, certificate: PeerCertificate) => Error | undefined;
}

/** Returns the options that check a certificate against this name or address, whichever name a library passes on. */
export function identityOf(hostname: string): Identity {
  const host = withoutBrackets(hostname);
  return {
    servername: isIP(host) === 0 ? host : '',
    checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
  };
}
