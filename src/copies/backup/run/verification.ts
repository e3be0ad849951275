/** Checks a backup's destination, and records what was found. Only this file declares a copy good (I15). */
import { GiB } from '../../../base/limits.js';
import { chosenPaths } from '../../../engine/namespace/api/included-paths.js';
import type { MissingFiles } from '../../../engine/namespace/api/missing-files.js';
import type { FileRangeReader } from '../../../engine/namespace/api/mirrors.js';
import type { Backup, BackupChanges, BackupRecord } from '../common/definitions.js';
import type { PointReport } from '../common/results.js';
import { isAmong, shown, type BackupContext } from '../common/backup-context.js';
import type {
  CheckRequest,
  DamagedPointReport,
  BackupDelivery,
  BackupDestination,
  VerificationVerdict,
} from '../destinations/destination.js';

/** The default period in which the runs read all of a backup back. */
export const VERIFY_SECONDS = 30 * 86_400;
/** A run that has much to read back records its progress after this share, or these bytes if that is more. */
const STEP_SHARE = 0.05;
const STEP_BYTES = 64 * GiB;

/** The copy that a run has just made. */
export interface NewCopy {
  readonly state: string;
  readonly report: NonNullable<Backup['lastGood']>;
  /** What it is known to lack. */
  readonly missing: MissingFiles;
  readonly absentPaths: Backup['absentPaths'];
  /** Reads the states that the pool still has, by their ids. */
  readonly sources: ReadonlyMap<string, FileRangeReader>;
}

/**
 * Returns what earlier checks have shown about the packs that a transfer may reuse. An operator who has turned the
 * reading off has accepted that old packs go unread.
 */
export function collectPackEvidence({
  findings,
  suspects = [],
  verifiedSeconds,
  verifySeconds,
}: Backup): BackupDelivery['evidence'] {
  const readsBack = verifySeconds !== 0;
  if (findings === undefined && readsBack) return undefined;
  return {
    suspects: suspects.concat(findings?.suspects ?? []),
    coversOthers: verifiedSeconds !== undefined || !readsBack,
  };
}

export class Verification {
  constructor(
    private readonly backupContext: BackupContext,
    private readonly destination: BackupDestination,
    private readonly record: BackupRecord,
  ) {}

  private get backup(): Backup {
    return this.record.backup;
  }

  /** Checks a new copy, and reads back the share of the backup that is due. Returns the number of repaired objects. */
  async afterRun(copy: NewCopy): Promise<number> {
    const { verifySeconds = VERIFY_SECONDS, everySeconds = 0, findings } = this.backup;
    const now = this.backupContext.clock.now().seconds;
    const since = Math.min(now, this.backup.verifying?.since ?? now);
    // The share is that of the next run's time, so the period is never exceeded.
    const due = verifySeconds === 0 ? 0 : Math.min(1, (now + everySeconds - since) / verifySeconds);
    let share = this.backup.verifying?.share ?? 0;
    let repaired = 0;
    do {
      share = Math.min(due, share + Math.max(STEP_SHARE, STEP_BYTES / (findings?.bytes ?? 0)));
      const readsAll = share === 1;
      const progress = { verifying: { since, share } };
      const verdict = await this.#check({ share, sources: copy.sources }, readsAll, progress, copy);
      repaired += verdict.repaired;
    } while (share < due);
    return repaired;
  }

  onRequest(how: { readonly latest: boolean; readonly quick: boolean }): Promise<VerificationVerdict> {
    return this.#check(how, !how.latest && !how.quick, {});
  }

  /** Takes back what the backup claims of points that the operator is about to remove. */
  async withdraw(points: readonly PointReport[]): Promise<void> {
    const { goodState, lastState, damage } = this.backup;
    if (points.some(({ state }) => state === goodState)) {
      await this.record.update({ goodState: undefined, lastGood: undefined });
    }
    if (points.some(({ state }) => state === lastState)) {
      await this.record.update({
        lastState: undefined,
        missing: undefined,
        damage: damage && { ...damage, newest: false },
      });
    }
  }

  /** Records that points have gone. */
  async afterExpiry(): Promise<void> {
    const findings = await this.destination.findings?.();
    const { damage } = this.backup;
    if (findings !== undefined) {
      await this.record.update({ findings, damage: withPoints(damage, findings.damaged.map(String)) });
    }
  }

  async #check(
    how: CheckRequest,
    readsAll: boolean,
    fields: BackupChanges,
    copy?: NewCopy,
  ): Promise<VerificationVerdict> {
    const { backupContext, destination, backup } = this;
    const state = copy?.state ?? backup.lastState;
    const verdict = await destination.check({ ...how, state, known: backup.findings, suspects: backup.suspects });
    const points = await destination.points();
    const findings = await destination.findings?.();
    const at = backupContext.clock.now().seconds;
    const newest = points.findLast((each) => each.state === state);
    const problems = [...verdict.problems];
    if (state !== undefined && newest === undefined) {
      problems.unshift('The destination lacks the last copy that this backup has made.');
    }
    if (points.length === 0 || verdict.points === 0) problems.unshift('The destination has no point in time.');

    let newestDamage: DamagedPointReport | undefined = verdict.damaged.find(({ point }) => point === newest?.point);
    if (newest !== undefined && copy !== undefined && copy.missing.count > 0) {
      newestDamage ??= { point: newest.point, missing: copy.missing, needsWholeCopy: false };
    }

    // A point stays damaged until it has been read again.
    const unread = backup.damage?.points.filter((point) => verdict.unread?.includes(point)) ?? [];
    const found = [...verdict.damaged, newestDamage].flatMap((each) => each?.point ?? []);
    const damaged = findings?.damaged.map(String) ?? [...new Set([...unread, ...found])];
    const isBad =
      state !== undefined && (newest === undefined || newestDamage !== undefined || unread.includes(newest.point));
    const { absentPaths } = copy ?? backup;
    const isGood = !isBad && absentPaths === undefined;
    const good = isGood ? newest : this.#olderGood(points, damaged, findings !== undefined);
    const damage = {
      at,
      newest: isBad,
      files: newestDamage?.missing?.count ?? null,
      points: [],
      unrepaired_objects: verdict.unrepaired,
    };

    const changes: { -readonly [Field in keyof BackupChanges]: BackupChanges[Field] } = { ...fields };
    if (backup.suspects !== undefined) changes.suspects = undefined;
    if (readsAll && verdict.points > 0) {
      changes.verifiedSeconds = at;
      changes.verifying = { since: at, share: 0 };
    }
    if (copy !== undefined) {
      changes.lastState = state;
      changes.absentPaths = absentPaths;
      changes.lastRunSeconds = copy.report.at;
    }
    changes.findings = findings;
    changes.risks = [...verdict.risks];
    changes.damage = withPoints(damage, damaged);
    changes.startsOver = verdict.reliesOnDamage === true || newestDamage?.needsWholeCopy;

    // A repository first gets the lost bytes back into their packs, which repairs its older points too. Only a run
    // can do that.
    if (copy !== undefined || findings === undefined) {
      const missing = newestDamage?.missing;
      changes.missing = missing === undefined ? undefined : { files: missing.files, count: missing.count };
    }

    if (good === undefined) changes.lastGood = undefined;
    else if (good === newest && copy !== undefined) changes.lastGood = copy.report;
    else changes.lastGood = this.#reportOf(good);
    changes.goodState = good?.state ?? backup.goodState;

    await this.record.update(changes);
    return { ...verdict, problems };
  }

  /**
   * A repository is checked as a whole. Of another pool's states, only the one that was good when it arrived is known.
   */
  #olderGood(points: readonly PointReport[], damaged: readonly string[], knowsAll: boolean): PointReport | undefined {
    const isKnown = ({ pool, state }: PointReport): boolean =>
      knowsAll ? pool === this.backupContext.id : state === this.backup.goodState && this.backup.lastGood !== undefined;
    const wanted = chosenPaths(this.backup).map(shown);
    const holdsAll = ({ paths = wanted }: PointReport): boolean => wanted.every((path) => isAmong(path, paths));
    return points.findLast((each) => isKnown(each) && holdsAll(each) && !damaged.includes(each.point));
  }

  #reportOf({ at, added_bytes: added }: PointReport): Backup['lastGood'] {
    const { lastGood } = this.backup;
    return lastGood?.at === at ? lastGood : { at, finished_at: at, sent_bytes: added ?? 0, is_full: false };
  }
}

/** Returns undefined if nothing is wrong any more. */
function withPoints(damage: Backup['damage'], points: string[]): Backup['damage'] {
  if (damage === undefined) return undefined;
  const isDamaged = damage.newest || points.length > 0 || damage.unrepaired_objects > 0;
  return isDamaged ? { ...damage, points } : undefined;
}
