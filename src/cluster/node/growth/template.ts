/**
 * What a new partition copies from partition 0: the settings, the storage classes, the quotas of owners, the targets,
 * and the backups of the whole cluster.
 */
import { Buffer } from 'node:buffer';
import { type Backup, Definitions } from '../../../copies/backup/common/definitions.js';
import { partAddress } from '../../../copies/backup/transfer/part-address.js';
import { systemClock } from '../../../base/async/clock.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Templates } from '../../partitions/new-partition.js';
import { defaultSettings, type StoredSettings } from '../../../pool/config/settings.js';
import type { TargetRow } from '../../../metadata/index/schema/outbox-rows.js';
import type { OwnerId } from '../../../metadata/index/schema/quota-row.js';
import { settingsRevisionKey } from '../../../metadata/index/schema/pool-rows.js';
import type { ClassDefinition } from '../../../engine/rewriting/classes/pool-classes.js';
import { budgetKey, scheduleKey } from '../../../pool/jobs/snapshot-scheduler.js';
import type { Pool } from '../../../pool/pool.js';

interface Template {
  readonly settings: StoredSettings;
  readonly groups: ReadonlyMap<DiskNumber, string>;
  readonly classes: readonly ClassDefinition[];
  readonly quotas: ReadonlyMap<OwnerId, { readonly bytesMax: number | null; readonly inodesMax: number | null }>;
  /** The rows of the targets. Their field `access` is not sealed, because each partition has its own key. */
  readonly targets: readonly TargetRow[];
  readonly backups: readonly Backup[];
  /** The schedule and its budget are as their rows have them. */
  readonly schedule?: Uint8Array | undefined;
  readonly budget?: Uint8Array | undefined;
}

async function read({ index, namespace, settingsStore, secrets, diskSet }: Pool): Promise<Template> {
  // This entry changes nothing. It lets partition 0 notice an etcd that goes back to before the new partition, even if
  // it is idle (I14).
  await index.transact(async (tx) => {
    const value = await tx.get(settingsRevisionKey());
    if (value === undefined) tx.delete(settingsRevisionKey());
    else tx.put(settingsRevisionKey(), value);
  });

  const quotas = [...namespace.metadataStore.ownerQuotas.rows];
  const { defined } = namespace.classes;
  // A new pool would delete idle uploads and scrub, which a cluster from an earlier release does not.
  const { uploadExpiryDays, scrubIntervalMs } = defaultSettings;
  const settings = { uploadExpiryDays, scrubIntervalMs, ...settingsStore.stored };
  const groups = new Map(diskSet.membership.members.map(({ number }) => [number, defined.groupOf(number)]));
  const classes = defined.areUsed ? defined.all() : [];
  const limits = new Map(
    quotas.map(([owner, { bytesMax = null, inodesMax = null }]) => [owner, { bytesMax, inodesMax }]),
  );
  const targets = namespace.outbox
    .targets()
    .map(({ name, kind, address, destination, buckets, backlogMax, generation, access }) => ({
      name,
      kind,
      address,
      destination,
      buckets,
      backlogMax,
      generation,
      access: secrets.open(access),
      dropped: 0,
      failed: 0,
    }));

  const allBackups = await new Definitions(index, secrets).all();
  const backups = allBackups.filter(({ whole, target }) => whole !== undefined && target.sealed === undefined);
  const schedule = await index.get(scheduleKey());
  const budget = await index.get(budgetKey());
  return { settings, groups, classes, quotas: limits, targets, backups, schedule, budget };
}

/** Returns a new partition's part of a backup of the whole cluster, without the history of partition 0. */
function backupFor(partition: number, backup: Backup): Backup {
  const whole = backup.whole ?? '';
  return {
    name: backup.name,
    whole,
    path: backup.path,
    everySeconds: backup.everySeconds,
    keep: backup.keep,
    limit: backup.limit,
    accounts: backup.accounts,
    expiresOthers: backup.expiresOthers,
    parityPercent: backup.parityPercent,
    verifySeconds: backup.verifySeconds,
    target: { ...backup.target, address: partAddress(whole, partition) },
    createdSeconds: systemClock.now().seconds,
    snapshots: [],
  };
}

async function apply(
  pool: Pool,
  partition: number,
  { settings, groups, classes, quotas, targets, backups, schedule, budget }: Template,
): Promise<void> {
  const { namespace, secrets, diskSet, index } = pool;
  await pool.changeSettings(settings);
  for (const { number } of diskSet.membership.members) {
    await namespace.classes.setGroup([number], groups.get(number) ?? '');
  }
  for (const definition of classes) await namespace.classes.define(definition);
  for (const [owner, limits] of quotas) await namespace.ownerQuotas.set(owner, limits);
  for (const target of targets) {
    const access = await secrets.seal(target.access);
    await namespace.outbox.delivery.define(target.name, () => ({ ...target, access }));
  }
  for (const backup of backups) await new Definitions(index, secrets).put(backupFor(partition, backup));

  if (budget !== undefined) await index.transact((tx) => tx.put(budgetKey(), Buffer.from(budget)));
  if (schedule !== undefined) await index.transact((tx) => tx.put(scheduleKey(), Buffer.from(schedule)));
  await index.durable();
}

/** Returns the means to read a partition's definitions as a template, and to apply a template to it. */
export function createTemplates(pool: Pool, partition: number): Templates {
  return {
    read: () => read(pool),
    apply: (template) => apply(pool, partition, template as Template),
  };
}
