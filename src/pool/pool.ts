/**
 * An open pool without a mount: its layers, services and settings. `openPool` (open-pool.ts) creates it. The daemon mounts its namespace,
 * and tests use it directly.
 */
import { UNSEALED, type StoredSecrets } from '../base/crypto/stored-secrets.js';
import { crashOnBug } from '../base/errors.js';
import { settingKeys, type SettingKey, type Settings, type StoredSettings } from '../config/settings.js';
import type { DiskSet } from '../disk/disk-set.js';
import type { PoolKeySlots } from '../disk/pool-key-slots.js';
import type { TrafficMeter } from '../disk/traffic-meter.js';
import type { IndexStore } from '../index/api/index-store.js';
import type { PoolNamespace } from '../filesystem/pool-namespace.js';
import type { QuorumLog } from '../quorum/api/quorum-log.js';
import type { Storage } from '../storage/api/storage.js';
import type { CheckJob } from './jobs/check-job.js';
import type { DiskContents } from './jobs/disk-contents.js';
import type { JobRunner } from './jobs/jobs.js';
import type { Services } from './jobs/services.js';
import type { MembershipChanger } from './members/membership-changer.js';
import type { PlannedOutages } from './members/planned-outages.js';
import type { PoolSettings } from './pool-settings.js';
import type { PoolSecrets } from './secrets/pool-secrets.js';

const SYNC_BLOCKED =
  'disks went offline with unsynced data, so no later change can be made durable. Bring back the offline disks. ' +
  'If that does not help, unmount the pool and mount it again: synced data is kept, and the changes since the unsynced data are lost.';

/** Closes one part of a pool. */
export type Closing = () => Promise<void> | void;

export class Pool {
  readonly diskSet: DiskSet;
  readonly traffic: TrafficMeter;
  /** Undefined in simulation. */
  readonly outages: PlannedOutages | undefined;
  /** Undefined unless the pool is encrypted. */
  readonly keySlots: PoolKeySlots | undefined;
  readonly secrets: StoredSecrets;
  /** It implements `secrets`, and is undefined if the pool is encrypted. */
  readonly sealing: PoolSecrets | undefined;
  readonly log: QuorumLog;
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly namespace: PoolNamespace;
  readonly jobs: JobRunner;
  readonly contents: DiskContents;
  readonly check: CheckJob;
  /** Undefined while the pool is read-only. */
  readonly services: Services | undefined;
  /** Undefined while the pool is read-only. */
  readonly members: MembershipChanger | undefined;
  /** The settings in force. */
  settings: Settings;
  readonly settingsStore: PoolSettings;
  /** Set if a row that every change depends on is damaged. The pool is then read-only until a check repairs the row. */
  readonly damage: string | undefined;
  readonly #closing: readonly Closing[];

  constructor(parts: Omit<Pool, 'secrets' | 'changeSettings' | 'close' | 'readOnlyReason'>, closing: readonly Closing[]) {
    this.diskSet = parts.diskSet;
    this.traffic = parts.traffic;
    this.outages = parts.outages;
    this.keySlots = parts.keySlots;
    this.sealing = parts.sealing;
    this.secrets = parts.sealing ?? UNSEALED;
    this.log = parts.log;
    this.index = parts.index;
    this.storage = parts.storage;
    this.namespace = parts.namespace;
    this.jobs = parts.jobs;
    this.contents = parts.contents;
    this.check = parts.check;
    this.services = parts.services;
    this.members = parts.members;
    this.settings = parts.settings;
    this.settingsStore = parts.settingsStore;
    this.damage = parts.damage;
    this.#closing = closing;
  }

  /** Why the pool is read-only, apart from a read-only mount that the operator asked for. */
  get readOnlyReason(): string | undefined {
    if (!this.log.writable) return this.log.readOnlyReason ?? 'there is no majority of voters';
    return this.storage.syncBlocked ? SYNC_BLOCKED : this.damage;
  }

  /** Stores changed settings in the index, and applies those that can change now. Returns those that wait for the next mount. */
  async changeSettings(changed: StoredSettings): Promise<SettingKey[]> {
    await this.settingsStore.change(changed);
    const { effective } = this.settingsStore;
    const differing = settingKeys.filter(({ field }) => changed[field] !== undefined && effective[field] !== this.settings[field]);
    for (const { field } of differing.filter(({ live }) => live)) this.settings = { ...this.settings, [field]: effective[field] };
    return differing.filter(({ live }) => !live);
  }

  /**
   * Makes everything durable and releases the disks.
   * @throws OperatingError if committed changes could not be made durable
   */
  async close(): Promise<void> {
    await closeAll(this.#closing);
  }
}

/** Closes all parts in reverse order of opening, even if some fail, and then throws the first error. */
export async function closeAll(closing: readonly Closing[]): Promise<void> {
  const errors: unknown[] = [];
  for (const close of [...closing].reverse())
    try {
      await close();
    } catch (error) {
      crashOnBug(error);
      errors.push(error);
    }
  if (errors.length > 0) throw errors[0];
}
