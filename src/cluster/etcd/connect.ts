/** Checks a machine's settings for etcd, reads its certificates and password, and creates the client. */
import { Buffer } from 'node:buffer';
import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import { systemClock, type Clock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { printable } from '../../base/printable.js';
import type { EtcdSettings } from '../api/etcd-settings.js';
import type { KeyValueStore } from '../api/key-value.js';
import { clusterPrefix, CONFIG_KEY } from '../api/keys.js';
import { Endpoint, type Access } from './endpoint.js';
import { Endpoints } from './endpoints.js';
import { EtcdStore } from './etcd-store.js';
import { expectStraySockets } from '../../base/async/stray-sockets.js';

export interface EtcdOptions {
  readonly clock?: Clock;
  readonly log?: Log;
}

/** Returns the URL with an explicit port. A message does not repeat a URL that may hold a password. */
function checkedUrl(text: string): string {
  if (text.includes('@'))
    refuse('EINVAL', 'an etcd endpoint must not contain a user or password; use --etcd-user and --etcd-password-file');
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !['http:', 'https:'].includes(url.protocol) || url.pathname !== '/' || url.search !== '' || url.hash !== '')
    refuse('EINVAL', `the etcd endpoint "${printable(text)}" is not of the form http://HOST:PORT or https://HOST:PORT`);
  // The URL parser drops a port that is the scheme's default.
  return `${url.protocol}//${url.hostname}:${url.port || (/:(80|443)\/?$/.exec(text)?.[1] ?? '2379')}`;
}

async function read(what: string, path: string | undefined): Promise<Buffer | undefined> {
  if (path === undefined) return undefined;
  return readFile(path).catch((thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    throw new OperatingError(code, `cannot read etcd's ${what}: ${message}`, { path });
  });
}

async function readTls({ caFile, certFile, keyFile }: EtcdSettings, secure: boolean): Promise<Access['tls']> {
  if ((caFile ?? certFile ?? keyFile) === undefined) return undefined;
  if (!secure) refuse('EINVAL', 'certificates for etcd need endpoints that begin with https://');
  if ((certFile === undefined) !== (keyFile === undefined)) refuse('EINVAL', 'give --etcd-cert and --etcd-key together');
  const [ca, cert, key] = [await read('CA file', caFile), await read('client certificate', certFile), await read('client key', keyFile)];
  if (ca?.includes('-----BEGIN ') === false) refuse('EINVAL', `${caFile ?? ''} holds no certificate in PEM format`);
  try {
    createSecureContext({ ca, cert, key });
  } catch (thrown) {
    refuse('EINVAL', `${certFile ?? ''} and ${keyFile ?? ''} are not a certificate and its key: ${asOperatingError(thrown).message}`);
  }
  // Without a CA file, gRPC trusts the system's authorities. The types of etcd3 do not allow for that.
  return { rootCertificate: ca, certChain: cert, privateKey: key } as Access['tls'];
}

async function readLogin({ user, passwordFile }: EtcdSettings): Promise<Access['login']> {
  if ((user === undefined) !== (passwordFile === undefined)) refuse('EINVAL', 'give --etcd-user and --etcd-password-file together');
  const password = await read('password file', passwordFile);
  return user === undefined || password === undefined ? undefined : { name: user, password: password.toString().replace(/\r?\n$/, '') };
}

/**
 * Creates a client for the keys of one cluster. It connects at its first request, so it can be created while etcd is down.
 * @throws OperatingError if the settings are invalid or a file cannot be read
 */
export async function connectEtcd(settings: EtcdSettings, clusterName: string, options: EtcdOptions = {}): Promise<KeyValueStore> {
  expectStraySockets();
  const { clock = systemClock, log } = options;
  const urls = [...new Set(settings.endpoints.map(checkedUrl))];
  if (urls.length === 0) refuse('EINVAL', 'give at least one etcd endpoint');
  const secure = urls.filter((url) => url.startsWith('https:')).length;
  if (secure > 0 && secure < urls.length) refuse('EINVAL', 'the etcd endpoints must all use https:// or all use http://');
  // gRPC sends an IP address as the TLS server name. Node verifies the certificate correctly, but would print a warning to the user.
  if (secure > 0 && urls.some((url) => /\/\/(\[|[\d.]+:)/.test(url))) process.noDeprecation = true;
  const prefix = clusterPrefix(clusterName);
  const access = { tls: await readTls(settings, secure > 0), login: await readLogin(settings), probeKey: Buffer.from(prefix + CONFIG_KEY) };
  const endpoints = urls.map((url) => new Endpoint(url, access, clock));
  return new EtcdStore(new Endpoints(endpoints, clock, log), prefix, clock);
}
