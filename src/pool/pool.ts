/**
 * An open pool without a mount: its layers, services and settings. `openPool` (open-pool.ts) creates it. The daemon
 * mounts its namespace, and tests use it directly.
 */
import { UNSEALED, type StoredSecrets } from '../base/crypto/stored-secrets.js';
import { crashOnBug } from '../base/errors.js';
import { settingKeys, type SettingKey, type EffectiveSettings, type StoredSettings } from './config/settings.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import type { PoolKeySlots } from '../data/disk/pool-key-slots.js';
import type { TrafficMeter } from '../data/disk/traffic-meter.js';
import type { IndexStore } from '../metadata/index/api/index-store.js';
import type { PoolNamespace } from '../engine/filesystem/pool-namespace.js';
import type { QuorumLog } from '../metadata/quorum/api/quorum-log.js';
import type { Storage } from '../data/storage/api/storage.js';
import type { CheckJob } from './jobs/check-job.js';
import type { DeadDisks } from './jobs/dead-disks.js';
import type { UnevenDisks } from './jobs/uneven-disks.js';
import type { DiskContents } from './jobs/disk-contents.js';
import type { BackupJobs } from './jobs/index-backup-job.js';
import type { IndexBackupSchedule } from './jobs/index-backup-schedule.js';
import type { JobRunner } from './jobs/jobs.js';
import type { Services } from './jobs/services.js';
import type { DiskErrors } from './members/disk-errors.js';
import type { MembershipChanger } from './members/membership-changer.js';
import type { PlannedOutages } from './members/planned-outages.js';
import { ManagedEntries } from './managed-entries.js';
import type { PoolSettings } from './pool-settings.js';
import type { PoolSecrets } from './secrets/pool-secrets.js';

const SYNC_BLOCKED =
  'disks went offline with unsynced data, so no later change can be made durable. Bring back the offline disks. ' +
  'If that does not help, unmount the pool and mount it again: synced data is kept, and the changes since the unsynced data are lost.';

/** Closes one part of a pool. */
export type Closing = () => Promise<void> | void;

export interface Pool {
  readonly diskSet: DiskSet;
  readonly traffic: TrafficMeter;
  /** Undefined in simulation. */
  readonly outages: PlannedOutages | undefined;
  /** Undefined unless the pool is encrypted. */
  readonly keySlots: PoolKeySlots | undefined;
  readonly secrets: StoredSecrets;
  /** The implementation of `secrets`. Undefined if the pool is encrypted. */
  readonly sealing: PoolSecrets | undefined;
  /** The entries that the files of `ostraka apply` manage. */
  readonly managed: ManagedEntries;
  readonly log: QuorumLog;
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly namespace: PoolNamespace;
  readonly jobs: JobRunner;
  readonly contents: DiskContents;
  readonly deadDisks: DeadDisks;
  readonly unevenDisks: UnevenDisks;
  readonly diskErrors: DiskErrors;
  readonly backups: Pick<BackupJobs, 'take' | 'unchanged'>;
  /** Undefined while the pool is read-only. */
  readonly backupSchedule: IndexBackupSchedule | undefined;
  readonly check: CheckJob;
  /** Undefined while the pool is read-only. */
  readonly services: Services | undefined;
  /** Undefined while the pool is read-only. */
  readonly members: MembershipChanger | undefined;
  /** The settings in force. */
  settings: EffectiveSettings;
  readonly settingsStore: PoolSettings;
  /** Set if a row that every change depends on is damaged. The pool is then read-only until a check repairs the row. */
  readonly damage: string | undefined;
  /** Why the pool is read-only, apart from a read-only mount that the operator asked for. */
  readonly readOnlyReason: string | undefined;
  /**
   * Stores changed settings in the index, and applies those that can change now. Returns those that wait for the next
   * mount.
   */
  changeSettings(changed: StoredSettings): Promise<SettingKey[]>;
  /**
   * Makes everything durable and releases the disks.
   * @throws OperatingError if committed changes could not be made durable
   */
  close(): Promise<void>;
}

/** Makes a `Pool` of its opened parts. `closing` lists how to close them, in the order of opening. */
export function assemblePool(
  parts: Omit<Pool, 'secrets' | 'managed' | 'changeSettings' | 'close' | 'readOnlyReason'>,
  closing: readonly Closing[],
): Pool {
  const secrets = parts.sealing ?? UNSEALED;
  return {
    ...parts,
    secrets,
    managed: new ManagedEntries(parts.index, secrets),
    get readOnlyReason() {
      if (!parts.log.writable) return parts.log.readOnlyReason ?? 'there is no majority of voters';
      return parts.storage.syncBlocked ? SYNC_BLOCKED : parts.damage;
    },
    async changeSettings(changed: StoredSettings): Promise<SettingKey[]> {
      await this.settingsStore.change(changed);
      const { effective } = this.settingsStore;
      const differing = settingKeys.filter(
        ({ field }) => changed[field] !== undefined && effective[field] !== this.settings[field],
      );
      for (const { field } of differing.filter(({ live }) => live)) {
        this.settings = { ...this.settings, [field]: effective[field] };
      }
      return differing.filter(({ live }) => !live);
    },
    close: () => closeAll(closing),
  };
}

/** Closes all parts in reverse order of opening, even if some fail, and then throws the first error. */
export async function closeAll(closing: readonly Closing[]): Promise<void> {
  const errors: unknown[] = [];
  for (const close of [...closing].reverse()) {
    try {
      await close();
    } catch (error) {
      crashOnBug(error);
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
}
