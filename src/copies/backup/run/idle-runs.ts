/**
 * Decides whether the schedule may skip a run, because the run would only repeat the last point. A skipped run writes
 * nothing to the pool, so that its disks can sleep.
 *
 * The claim that the copy is good still rests on evidence (I15). The destination is examined on each day that has a
 * skipped run, and each week of the calendar gets a real run.
 */
import { within } from '../../../base/async/waiting.js';
import { sha256Of } from '../../../base/crypto/sha256.js';
import { orElse } from '../../../base/errors.js';
import { DAY_SECONDS } from '../../../base/limits.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import {
  isSnapshotDue as beginsPeriod,
  NO_SCHEDULE,
  type Period,
  PERIODS,
} from '../../../pool/jobs/snapshot-schedule.js';
import { collectDefinitions } from '../common/carried-definitions.js';
import {
  type Backup,
  type Definitions,
  digestExclusions,
  backupExclusions,
  carriesAccounts,
} from '../common/definitions.js';
import type { BackupDelivery, BackupDestination } from '../destinations/destination.js';
import { isBackupDue } from '../common/schedule.js';
import type { BackupContext } from '../common/backup-context.js';
import { countVanished } from './vanished-points.js';
import { VERIFY_SECONDS } from './verification.js';
import { ignoreAsUnknown, ignoreUntilRetry } from '../../../base/expected-errors.js';

/** A copy stands in for skipped runs for this long at most, because each week gets a run. */
const STANDS_SECONDS_MAX = 7 * DAY_SECONDS;
/** The comparison with a snapshot waits for the commits of closed files. A pool that needs longer is not idle. */
const COMPARISON_MS_MAX = 1000;

type WithDestination = <T>(use: (destination: BackupDestination) => Promise<T>) => Promise<T>;

function isSamePeriod(period: Period, earlierSeconds: number, laterSeconds: number): boolean {
  const earlier = { created: { seconds: earlierSeconds, nanoseconds: 0 }, scheduled: true, heldUntilSeconds: 0 };
  return !beginsPeriod({ ...NO_SCHEDULE, [period]: 1 }, [earlier], laterSeconds);
}

function digestOf({ definitions, accounts }: Pick<BackupDelivery, 'definitions' | 'accounts'>): string {
  const json = JSON.stringify([definitions?.toString(), accounts?.toString()]);
  return sha256Of(json).toString('base64');
}

/** Describes the point of a run that has done all its work. @param previousSeconds the time of the run before */
export function describePoint(
  snapshot: Snapshot,
  delivery: BackupDelivery,
  previousSeconds = snapshot.created.seconds,
): Backup['lastPoint'] {
  // The expiry that this run leaves out is up to a later one.
  if (delivery.keepsAll === true) return undefined;
  return { snapshot: snapshot.id, digest: digestOf(delivery), previousSeconds };
}

/** Whether the record shows nothing that a run would have to repair, retry or examine. */
function isSound(backup: Backup): boolean {
  const { lastFailure, damage, suspects, isAway = false, risks = [] } = backup;
  const hasTrouble = lastFailure !== undefined || damage !== undefined || suspects !== undefined;
  const isAtRisk = risks.some(({ certain }) => certain);
  return isLastCopyGood(backup) && !hasTrouble && !isAtRisk && !isAway;
}

function isLastCopyGood({ lastGood, lastState, goodState }: Backup): boolean {
  return lastGood !== undefined && lastState !== undefined && lastState === goodState;
}

/**
 * A retention keeps the first point of each period. Any other point expires early, so it cannot stand in for a later
 * period. A mirror may have counts of its own, so all kinds of period matter, whatever `--keep` says.
 */
function coversPresent(previousSeconds: number, pointSeconds: number, nowSeconds: number): boolean {
  if (nowSeconds < pointSeconds || !isSamePeriod('weekly', pointSeconds, nowSeconds)) return false;
  const endedPeriods = PERIODS.filter((period) => !isSamePeriod(period, pointSeconds, nowSeconds));
  return endedPeriods.every((period) => !isSamePeriod(period, previousSeconds, pointSeconds));
}

/** A run also reads back the shares of the skipped ones, so only the last run of a round has to take place. */
function isVerificationDue(backup: Backup, nowSeconds: number): boolean {
  const { verifySeconds = VERIFY_SECONDS, everySeconds = 0, verifying } = backup;
  return verifySeconds !== 0 && nowSeconds + everySeconds >= (verifying?.since ?? 0) + verifySeconds;
}

/** Makes the check of a run without reading data back, and returns true if it leaves nothing for a run to do. */
async function isInOrder(destination: BackupDestination, backup: Backup): Promise<boolean> {
  const { lastState, findings } = backup;
  if (await destination.needsUpkeep()) return false;
  const points = await destination.points();
  if (points.at(-1)?.state !== lastState || countVanished(backup, points) > 0) return false;
  const { problems, damaged, repaired, risks } = await destination.check({ share: 0, known: findings });
  const isAtRisk = risks.some(({ certain }) => certain);
  return problems.length === 0 && damaged.length === 0 && repaired === 0 && !isAtRisk;
}

/** Returns the time of the last skipped run, at which the pool still equalled the good copy. */
export function lastSkipTime(backup: Backup): number | undefined {
  const { lastRunSeconds = 0, lastGood } = backup;
  return isLastCopyGood(backup) && lastRunSeconds > (lastGood?.at ?? 0) ? lastRunSeconds : undefined;
}

export class IdleRuns {
  /** When the destination of each backup was last examined in place of a run. */
  readonly #examinedSeconds = new Map<string, number>();

  constructor(
    private readonly backupContext: BackupContext,
    private readonly definitions: Pick<Definitions, 'remember' | 'hasUnsaved' | 'update'>,
  ) {}

  /** Returns true if the run that is due is not needed, and then counts it as done. The caller must own the backup. */
  async skip(backup: Backup, withDestination: WithDestination): Promise<boolean> {
    const nowSeconds = this.backupContext.clock.now().seconds;
    // Whatever fails here fails again in the run, which reports it.
    const isNeedless = await this.#isNeedless(backup, nowSeconds, withDestination).catch(orElse(false));
    if (isNeedless) this.definitions.remember(backup.name, { lastRunSeconds: nowSeconds });
    return isNeedless;
  }

  /** Stores the time of the last skipped run once the pool has changed, because its disks are awake then. */
  async saveIfChanged(backup: Backup): Promise<void> {
    if (!this.definitions.hasUnsaved(backup.name)) return;
    const snapshot = await this.#unchangedSnapshot(backup);
    if (snapshot === undefined) await this.definitions.update(backup.name, {}).catch(ignoreUntilRetry);
  }

  /**
   * Returns the backup as the status should show it. A new daemon does not know of the skipped runs, so it compares the
   * pool with the copy itself.
   */
  async withSkippedRuns(backup: Backup): Promise<Backup> {
    const nowSeconds = this.backupContext.clock.now().seconds;
    if (!isBackupDue(backup, nowSeconds) || !isSound(backup)) return backup;
    const snapshot = await this.#unchangedSnapshot(backup);
    if (snapshot === undefined) return backup;
    return { ...backup, lastRunSeconds: Math.min(nowSeconds, snapshot.created.seconds + STANDS_SECONDS_MAX) };
  }

  forget(name: string): void {
    this.#examinedSeconds.delete(name);
  }

  async #isNeedless(backup: Backup, nowSeconds: number, withDestination: WithDestination): Promise<boolean> {
    const { name, lastPoint, snapshots } = backup;
    const { pool } = this.backupContext;
    if (lastPoint === undefined || !isSound(backup) || isVerificationDue(backup, nowSeconds)) return false;
    if (pool.readOnlyReason !== undefined || pool.namespace.gate.undecided) return false;
    // A later snapshot belongs to a run that was interrupted.
    if (snapshots.at(-1)?.id !== lastPoint.snapshot) return false;

    const snapshot = await this.#unchangedSnapshot(backup);
    if (snapshot === undefined) return false;
    const pointSeconds = snapshot.created.seconds;
    if (!coversPresent(lastPoint.previousSeconds, pointSeconds, nowSeconds)) return false;
    const digest = await this.#presentDigest(backup, snapshot);
    if (digest !== lastPoint.digest) return false;

    const seenSeconds = [pointSeconds, this.#examinedSeconds.get(name) ?? 0];
    if (seenSeconds.some((seconds) => isSamePeriod('daily', seconds, nowSeconds))) return true;
    const isIntact = await withDestination((destination) => isInOrder(destination, backup));
    if (isIntact) this.#examinedSeconds.set(name, nowSeconds);
    return isIntact;
  }

  /** Returns the snapshot of the last point if the pool still equals it. */
  async #unchangedSnapshot({ lastPoint }: Backup): Promise<Snapshot | undefined> {
    const { pool, clock, cluster } = this.backupContext;
    // The restore of a cluster needs a point of the same time from every partition.
    if (cluster !== undefined) return undefined;
    const { snapshots } = pool.namespace;
    const snapshot = snapshots.all().find(({ id }) => id === lastPoint?.snapshot);
    if (snapshot === undefined) return undefined;
    const isUnchanged = await within(clock, COMPARISON_MS_MAX, snapshots.isUnchangedSince(snapshot)).catch(
      ignoreAsUnknown,
    );
    return isUnchanged === true ? snapshot : undefined;
  }

  async #presentDigest(backup: Backup, snapshot: Snapshot): Promise<string> {
    const exclusionsId = digestExclusions(backupExclusions(backup));
    const definitions = await collectDefinitions(this.backupContext, { ...backup, exclusionsId }, snapshot, new Set());
    const accounts = carriesAccounts(backup) ? await this.backupContext.exportAccounts() : undefined;
    return digestOf({ definitions, accounts });
  }
}
