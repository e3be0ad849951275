/** Starts and stops the process of this host's member of etcd. */
import { copyFile, mkdir, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { systemRandom } from '../../../base/async/clock.js';
import { newUuid } from '../../../base/data/ids.js';
import type { Log } from '../../../base/log.js';
import { existsOrThrow } from '../../../base/owned-files.js';
import type { KeyValueStore } from '../../api/key-value.js';
import type { EtcdMember } from '../../etcd/etcd-admin.js';
import { etcdFolder, type Host, hostLogPath, serviceUrl } from '../machine/host.js';
import { ETCD_LOG_BYTES_MAX, ETCD_SNAPSHOT_ENTRIES } from '../machine/limits.js';
import { findProcess, pidFile, startProcess, stopProcess } from '../machine/processes.js';
import { findEtcd, formatRelease, installedRelease, type EtcdRelease } from './releases.js';
import { checkUpgrade, noteRelease } from './upgrade.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';

/**
 * How long etcd gets to stop before it is killed. After SIGTERM, a leader of etcd tries to hand over to members that
 * may be stopping too. All that it acknowledged is durable.
 */
const ETCD_STOP_MS = 3000;

export const hasEtcdData = (host: Host): Promise<boolean> => existsOrThrow(join(etcdFolder(host), 'member', 'wal'));
export const stopEtcd = (host: Host): Promise<void> => stopProcess(host, 'etcd', ETCD_STOP_MS);

/** The log is copied and not renamed, because a running etcd keeps it open. */
async function rotateIfLarge(path: string): Promise<void> {
  const found = await stat(path).catch(ignoreAbsent);
  if (found === undefined || found.size <= ETCD_LOG_BYTES_MAX) return;
  await copyFile(path, `${path}.1`);
  await truncate(path);
}

function etcdArguments(host: Host, release: EtcdRelease, members: readonly EtcdMember[] | undefined): string[] {
  const { files, name } = host;
  const local = { host: host.bind, port: host.port };
  const own = serviceUrl(host, 'etcdPeers');
  const others = members?.flatMap(({ id, name, peerUrls }) =>
    peerUrls.filter((url) => url !== own).map((url) => `${name || id}=${url}`),
  );
  const tls = {
    'cert-file': files.cert,
    'key-file': files.key,
    'trusted-ca-file': files.authority,
    'client-cert-auth': 'true',
  };
  const peerTls = Object.fromEntries(Object.entries(tls).map(([option, value]) => [`peer-${option}`, value]));
  const options = {
    name,
    'data-dir': etcdFolder(host),
    'auto-compaction-retention': '5m',
    'enable-grpc-gateway': 'false',
    // The interval is the most that the default election timeout allows, and spares an idle etcd a quarter of its work.
    'heartbeat-interval': '200',
    // A write is durable in etcd's log. This only makes the commits of its database rarer.
    'backend-batch-interval': '500ms',
    'pre-vote': 'true',
    'listen-client-urls': serviceUrl(local, 'etcd'),
    'advertise-client-urls': serviceUrl(host, 'etcd'),
    'listen-peer-urls': serviceUrl(local, 'etcdPeers'),
    'initial-advertise-peer-urls': own,
    'initial-cluster': [`${name}=${own}`, ...(others ?? [])].join(),
    'initial-cluster-token': newUuid(systemRandom),
    'initial-cluster-state': members === undefined ? 'new' : 'existing',
    'client-crl-file': files.revoked,
    'peer-crl-file': files.revoked,
    ...tls,
    ...peerTls,
    ...(release.minor === 6 ? { 'snapshot-count': ETCD_SNAPSHOT_ENTRIES } : {}),
  };
  return Object.entries(options).map(([option, value]) => `--${option}=${value}`);
}

function etcdVariables({ minor }: EtcdRelease, proxy: string | undefined): Record<string, string> {
  // A host with several addresses may connect from another than its certificate names. 3.6 refuses to start with both
  // names of this setting.
  const skipsName = `ETCD_${minor < 6 ? 'EXPERIMENTAL_' : ''}PEER_SKIP_CLIENT_SAN_VERIFICATION`;
  const exceptions = proxy === undefined ? '*' : '';
  return { [skipsName]: 'true', HTTPS_PROXY: proxy ?? '', NO_PROXY: exceptions, no_proxy: exceptions };
}

interface StartOptions {
  /** etcd uses them only if it has no data, and without them it founds a new etcd. */
  readonly members?: readonly EtcdMember[];
  /** The URL of the proxy through which it reaches the other members. */
  readonly proxy?: string | undefined;
  /** Tells the releases of the other members before an upgrade. */
  readonly kv?: KeyValueStore;
}

/** Starts etcd unless it runs. */
export async function ensureEtcd(host: Host, log: Log, { members, proxy, kv }: StartOptions = {}): Promise<void> {
  const path = hostLogPath(host, 'etcd');
  await rotateIfLarge(path);
  if ((await findProcess(host, 'etcd')) !== undefined) return;

  const release = await installedRelease();
  const options = etcdArguments(host, release, members);
  const variables = etcdVariables(release, proxy);
  await mkdir(etcdFolder(host), { recursive: true, mode: 0o700 });
  const hasData = await hasEtcdData(host);
  if (hasData) await checkUpgrade(host, release, kv);
  await noteRelease(host, release, hasData);
  log('info', `starting etcd ${formatRelease(release)}, which logs to ${path}`);
  // The process writes its pid file too, so a crash of this one cannot leave it unknown.
  const shell = ['/bin/sh', '-c', 'echo $$ >"$0" && exec "$@"', pidFile(host, 'etcd'), await findEtcd()];
  await startProcess(host, 'etcd', [...shell, ...options], variables);
}
