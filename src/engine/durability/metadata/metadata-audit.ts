/**
 * Verifies and repairs everything that a pool keeps besides shards: superblocks and lineage records, the voters'
 * replicas and logs, the working replica, and index backups. Scrub and check run all of it. The replicas are also
 * verified once after each start, because a start does not read them.
 */
import type { ServiceDependencies } from '../jobs/dependencies.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { FileInspection } from '../../../data/disk/device/media.js';
import { inspectSuperblock } from '../../../data/disk/identity/superblock-file.js';
import type { ReadableReplica } from '../../../metadata/index/kv/readable-replica.js';
import { afterRepair, attemptRepair, runVerification, type AuditOutcome } from '../../../metadata/quorum/api/audit.js';
import type { QuorumLog } from '../../../metadata/quorum/api/quorum-log.js';
import type { VerificationPause } from '../../../metadata/quorum/api/state-machine.js';
import { JobEnded } from '../jobs/job.js';
import { Pace, type PacedJob } from '../jobs/pace.js';
import { PACE_SHARE } from '../limits.js';
import type { DeadShards } from '../repair/dead-shards.js';
import { auditBackups, type IndexBackupPort, type NumberedDisk } from './index-backups.js';
import { describeItem, buildMetadataReport, type MetadataItem } from './report.js';

/** The delay before the replicas are verified, so that the mount and the first requests go first. */
const AFTER_START_MS = 5000;
/**
 * No step of an audit takes longer. Any further time between two pauses was spent waiting or repairing, and is not
 * paced.
 */
const STEP_MS_MAX = 50;

export interface MetadataAuditOptions extends Pick<ServiceDependencies, 'usage' | 'clock' | 'log'> {
  readonly quorum: Pick<QuorumLog, 'audit'>;
  readonly working: Pick<ReadableReplica, 'discard' | 'isVerified'>;
  readonly diskSet: Pick<DiskSet, 'members'>;
  readonly lineage: { inspect(disk: Disk): Promise<FileInspection> };
  /** In an encrypted pool, it inspects the superblocks together with their key slots. */
  readonly keySlots?: { inspect(disk: Disk): Promise<FileInspection> } | undefined;
  /** Otherwise this inspects the disk's share of the key for secrets, which is reported with the superblock. */
  readonly shares?: { inspect(disk: Disk): Promise<FileInspection> } | undefined;
  readonly backups: IndexBackupPort;
  readonly deadDisks?: Pick<DeadShards, 'emptied'>;
}

export interface AuditRequest {
  readonly repair: boolean;
  readonly pause: VerificationPause;
  /**
   * Called with the findings so far before a damaged working replica is discarded, which ends the process of a mounted
   * pool.
   */
  readonly beforeDiscard?: (items: readonly MetadataItem[]) => Promise<void>;
}

export class MetadataAudit {
  readonly #options: MetadataAuditOptions;

  constructor(options: MetadataAuditOptions) {
    this.#options = options;
  }

  /**
   * Audits all parts and returns one item for each file.
   * @throws what `pause` throws
   */
  async run({ repair, pause, beforeDiscard }: AuditRequest): Promise<MetadataItem[]> {
    const { diskSet, quorum, lineage, backups, clock } = this.#options;
    const { keySlots, shares } = this.#options;
    const inspect = async (disk: Disk): Promise<FileInspection> =>
      together([await (keySlots?.inspect(disk) ?? inspectSuperblock(disk)), await shares?.inspect(disk)]);
    const items: MetadataItem[] = [];
    const disks: NumberedDisk[] = [];
    const emptied = (await this.#options.deadDisks?.emptied()) ?? [];
    for (const { member, disk, reason } of diskSet.members()) {
      const { number } = member;
      if (member.state === 'failed' || emptied.includes(number)) continue;
      await pause(0);
      if (disk === undefined) {
        items.push({
          part: 'superblock',
          disk: number,
          state: 'unverified',
          message: `the disk is offline: ${reason?.message ?? ''}`,
        });
        continue;
      }
      disks.push({ number, disk });
      items.push({ part: 'superblock', disk: number, ...(await auditFile(disk, inspect, repair)) });
      items.push({
        part: 'lineage',
        disk: number,
        ...(await auditFile(disk, (each) => lineage.inspect(each), repair)),
      });
    }
    items.push(...(await quorum.audit({ repair, logs: true, pause })));
    // A new backup would be read from the working replica.
    const workingIntact = items.some(({ part, state }) => part === 'working-replica' && state === 'verified');
    items.push(
      ...(await auditBackups({
        disks,
        clock,
        pause,
        cipher: backups.cipher,
        writer: repair && workingIntact ? backups : undefined,
      })),
    );
    await this.#conclude(items, beforeDiscard);
    return items;
  }

  /** Returns a pause that lets an audit give way to users. */
  paced(checkpoint: () => Promise<void>, wanted: () => boolean, job?: PacedJob): VerificationPause {
    const { clock, usage } = this.#options;
    const pace = new Pace({ clock, usage, share: PACE_SHARE });
    let stepFromMs = clock.monotonicMs();
    return async (bytes) => {
      await pace.after(Math.min(STEP_MS_MAX, clock.monotonicMs() - stepFromMs), bytes, wanted, job);
      await checkpoint();
      stepFromMs = clock.monotonicMs();
    };
  }

  /** Schedules a background audit and repair of the replicas, AFTER_START_MS from now. */
  start(tasks: Supervisor): void {
    const step = (): Promise<void> => this.#verifyReplicas(() => task.stopped);
    const task = tasks.add({
      name: 'replica-check',
      what: 'the check of the replicas of the index',
      effect: 'reads',
      step,
    });
    task.start(AFTER_START_MS);
  }

  async #verifyReplicas(stopped: () => boolean): Promise<void> {
    if ((await this.#options.working.isVerified?.()) === true) return;
    const checkpoint = (): Promise<void> => (stopped() ? Promise.reject(new JobEnded()) : Promise.resolve());
    const pause = this.paced(checkpoint, stopped);
    try {
      const items = await this.#options.quorum.audit({ repair: true, logs: false, pause });
      this.#options.log('info', 'the replicas of the index were verified', {
        verified: buildMetadataReport(items).verified.replica,
      });
      // The status of the voters already shows which of them are offline.
      await this.#conclude(items.filter(({ state }) => state !== 'unverified'));
    } catch (error) {
      if (!(error instanceof JobEnded)) throw error;
    }
  }

  /**
   * Logs what was found. A damaged working replica is discarded only if a new one can be made: otherwise it holds what
   * is left of the index.
   */
  async #conclude(items: readonly MetadataItem[], beforeDiscard?: AuditRequest['beforeDiscard']): Promise<void> {
    const { log, working } = this.#options;
    for (const item of items) {
      if (item.state !== 'verified') log(item.state === 'damaged' ? 'error' : 'warn', describeItem(item));
    }
    const damaged = items.find(({ part, state }) => part === 'working-replica' && state === 'damaged');
    const replaceable = items.some(
      ({ part, state }) => part === 'replica' && (state === 'verified' || state === 'repaired'),
    );
    if (damaged === undefined || !replaceable) return;
    await beforeDiscard?.(items);
    working.discard(damaged.message ?? '');
  }
}

function together(all: readonly (FileInspection | undefined)[]): FileInspection {
  const damaged = all.filter((each) => each?.damage !== undefined);
  return {
    damage: damaged.length === 0 ? undefined : damaged.map((each) => each?.damage).join('; '),
    async rewrite() {
      for (const each of damaged) await each?.rewrite();
    },
  };
}

async function auditFile(
  disk: Disk,
  inspect: (disk: Disk) => Promise<FileInspection>,
  repair: boolean,
): Promise<AuditOutcome> {
  let inspected: FileInspection | undefined;
  const verify = async (): Promise<string | undefined> => {
    inspected = await inspect(disk);
    return inspected.damage;
  };
  const found = await runVerification(verify);
  if (found.state !== 'damaged' || inspected === undefined) return found;
  disk.health.checksumErrors++;
  if (!repair) return found;
  const failure = await attemptRepair(inspected.rewrite);
  return afterRepair(found, await runVerification(verify), failure);
}
