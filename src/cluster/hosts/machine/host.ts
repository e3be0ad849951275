/** This machine as a host of a cluster: its settings, its files and its addresses. */
import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import * as v from 'valibot';
import { asOperatingError, OperatingError, orElse, refuse } from '../../../base/errors.js';
import { STORE_PORT_OFFSET } from '../../../base/net/host-access.js';
import { hostFiles, type HostFiles } from '../../../base/user-folders.js';
import type { EtcdSettings } from '../../../pool/config/etcd-settings.js';
import {
  ETCD_PORT_OFFSET,
  hostEntries,
  type HostList,
  hostListSchema,
  type HostRecord,
  planSchema,
} from '../../registry/hosts.js';
import { replacePrivateFile, type Folders } from '../../../pool/config/folders.js';
import { isPoolName } from '../../../pool/config/pool-definition.js';
import { formatListen, s3SettingsSchema } from '../../../pool/config/s3-settings.js';
import { STORE_BUCKET } from '../../registry/host-stores.js';

/**
 * The port of each service, as an offset from a host's first port. A host uses five ports in a row. None is etcd's
 * usual one, which the distribution's own service may hold.
 */
export const PORT_OFFSETS = {
  node: 0,
  admission: 1,
  store: STORE_PORT_OFFSET,
  etcd: ETCD_PORT_OFFSET,
  etcdPeers: 4,
} as const;
/** A service of a host that has a port of its own. */
export type HostServiceName = keyof typeof PORT_OFFSETS;
export const SERVICES = Object.keys(PORT_OFFSETS) as HostServiceName[];

const settingsSchema = v.object({
  ...hostEntries,
  /** The local address on which its services listen. */
  bind: v.string(),
  /** Where a new node serves S3. */
  s3: v.pick(s3SettingsSchema, ['host', 'port', 'tls']),
  /** Only the host that has created the cluster has it. */
  plan: v.optional(planSchema),
  /** The host's name or address before the last change. */
  formerHost: v.optional(v.string()),
  /** The store is older than these settings, and the host has yet to find out whose it is. */
  isReturning: v.optional(v.boolean()),
  /** The key file that a new node remembers, and the systemd credential that the unit loads. */
  keyFile: v.optional(v.string()),
  credential: v.optional(v.string()),
});
export type HostSettings = v.InferOutput<typeof settingsSchema>;

/** This machine as a host: its settings, the name of its cluster and its local files. */
export interface Host extends HostSettings {
  readonly cluster: string;
  readonly folders: Folders;
  readonly files: HostFiles;
}

/** The network address of a host. */
export type HostAddress = Pick<HostRecord, 'host' | 'port'>;

export const servicePort = ({ port }: HostAddress, service: HostServiceName): number => port + PORT_OFFSETS[service];

export function serviceUrl(place: HostAddress, service: HostServiceName): string {
  const address = formatListen({ host: place.host, port: servicePort(place, service) });
  return `https://${address}`;
}

export const isSameAddress = (a: HostAddress, b: HostAddress): boolean => a.host === b.host && a.port === b.port;

/**
 * Returns the s3:// address of a host's store. The prefix identifies the host, so the address stays valid when the host
 * gets another endpoint.
 */
export const storeAddress = (cluster: string, host: HostAddress & { readonly id: string }): string =>
  `s3://${STORE_BUCKET}/${host.id}?endpoint=${serviceUrl(host, 'store')}&cluster=${cluster}`;
export const etcdFolder = ({ folders, cluster, id }: Host): string => join(folders.state, `${cluster}.etcd`, id);
/** Returns the path of the log file of the host or of its member of etcd. */
export const hostLogPath = ({ folders, cluster }: Host, what: 'host' | 'etcd'): string =>
  join(folders.state, `${cluster}.${what}.log`);
/** Returns a host's name or IP address as the subject alternative name of a certificate. */
export const alternativeName = (host: string): string => (isIP(host) === 0 ? `DNS:${host}` : `IP:${host}`);

export function etcdSettings(host: Host): EtcdSettings {
  const { files } = host;
  return {
    endpoints: [serviceUrl(host, 'etcd')],
    membersFile: files.members,
    caFile: files.authority,
    certFile: files.cert,
    keyFile: files.key,
  };
}

/**
 * Reads and validates a JSON file of the host. Returns undefined if it does not exist. The message never quotes the
 * file, which holds secrets.
 */
export async function readHostJson<T>(path: string, schema: v.GenericSchema<unknown, T>): Promise<T | undefined> {
  const text = await readFile(path, 'utf8').catch((thrown: unknown) => {
    const error = asOperatingError(thrown, { path });
    if (error.code !== 'ENOENT') throw error;
  });
  if (text === undefined) return undefined;
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  if (parsed.success) return parsed.output;
  throw new OperatingError('EBADMSG', 'this file of the host is damaged', { path });
}

export async function findHost(folders: Folders, cluster: string): Promise<Host | undefined> {
  const files = hostFiles(folders, cluster);
  if (!isPoolName(cluster)) return undefined;
  const settings = await readHostJson(files.settings, settingsSchema);
  if (settings === undefined) return undefined;
  return { ...settings, cluster, folders, files };
}

export async function readHost(folders: Folders, cluster: string): Promise<Host> {
  const hint = 'Run the command on a machine that "ostraka cluster create" or an invitation has set up.';
  const host = await findHost(folders, cluster);
  return host ?? refuse('ENOENT', `this machine is not a host of a cluster named "${cluster}"`, hint);
}

export const writeHost = (host: Host): Promise<void> =>
  updateFile(host.files.settings, JSON.stringify(v.parse(settingsSchema, host)));

/** Returns the list of hosts as this one last saw it. It is undefined until the host is in that list. */
export const knownHosts = ({ files }: Host): Promise<HostList | undefined> => readHostJson(files.hosts, hostListSchema);
/** Stores the list of hosts on this machine, for `knownHosts`. */
export const rememberHosts = ({ files }: Host, list: HostList): Promise<void> =>
  updateFile(files.hosts, JSON.stringify(list));

/** Replaces a private file durably, unless it has this text. */
export async function updateFile(path: string, text: string): Promise<void> {
  const present = await readFile(path, 'utf8').catch(orElse(undefined));
  if (present !== text) await replacePrivateFile(path, text);
}

/** Throws EPERM if the list says that this host has been removed. */
export function refuseRemoved({ id, cluster }: Host, list: HostList | undefined): void {
  const isRemoved = list?.hosts.some((each) => each.id === id && each.state === 'removed') ?? false;
  if (isRemoved) {
    refuse(
      'EPERM',
      `this host has been removed from cluster "${cluster}"`,
      `Forget the cluster with: ostraka cluster leave ${cluster} --force`,
    );
  }
}
