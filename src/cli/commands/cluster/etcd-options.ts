/**
 * The options with which a command is told how to reach etcd, and the connection that they or a definition describe.
 */
import { resolve } from 'node:path';
import { autoClose } from '../../../base/auto-close.js';
import { refuse } from '../../../base/errors.js';
import { isLoopbackHost } from '../../../base/net/proxies.js';
import { parseDuration } from '../../../base/values/duration.js';
import { ETCD_TIMEOUT_SECONDS, type EtcdSettings } from '../../../pool/config/etcd-settings.js';
import type { KeyValueStore } from '../../../cluster/api/key-value.js';
import type { ClusterSettings } from '../../../pool/config/cluster-settings.js';
import type { Folders } from '../../../pool/config/folders.js';
import { checkPoolName, findDefinition } from '../../../pool/config/pool-definition.js';
import { etcdSettings, findHost } from '../../../cluster/hosts/machine/host.js';
import { type Given, refuseValue } from '../../shared/parameters.js';
import { shellWord } from '../../shared/shell-word.js';

const ETCD_PORT = 2379;

/** The options besides `--etcd`. */
const DETAILS = {
  '--etcd-ca <FILE>': "the certificate of the authority that signed etcd's certificates, in PEM",
  '--etcd-cert <FILE>': 'a client certificate for etcd, in PEM',
  '--etcd-key <FILE>': "that certificate's private key",
  '--etcd-user <USER>': 'a user of etcd',
  '--etcd-password-file <FILE>': "the file that holds this user's password",
  '--etcd-timeout <DURATION>': `the time limit of a request to etcd, for a slow link (default: ${ETCD_TIMEOUT_SECONDS.usual}s)`,
} as const;
const URLS = { about: "the client URLs of etcd's members", collect, local: true } as const;

/** The options for etcd, for a command that must be given `--etcd`. */
export const NEW_ETCD = { '--etcd <URL,...>': { ...URLS, required: true }, ...DETAILS } as const;
export const etcdOptions = (about: string) => ({ '--etcd <URL,...>': { ...URLS, about }, ...DETAILS }) as const;
/** The options for etcd, for a command that needs none on a machine that has joined. */
export const KNOWN_ETCD = etcdOptions(`${URLS.about}; needed only on a machine that has not joined`);

type EtcdArguments = Partial<Given<typeof KNOWN_ETCD>>;

function collect(text: string, earlier: readonly string[] = []): string[] {
  return [...earlier, ...text.split(/[,\s]+/).filter((url) => url !== '')];
}

/**
 * Parses a URL that names only a server. The scheme may be omitted.
 * @throws OperatingError EINVAL; the message never quotes a password
 */
export function parseServerUrl(
  text: string,
  option: string,
  usual: { readonly scheme: string; readonly port: number },
): URL {
  const complete = text.includes('://') ? text : `${usual.scheme}://${text}`;
  const url = URL.canParse(complete) ? new URL(complete) : undefined;
  const hint = `Give a host and a port, such as https://10.0.0.1:${usual.port}.`;
  if (text.includes('@')) refuse('EINVAL', `a URL for ${option} must not contain a user or a password`, hint);
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}/` || url.port === '0') {
    refuseValue(option, text, hint);
  }
  if (!/:\d+\/?$/.test(complete)) url.port = String(usual.port);
  return url;
}

/**
 * Converts the options for etcd into settings. Returns undefined if `--etcd` was not given.
 * @throws OperatingError EINVAL
 */
export function parseEtcdSettings(given: EtcdArguments): EtcdSettings | undefined {
  const { etcd, etcdCa, etcdCert, etcdKey, etcdUser, etcdPasswordFile, etcdTimeout } = given;
  if (etcd === undefined) {
    if ((etcdCa ?? etcdCert ?? etcdKey ?? etcdUser ?? etcdPasswordFile ?? etcdTimeout) !== undefined) {
      refuse('EINVAL', 'the options for etcd need --etcd');
    }
    return undefined;
  }
  if ((etcdCert === undefined) !== (etcdKey === undefined)) {
    refuse('EINVAL', '--etcd-cert and --etcd-key must be given together');
  }
  if ((etcdUser === undefined) !== (etcdPasswordFile === undefined)) {
    refuse('EINVAL', '--etcd-user and --etcd-password-file must be given together');
  }

  const usesTls = (etcdCa ?? etcdCert) !== undefined;
  const urls = etcd.map((text) =>
    parseServerUrl(text, '--etcd', { scheme: usesTls ? 'https' : 'http', port: ETCD_PORT }),
  );
  const schemes = new Set(urls.map(({ protocol }) => protocol));
  if (schemes.size !== 1) {
    refuse('EINVAL', schemes.size === 0 ? '--etcd names no URL' : 'the URLs for --etcd mix http and https');
  }
  if (usesTls && schemes.has('http:')) refuse('EINVAL', 'certificates for etcd need URLs that begin with https://');

  const settings: EtcdSettings = { endpoints: [...new Set(urls.map(({ origin }) => origin))] };
  if (etcdCa !== undefined) settings.caFile = resolve(etcdCa);
  if (etcdCert !== undefined && etcdKey !== undefined) {
    settings.certFile = resolve(etcdCert);
    settings.keyFile = resolve(etcdKey);
  }
  if (etcdUser !== undefined && etcdPasswordFile !== undefined) {
    settings.user = etcdUser;
    settings.passwordFile = resolve(etcdPasswordFile);
  }
  if (etcdTimeout !== undefined) settings.timeoutSeconds = timeoutSecondsOf(etcdTimeout);
  return settings;
}

/**
 * Parses the members of a further etcd. It gets the password of the first, and so must use TLS if that does.
 * @throws OperatingError EINVAL
 */
export function memberUrls(text: string, first: EtcdSettings): string[] {
  const scheme = first.endpoints.some((url) => url.startsWith('https:')) ? 'https' : 'http';
  const urls = collect(text).map((each) => parseServerUrl(each, '--members', { scheme, port: ETCD_PORT }));
  if (urls.length === 0 || urls.some(({ protocol }) => protocol !== `${scheme}:`)) {
    refuseValue('--members', text, `Give URLs that begin with ${scheme}://, as those of the first etcd do.`);
  }
  return [...new Set(urls.map(({ origin }) => origin))];
}

function timeoutSecondsOf(text: string): number {
  const { usual, max } = ETCD_TIMEOUT_SECONDS;
  const seconds = Math.ceil((parseDuration(text) ?? 0) / 1000);
  return seconds >= usual && seconds <= max
    ? seconds
    : refuseValue('--etcd-timeout', text, `Give a time from ${usual}s to ${max}s.`);
}

/** Returns the options that lead to these settings, as they are typed in a shell. */
export function formatEtcdOptions({
  endpoints,
  caFile,
  certFile,
  keyFile,
  user,
  passwordFile,
  timeoutSeconds,
}: EtcdSettings): string {
  const values = {
    '--etcd': endpoints.join(','),
    '--etcd-ca': caFile,
    '--etcd-cert': certFile,
    '--etcd-key': keyFile,
    '--etcd-user': user,
    '--etcd-password-file': passwordFile,
    '--etcd-timeout': timeoutSeconds === undefined ? undefined : `${timeoutSeconds}s`,
  };
  const typed = (word: string): string => (/^[\w/:,.+-]+$/.test(word) ? word : shellWord(word));
  return Object.entries(values)
    .flatMap(([option, value]) => (value === undefined ? [] : [`${option} ${typed(value)}`]))
    .join(' ');
}

/** Returns a warning if others on the network could read or change what etcd holds. */
export function etcdWarnings({ endpoints, certFile, user }: EtcdSettings): string[] {
  const urls = endpoints.map((url) => new URL(url)).filter(({ hostname }) => !isLoopbackHost(hostname));
  if (urls.every(({ protocol }) => protocol === 'https:' && (certFile ?? user) !== undefined)) return [];
  return [
    'etcd is used without TLS or without authentication. ' +
      'Any client that can reach it controls the cluster and its data.',
  ];
}

/** A cluster, as a command has found it. */
export interface FoundCluster {
  readonly name: string;
  readonly etcd: EtcdSettings;
  /** Undefined on a machine that has not joined. */
  readonly own: ClusterSettings | undefined;
}

/**
 * Finds out how to reach a cluster's etcd: from the options, or else from this machine's files.
 * @param name the cluster, or one of its partitions
 * @throws OperatingError ENOENT if this machine does not know how to reach it
 */
export async function findCluster(folders: Folders, name: string, given: EtcdArguments): Promise<FoundCluster> {
  const definition = await findDefinition(folders, name);
  const own = definition?.cluster;
  // A host has no node until enough others have joined.
  const host = own === undefined ? await findHost(folders, name) : undefined;
  let etcd = parseEtcdSettings(given) ?? own?.etcd;
  if (host !== undefined) etcd ??= etcdSettings(host);
  if (etcd !== undefined) return { name: own?.name ?? name, etcd, own };
  return refuse(
    'ENOENT',
    `this machine is not a node of a cluster named "${name}"`,
    'Give --etcd, or run the command on a node.',
  );
}

export async function withEtcd<T>(
  { name, etcd }: Pick<FoundCluster, 'name' | 'etcd'>,
  use: (kv: KeyValueStore) => Promise<T>,
): Promise<T> {
  checkPoolName(name);
  const { connectEtcd } = await import('../../../cluster/etcd/connect.js');
  using kv = autoClose(await connectEtcd(etcd, name, {}));
  return await use(kv);
}
