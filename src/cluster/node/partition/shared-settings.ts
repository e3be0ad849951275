/**
 * The settings that all nodes share in etcd, so that nothing depends on which of them leads: the S3 settings that
 * decide what a request means or may do, the receivers of alerts, and the snapshot schedule of new partitions.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { ClusterProblem } from '../../../admin/monitoring/api/whole-cluster.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { createCipher } from '../../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { KeyValueStore, StoredValue } from '../../api/key-value.js';
import { SETTINGS_PREFIX } from '../../api/keys.js';
import { problemsOfCluster } from '../../registry/problems.js';
import { decodeRegistryRecord, encodeRegistryRecord } from '../../registry/records.js';
import { listPartitions, readRegistry, type ClusterRegistry } from '../../registry/registry.js';
import { findHosts, hostReports } from '../../registry/hosts.js';
import { type Machines, readMachines } from '../../registry/report.js';
import type { WatchedCluster } from '../../registry/watch-cluster.js';
import { DEFAULT_REGION, s3SettingsSchema, type S3Settings } from '../../../pool/config/s3-settings.js';
import type { ClusterAlerts } from '../../../admin/monitoring/alerts/event-service.js';
import {
  noReceivers,
  receiverListSchema,
  type AlertReceiver,
  type ReceiverEdit,
  type ReceiverList,
} from '../../../admin/monitoring/alerts/receivers.js';
import { budgetSchema, scheduleReportSchema } from '../../../admin/monitoring/api/status-report.js';
import { type BudgetChange, changedBudget } from '../../../pool/jobs/snapshot-budget.js';
import {
  changedSchedule,
  NO_SCHEDULE,
  type Schedule,
  type ScheduleChange,
} from '../../../pool/jobs/snapshot-schedule.js';
import { budgetOfInherited, type InheritedSchedule } from '../../../pool/jobs/snapshot-scheduler.js';

/** A leader reads the states of the hosts and of etcd's members this often, for its alerts. */
const MACHINES_REREAD_MS = 15_000;

const S3 = 's3';
const ALERTS = 'alerts';
const SCHEDULE = 'snapshot-schedule';

const { domain, region, signatureV2, compat, blockPublicAccess, publicAcls, limits, workers } =
  s3SettingsSchema.entries;
const sharedSchema = v.object({ domain, region, signatureV2, compat, blockPublicAccess, publicAcls, limits, workers });

function decodeShared(stored: StoredValue | undefined): v.InferOutput<typeof sharedSchema> {
  return stored === undefined
    ? { region: DEFAULT_REGION, signatureV2: false }
    : decodeRegistryRecord(sharedSchema, stored);
}

/** The settings that belong to one machine. */
export type OwnS3Settings = Pick<S3Settings, 'host' | 'port' | 'tls' | 'trustedProxies'>;

/** Combines a machine's own settings with the cluster's. @throws OperatingError EBADMSG */
export function withSharedSettings(
  { host, port, tls, trustedProxies }: OwnS3Settings,
  { settings }: Pick<ClusterRegistry, 'settings'>,
): S3Settings {
  const shared = decodeShared(settings.get(S3));
  const own: OwnS3Settings = { host, port };
  if (tls) own.tls = tls;
  if (trustedProxies) own.trustedProxies = trustedProxies;
  return { ...own, ...shared };
}

/** Stores in etcd the S3 settings that all nodes share. */
export async function shareSettings(kv: KeyValueStore, settings: S3Settings): Promise<void> {
  const value = encodeRegistryRecord(v.parse(sharedSchema, settings));
  await kv.transact([], [{ put: SETTINGS_PREFIX + S3, value }]);
}

/** The call with which a node makes the others, and these their leaders, apply a change of the S3 settings. */
export interface SettingsFollower {
  /** Resolves when the settings that etcd has now are in force. */
  followSettings(nothing: undefined): Promise<void>;
}

/** Brings the view up to date with etcd. @throws OperatingError */
export async function readLatest(view: WatchedCluster): Promise<void> {
  await view.refresh();
  if (view.failure !== undefined) throw view.failure;
}

/**
 * Turns on Block Public Access for the whole cluster. A recovery cannot know whether the block was on, and nodes may
 * start before the operator has set it again.
 */
export async function blockPublicAccessAgain(kv: KeyValueStore): Promise<void> {
  const key = SETTINGS_PREFIX + S3;
  const { values } = await kv.transact([], [{ get: key }]);
  const blocking = { ...decodeShared(values[0]?.[0]), blockPublicAccess: true };
  await kv.transact([], [{ put: key, value: encodeRegistryRecord(blocking) }]);
}

/** Replaces a setting. `edit` runs again if another node has changed the setting meanwhile. */
async function change<T>(
  kv: KeyValueStore,
  name: string,
  edit: (registry: ClusterRegistry) => { value: Buffer; result: T },
): Promise<T> {
  const key = SETTINGS_PREFIX + name;
  for (;;) {
    const registry = await readRegistry(kv);
    const { value, result } = edit(registry);
    const unchanged = { key, modRevision: registry.settings.get(name)?.modRevision ?? 0 };
    const { succeeded } = await kv.transact([unchanged], [{ put: key, value }]);
    if (succeeded) return result;
  }
}

function receiverList({ settings }: ClusterRegistry, keys: PoolKeys | undefined): ReceiverList {
  const stored = settings.get(ALERTS);
  const cipher = createCipher(ALERTS, { keys, random: systemRandom });
  if (stored === undefined) return noReceivers();
  if (cipher === undefined) return decodeRegistryRecord(receiverListSchema, stored);
  // An empty value makes `decodeRegistryRecord` report the damage.
  const value = cipher.unseal(stored.value, Buffer.from(ALERTS)) ?? Buffer.alloc(0);
  return decodeRegistryRecord(receiverListSchema, { ...stored, value });
}

/**
 * Returns the receivers of alerts that all nodes share.
 * @param keys the master keys of partition 0, if the cluster is encrypted
 * @throws OperatingError EBADMSG
 */
export function sharedReceivers(registry: ClusterRegistry, keys: PoolKeys | undefined): AlertReceiver[] {
  return receiverList(registry, keys).receivers.map((receiver) => ({ ...receiver, shared: true }));
}

export function changeSharedReceivers(
  kv: KeyValueStore,
  keys: PoolKeys | undefined,
  edit: ReceiverEdit,
): Promise<AlertReceiver> {
  return change(kv, ALERTS, (registry) => {
    const list = receiverList(registry, keys);
    const result = edit(list);
    const plain = encodeRegistryRecord(list);
    const cipher = createCipher(ALERTS, { keys, random: systemRandom });
    const value = cipher?.seal(plain, Buffer.from(ALERTS)) ?? plain;
    return { result, value };
  });
}

const sharedScheduleSchema = v.object({ ...scheduleReportSchema.entries, budget: v.optional(budgetSchema) });

function sharedSchedule({ settings }: ClusterRegistry): InheritedSchedule | undefined {
  const stored = settings.get(SCHEDULE);
  return stored === undefined ? undefined : decodeRegistryRecord(sharedScheduleSchema, stored);
}

export function changeSharedSchedule(
  kv: KeyValueStore,
  counts: ScheduleChange,
  budgetChange: BudgetChange = {},
): Promise<Schedule> {
  return change(kv, SCHEDULE, (registry) => {
    const present = sharedSchedule(registry) ?? NO_SCHEDULE;
    const result = changedSchedule(present, counts);
    const budget = changedBudget(budgetOfInherited(present), budgetChange);
    return { result, value: encodeRegistryRecord({ ...result, budget }) };
  });
}

/** What a partition's daemon reads of the settings and the state that the whole cluster shares. */
export interface SharedWithLeader extends ClusterAlerts {
  readonly schedule: () => InheritedSchedule | undefined;
  /** Reads the settings from etcd again. @throws OperatingError */
  readonly refresh: () => Promise<void>;
}

/**
 * Gives a partition's daemon the shared settings and the state of its cluster. The view keeps its last copy of the
 * registry, so alerts are sent even while etcd is away.
 */
export async function sharedWithLeader(
  view: WatchedCluster,
  keys: PoolKeys | undefined,
  partition: number,
  kv: KeyValueStore,
): Promise<SharedWithLeader> {
  // A new leader must not wait for a dead member of etcd, so it begins with the hosts alone.
  const found = await findHosts(kv);
  let machines: Machines = { etcd: [], records: [], hosts: found && hostReports(found) };
  const problems = async (): Promise<ClusterProblem[]> => {
    const read = await readMachines(kv).catch(asOperatingError);
    if (!(read instanceof OperatingError)) machines = read;
    return problemsOfCluster(view.registry, read);
  };
  void problems();
  const isServed = (each: number): boolean => view.leaderOf(each) !== undefined;
  const reports = (): boolean => view.failure === undefined && listPartitions(view).find(isServed) === partition;
  // The other leaders only need to learn that a problem is over.
  repeatEvery(systemClock, MACHINES_REREAD_MS, async () => {
    if (reports() || problemsOfCluster(view.registry, machines).length > 0) await problems();
  });
  return {
    receivers: () => sharedReceivers(view.registry, keys),
    schedule: () => sharedSchedule(view.registry),
    refresh: () => readLatest(view),
    problems,
    outages: () => ({
      partitions: listPartitions(view).filter((each) => !isServed(each)),
      problems: problemsOfCluster(view.registry, machines),
      reports: reports(),
    }),
  };
}
