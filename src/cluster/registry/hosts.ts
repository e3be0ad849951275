/**
 * The hosts of a cluster that `cluster create` has made, and what each says about itself. src/cluster/hosts/README.md
 * describes their use.
 */
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { integer, uuid } from '../../base/data/schemas.js';
import { ignoreFailure } from '../../base/errors.js';
import { hostDiskSchema, type HostReport } from '../../admin/monitoring/api/cluster-report.js';
import { prefixEnd, type KeyValueStore } from '../api/key-value.js';
import { HOST_STATES_PREFIX, HOSTS_KEY } from '../api/keys.js';
import { HOSTS_REREAD_MS } from '../limits.js';
import { decodeRecord } from './records.js';

/** A host that rewrites the list keeps the fields that it does not know. */
export const hostEntries = {
  /** It is also the serial number of the host's certificates, and the id of its key for the stores. */
  id: uuid,
  name: v.string(),
  host: v.string(),
  /** The first of its ports. */
  port: integer(1, 65_535),
  /** The secret of its key for the stores. */
  secret: v.string(),
};

const hostSchema = v.looseObject({
  ...hostEntries,
  state: v.picklist(['active', 'leaving', 'removed']),
  /** The host whose place it takes. */
  replaces: v.optional(uuid),
  /** Its `cluster join` has not ended. */
  joining: v.optional(v.boolean()),
  /** Its store, as it was when the host joined. */
  code: v.string(),
  disks: v.array(v.string()),
});

/** The cluster is formed when this many hosts have joined. The lease is in seconds. */
export const planSchema = v.object({ hosts: integer(1), code: v.string(), partitions: integer(1), lease: integer(1) });

/** Every change raises the version. A removed host stays in the list, because its certificates stay revoked. */
export const hostListSchema = v.looseObject({ version: integer(1), plan: planSchema, hosts: v.array(hostSchema) });

/** The host's lease holds the key. */
const hostStateSchema = v.object({
  /** The version of the list that its store and its member of etcd obey. */
  obeys: integer(0),
  health: v.string(),
  disks: v.array(hostDiskSchema),
  problems: v.array(v.string()),
});

export type HostRecord = v.InferOutput<typeof hostSchema>;
export type HostList = v.InferOutput<typeof hostListSchema>;
export type HostState = v.InferOutput<typeof hostStateSchema>;

export interface Hosts {
  readonly list: HostList;
  readonly revision: number;
  /** Of the running hosts, by id. */
  readonly states: ReadonlyMap<string, HostState>;
}

/** Returns undefined for a cluster on an etcd and stores of the operator's. */
export async function findHosts(kv: KeyValueStore): Promise<Hosts | undefined> {
  const reads = [{ get: HOSTS_KEY }, { get: HOST_STATES_PREFIX, end: prefixEnd(HOST_STATES_PREFIX) }];
  const [[stored] = [], states = []] = (await kv.transact([], reads)).values;
  if (stored === undefined) return undefined;
  return {
    list: decodeRecord(hostListSchema, stored),
    revision: stored.modRevision,
    states: new Map(
      states.map((each) => [each.key.slice(HOST_STATES_PREFIX.length), decodeRecord(hostStateSchema, each)]),
    ),
  };
}

export const presentHosts = ({ hosts }: HostList): HostRecord[] => hosts.filter(({ state }) => state !== 'removed');
export const activeHosts = ({ hosts }: HostList): HostRecord[] => hosts.filter(({ state }) => state === 'active');

const JOINING = 'It has not finished joining. If "ostraka cluster join" has ended, repeat it.';
const LEAVING = 'It is being retired or replaced. If that command has ended, repeat it.';

export function hostReports({ list, states }: Hosts): HostReport[] {
  return presentHosts(list).map(({ id, name, host, state, code, disks, joining }) => {
    const own = states.get(id);
    const unknown = disks.map((path) => ({ path, state: 'unknown', size_bytes: null, used_bytes: null }));
    let transitions: string[] = [];
    if (state === 'leaving') transitions = [LEAVING];
    else if (joining === true) transitions = [JOINING];
    return {
      name,
      address: host,
      online: own !== undefined,
      leaving: state === 'leaving',
      code,
      health: own?.health ?? 'unknown',
      disks: own === undefined || own.disks.length === 0 ? unknown : own.disks,
      problems: [...(own?.problems ?? []), ...transitions],
    };
  });
}

export interface HostProblem {
  readonly host: string;
  readonly message: string;
  readonly isFailing: boolean;
}

/** Returns what the running hosts say is wrong with their stores and their members of etcd. */
export function hostProblems({ list, states }: Hosts): HostProblem[] {
  return activeHosts(list).flatMap(({ id, name: host }) => {
    const { problems = [], health } = states.get(id) ?? {};
    return problems.length === 0 ? [] : { host, message: problems.join(' '), isFailing: health === 'failing' };
  });
}

/** Returns a function that tells the problems of the hosts, as they were a few seconds ago. @throws OperatingError */
export async function followHostProblems(kv: KeyValueStore, clock: Clock): Promise<() => readonly HostProblem[]> {
  let hosts = await findHosts(kv);
  // A cluster has its hosts before it has partitions.
  if (hosts !== undefined) {
    repeatEvery(clock, HOSTS_REREAD_MS, async () => void (hosts = (await findHosts(kv).catch(ignoreFailure)) ?? hosts));
  }
  return () => (hosts === undefined ? [] : hostProblems(hosts));
}
