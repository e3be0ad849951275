/**
 * The hosts of a cluster that `cluster create` has made, and what each says about itself. src/cluster/hosts/README.md
 * describes their use.
 */
import * as v from 'valibot';
import { integer, uuid } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { hostDiskSchema, type HostReport } from '../../admin/monitoring/api/cluster-report.js';
import { formatListen } from '../../pool/config/s3-settings.js';
import { textPrefixEnd, type KeyValueStore } from '../api/key-value.js';
import { HOST_STATES_PREFIX, HOSTS_KEY } from '../api/keys.js';
import { decodeRegistryRecord, LEASE_SECONDS } from './records.js';

/**
 * The fields that describe a host in the list. A host that rewrites the list keeps the fields that it does not know.
 */
export const hostEntries = {
  /** The host's id. It is also the serial number of the host's certificates, and the id of its key for the stores. */
  id: uuid,
  name: v.string(),
  host: v.string(),
  /** The first of its ports. */
  port: integer(1, 65_535),
  /** The secret of its key for the stores. */
  secret: v.string(),
  /** A host without a zone is a zone of its own. */
  zone: v.optional(v.string()),
};

const hostSchema = v.looseObject({
  ...hostEntries,
  state: v.picklist(['active', 'leaving', 'removed']),
  /** The host whose place it takes. */
  replaces: v.optional(uuid),
  /** True while the host's `cluster join` has not ended. */
  joining: v.optional(v.boolean()),
  /** The code and the disks of the host's store, as they were when the host joined. */
  code: v.string(),
  disks: v.array(v.string()),
});

/** How the cluster is to be formed. That happens when `hosts` hosts have joined. The lease is in seconds. */
export const planSchema = v.object({
  hosts: integer(1),
  code: v.string(),
  partitions: integer(1),
  lease: v.optional(integer(1), LEASE_SECONDS.usual),
  /** The stores hold the partitions already, and `ostraka recover` forms the cluster. The figures are not used. */
  recovers: v.optional(v.boolean()),
});

/**
 * The list of a cluster's hosts. Every change raises the version. A removed host stays in the list, because its
 * certificates stay revoked.
 */
export const hostListSchema = v.looseObject({
  version: integer(1),
  plan: planSchema,
  hosts: v.array(hostSchema),
  encrypted: v.optional(v.boolean()),
});

/** The host's lease holds the key. */
const hostStateSchema = v.object({
  /** The version of the list that its store and its member of etcd obey. */
  obeys: integer(0),
  health: v.string(),
  disks: v.array(hostDiskSchema),
  problems: v.array(v.string()),
  /** True if the host's release of etcd cannot join the present members. */
  cannotVote: v.optional(v.boolean()),
});

/** A host in the cluster's list. */
export type HostRecord = v.InferOutput<typeof hostSchema>;
export type HostList = v.InferOutput<typeof hostListSchema>;
/** What a running host says about itself. */
export type HostState = v.InferOutput<typeof hostStateSchema>;

/** The list of a cluster's hosts, and what the running ones say about themselves. */
export interface Hosts {
  readonly list: HostList;
  readonly revision: number;
  /** The states of the running hosts, by id. */
  readonly states: ReadonlyMap<string, HostState>;
}

/** Reads the hosts and their states. Returns undefined for a cluster on an etcd and stores of the operator's. */
export async function findHosts(kv: KeyValueStore): Promise<Hosts | undefined> {
  const reads = [{ get: HOSTS_KEY }, { get: HOST_STATES_PREFIX, end: textPrefixEnd(HOST_STATES_PREFIX) }];
  const [[stored] = [], states = []] = (await kv.transact([], reads)).values;
  if (stored === undefined) return undefined;
  return {
    list: decodeRegistryRecord(hostListSchema, stored),
    revision: stored.modRevision,
    states: new Map(
      states.map((each) => [each.key.slice(HOST_STATES_PREFIX.length), decodeRegistryRecord(hostStateSchema, each)]),
    ),
  };
}

/** Returns the hosts that have not been removed, including those that are leaving. */
export const presentHosts = ({ hosts }: HostList): HostRecord[] => hosts.filter(({ state }) => state !== 'removed');
export const activeHosts = ({ hosts }: HostList): HostRecord[] => hosts.filter(({ state }) => state === 'active');

/** A host's member of etcd serves its clients on the fourth of its ports. */
export const ETCD_PORT_OFFSET = 3;

const JOINING = 'It has not finished joining. If "ostraka cluster join" has ended, repeat it.';
const LEAVING = 'It is being retired or replaced. If that command has ended, repeat it, or cancel the retirement.';

export function hostReports({ list, states }: Hosts): HostReport[] {
  return presentHosts(list).map(({ id, name, host, port, zone, state, code, disks, joining }) => {
    const own = states.get(id);
    const unknown = disks.map((path) => ({ path, state: 'unknown', size_bytes: null, used_bytes: null }));
    let transitions: string[] = [];
    if (state === 'leaving') transitions = [LEAVING];
    else if (joining === true) transitions = [JOINING];
    return {
      name,
      address: host,
      zone,
      etcd: `https://${formatListen({ host, port: port + ETCD_PORT_OFFSET })}`,
      online: own !== undefined,
      leaving: state === 'leaving',
      code,
      health: own?.health ?? 'unknown',
      disks: own === undefined || own.disks.length === 0 ? unknown : own.disks,
      problems: [...(own?.problems ?? []), ...transitions],
    };
  });
}

export function hostNamed(hosts: readonly HostRecord[], name: string, cluster: string): HostRecord {
  const hint = `"ostraka cluster status ${cluster}" lists the hosts.`;
  return (
    hosts.findLast((each) => each.name === name) ?? refuse('ENOENT', `cluster "${cluster}" has no host "${name}"`, hint)
  );
}

/** Returns the hint that tells the operator when and how to recover the cluster. */
export const recoveryStep = (cluster: string): string =>
  `Once all hosts that have their disks have joined, run: ostraka recover ${cluster}`;
