/** Creates the services that act on a pool by the clock. `Daemon` starts and stops them. */
import type { OperationContext } from '../admin/api/operation-context.js';
import { createSnapshotPart } from '../admin/snapshots/parts.js';
import type { Task } from '../base/tasks/task.js';
import { DEFAULT_REGION } from '../pool/config/s3-settings.js';
import type { EventService } from '../admin/monitoring/alerts/event-service.js';
import { announcementText } from '../admin/monitoring/api/budget-text.js';
import type { AuditLog } from '../admin/monitoring/audit/audit-log.js';
import type { PartitionFront } from '../cluster/node/partition/front.js';
import { BackupService } from '../copies/backup/backup-service.js';
import { scrubSchedule } from '../pool/jobs/scrub-schedule.js';
import { SnapshotScheduler } from '../pool/jobs/snapshot-scheduler.js';
import { undoExpiry } from '../pool/jobs/undo-expiry.js';
import { LifecycleService } from '../pool/lifecycle/lifecycle-service.js';
import { MigrationService, type MigrationOptions } from '../copies/migration/migration-service.js';
import { TargetService } from '../copies/targets/target-service.js';

/** The daemon's timed services, such as lifecycle rules, snapshots, backups and scrubs. */
export type Schedules = Pick<OperationContext, 'lifecycle' | 'scheduler' | 'backups' | 'targets' | 'migrations'> & {
  readonly scrubs: Task;
  readonly undoExpiry: Task;
};

/** The settings of the S3 server that these services obey too. */
interface S3Rules {
  readonly region?: string | undefined;
  readonly blockPublicAccess?: boolean | undefined;
}

export function createSchedules(
  { pool, clock, random, log }: MigrationOptions,
  audit: Pick<AuditLog, 'recordLifecycle'>,
  s3Settings: () => S3Rules | undefined,
  front?: PartitionFront,
): Schedules {
  const { objects, snapshots, tasks, gate } = pool.namespace;
  const dependencies = { pool, clock, random, log };
  const uploadExpiryDays = (): number => (gate.undecided ? 0 : pool.settings.uploadExpiryDays);
  const scrubs = scrubSchedule({
    jobs: pool.jobs,
    clock,
    settings: () => pool.settings,
    presetAt: () => pool.settingsStore.scrubPresetAt,
  });
  const schedules: Schedules = {
    lifecycle: new LifecycleService({
      ...dependencies,
      store: objects,
      namespace: pool.namespace,
      record: audit.recordLifecycle.bind(audit),
      uploadExpiryDays,
    }),
    scheduler: new SnapshotScheduler({
      ...dependencies,
      index: pool.index,
      store: snapshots,
      inherited: front?.shared?.schedule,
      createPart:
        front &&
        (async (name, identity) =>
          snapshots.create(name, { scheduled: true, part: await createSnapshotPart(front, identity) })),
      tasks: tasks.group(dependencies),
      gate,
      bases: () => schedules.backups.neededSnapshots(),
    }),
    scrubs: tasks.group(dependencies).add(scrubs),
    undoExpiry: tasks
      .group(dependencies)
      .add(undoExpiry({ namespace: pool.namespace, needed: () => schedules.backups.neededSnapshots(), log })),
    backups: new BackupService({
      ...dependencies,
      cluster: front,
      blocksPublicAccess: () => s3Settings()?.blockPublicAccess === true,
    }),
    targets: new TargetService({ ...dependencies, region: () => s3Settings()?.region ?? DEFAULT_REGION }),
    migrations: new MigrationService(dependencies),
  };
  return schedules;
}

/** Raises the alerts about the snapshots that give way to the budget, and gives each a line in the audit log. */
export function reportGivenWay(
  pool: string,
  { scheduler: { keeper } }: Schedules,
  audit: Pick<AuditLog, 'recordOwn'>,
  events: Pick<EventService, 'record'>,
): void {
  if (keeper === undefined) return;
  keeper.onAnnounced = (coming) =>
    events.record({ kind: 'history-near-budget', severity: 'warning', message: announcementText(pool, coming) });
  keeper.onGivenWay = (name) => {
    audit.recordOwn('snapshot-give-way', { snapshot: name });
    const message = `The schedule deleted snapshot "${name}" early, as announced, because the pool is short of space.`;
    events.record({ kind: 'snapshot-gave-way', severity: 'info', message });
  };
}
