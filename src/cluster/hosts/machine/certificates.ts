/**
 * Makes the cluster's authority, a host's certificate and the list of revoked ones, with openssl(1).
 *
 * openssl exits with 0 even if a full disk has cut its output file short. No file that it writes is therefore read:
 * each result comes from its standard output, and this module writes the file.
 */
import type { Buffer } from 'node:buffer';
import { execFile } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { DAY_MS } from '../../../base/limits.js';
import { existsOrThrow } from '../../../base/owned-files.js';
import { replacePrivateFile } from '../../../pool/config/folders.js';
import { alternativeName, type Host } from './host.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

/**
 * How long a host's certificate is valid. It is renewed after half of this time, or when a host starts with an older
 * one.
 */
const CERTIFICATE_MS = 365 * DAY_MS;
/** How long the certificate of the cluster's authority is valid. The authority is never replaced. */
const AUTHORITY_MS = 100 * 365 * DAY_MS;
/** Certificates are valid from this long before they were made, for hosts whose clocks lag. */
const BACKDATE_MS = DAY_MS;

type Signer = Pick<Host, 'files'>;
/** The contents of the files in openssl's working directory, by name. */
type Inputs = Readonly<Record<string, string | Buffer>>;

const configuration = (hosts: readonly string[]): string => `
[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = names
crl_extensions = revocations
[revocations]
authorityKeyIdentifier = keyid
[names]
commonName = supplied
[req]
distinguished_name = names
[authority]
basicConstraints = critical, CA:true, pathlen:0
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[host]
basicConstraints = critical, CA:false
keyUsage = critical, digitalSignature
extendedKeyUsage = serverAuth, clientAuth
authorityKeyIdentifier = keyid
subjectAltName = ${hosts.map(alternativeName).join()}
`;

/** Formats a time as YYYYMMDDHHMMSSZ. */
const timeOf = (ms: number): string => new Date(ms).toISOString().replace(/[-:T]|\.\d+/g, '');
/** openssl wants whole bytes without leading zeros, which an id may have. */
const serialOf = (id: string): string => `01${id.toUpperCase()}`;

/** Runs openssl in a temporary directory that holds `inputs`, and returns its standard output. */
async function runOpenssl({ files }: Signer, inputs: Inputs, words: readonly string[]): Promise<Buffer> {
  const cwd = await mkdtemp(join(files.folder, 'signing-'));
  try {
    for (const [name, content] of Object.entries(inputs)) {
      await writeFile(join(cwd, name), content);
    }

    const { stdout } = await promisify(execFile)('openssl', words, { cwd, encoding: 'buffer' }).catch(refuseForOpenssl);
    return stdout;
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}

function refuseForOpenssl(thrown: unknown): never {
  const { code, message } = asOperatingError(thrown);
  if (code === 'ENOENT') refuse(code, 'the program openssl is not installed', 'On Debian, run: apt install openssl');
  refuse('EIO', message.replace(/\s+/g, ' ').trim());
}

/** Replaces the file at `path` with what `make` returns. @throws OperatingError, and then the old file stays */
async function produce(path: string, make: () => Promise<Buffer>): Promise<void> {
  try {
    const content = await make();
    await replacePrivateFile(path, content);
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    throw new OperatingError(code, `${path} could not be made: ${message}`, { hint, cause: thrown });
  }
}

async function ensureKey(path: string): Promise<void> {
  if (await existsOrThrow(path)) return;
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  await replacePrivateFile(path, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
}

/** What differs between the certificate of a host and that of the authority. */
interface Profile {
  readonly path: string;
  /** The path of the private key. */
  readonly key: string;
  readonly name: string;
  readonly serial: string;
  readonly lifeMs: number;
  /** The options of `openssl ca` that choose the issuer. */
  readonly issuer: readonly string[];
}

/** The other members of etcd know a host by its former address until its move is complete. */
function namesOf({ host, formerHost }: Host): string[] {
  return formerHost === undefined ? [host] : [host, formerHost];
}

function certifies(certificate: X509Certificate, host: Host): boolean {
  const covers = (name: string): boolean => {
    const match = isIP(name) === 0 ? certificate.checkHost(name) : certificate.checkIP(name);
    return match !== undefined;
  };
  return certificate.serialNumber === serialOf(host.id) && namesOf(host).every(covers);
}

function hostProfile({ files, name, id }: Host): Profile {
  return {
    path: files.cert,
    key: files.key,
    name,
    serial: serialOf(id),
    lifeMs: CERTIFICATE_MS,
    issuer: ['-cert', files.authority],
  };
}

function authorityProfile({ files, id }: Host): Profile {
  return {
    path: files.authority,
    key: files.authorityKey,
    name: `Ostraka ${id}`,
    serial: '01',
    lifeMs: AUTHORITY_MS,
    issuer: ['-selfsign'],
  };
}

async function certify(host: Host, kind: 'authority' | 'host', nowMs: number): Promise<void> {
  const { files } = host;
  const { path, key, name, serial, lifeMs, issuer } = kind === 'host' ? hostProfile(host) : authorityProfile(host);
  await ensureKey(key);
  const config = configuration(namesOf(host));
  const requesting = ['req', '-config', 'config', '-new', '-key', key, '-subj', `/CN=${name}`];
  const dates = ['-startdate', timeOf(nowMs - BACKDATE_MS), '-enddate', timeOf(nowMs + lifeMs)];
  const signing = [...issuer, '-keyfile', files.authorityKey, '-extensions', kind, ...dates];
  await produce(path, async () => {
    const request = await runOpenssl(host, { config }, requesting);
    const inputs = { config, request, index: '', serial: `${serial}\n` };
    return runOpenssl(host, inputs, ['ca', '-config', 'config', '-batch', '-notext', ...signing, '-in', 'request']);
  });
}

/** Makes the cluster's certificate authority, unless this host has it. */
export async function ensureAuthority(host: Host, nowMs: number): Promise<void> {
  if (!(await existsOrThrow(host.files.authority))) await certify(host, 'authority', nowMs);
}

/**
 * Makes the host's certificate unless it has one with half of its time left. The key stays, so one rename renews the
 * pair.
 */
export async function ensureCertificate(host: Host, nowMs: number): Promise<boolean> {
  const present = await readFile(host.files.cert)
    .then((pem) => new X509Certificate(pem))
    .catch(ignoreOptionalStep);
  if (present !== undefined) {
    const hasBegun = Date.parse(present.validFrom) <= nowMs;
    const leftMs = Date.parse(present.validTo) - nowMs;
    if (hasBegun && leftMs > CERTIFICATE_MS / 2 && certifies(present, host)) return false;
  }

  await certify(host, 'host', nowMs);
  return true;
}

/**
 * Writes the list that etcd consults at each new connection. Since 3.6, etcd reads only DER and version 2, which
 * openssl writes if the list has an extension.
 */
export function revokeHosts(signer: Signer, ids: readonly string[], nowMs: number): Promise<void> {
  const { files } = signer;
  // A line of openssl's database has the state, expiry, revocation (with a two-digit year), serial, file and subject.
  const revokedAt = timeOf(nowMs).slice(2);
  const index = ids.map((id) => `R\t99991231235959Z\t${revokedAt}\t${serialOf(id)}\tunknown\t/CN=${id}\n`).join('');
  const inputs = { config: configuration(['localhost']), index };
  const signing = ['-cert', files.authority, '-keyfile', files.authorityKey];
  const listing = ['ca', '-config', 'config', '-gencrl', '-crldays', '36500', ...signing];
  return produce(files.revoked, async () => {
    const list = await runOpenssl(signer, inputs, listing);
    return runOpenssl(signer, { list }, ['crl', '-in', 'list', '-outform', 'DER']);
  });
}
