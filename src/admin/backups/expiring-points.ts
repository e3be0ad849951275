/** Tells the operator how many points in time the next run deletes under a backup's new settings (I23). */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { about, count } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';
import { plural } from '../../base/plural.js';
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import { type BackupContext, shown } from '../../copies/backup/common/backup-context.js';
import { backupExclusions, digestExclusions } from '../../copies/backup/common/definitions.js';
import { type Holding, lastCopies, lastCopiesText } from '../../copies/backup/common/last-copies.js';
import type { PointReport } from '../../copies/backup/common/results.js';
import { expiredPoints, formatKeep, KEEP_COUNTS } from '../../copies/backup/common/retention.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import type { OperationContext } from '../api/operation-context.js';

/** A change of the settings must not wait for all the retries of a destination that is down. */
const ANSWER_WAIT_MS = 20_000;

export const expiringPointsField = about(
  'The points in time that the next run deletes. Null if the destination has not answered, and absent unless the ' +
    'request may make points expire.',
  v.optional(v.nullable(count)),
);

interface ExpiryForecast {
  readonly expiring_points?: number | null;
  readonly warnings: readonly string[];
}

const scopeOf = (settings: BackupSettings): unknown => [chosenPaths(settings), backupExclusions(settings)];

/** Returns true if the new settings may delete a point that the old ones keep. */
export function mayExpireMore(old: BackupSettings, wanted: BackupSettings): boolean {
  if (old.keep === undefined || old.target.address !== wanted.target.address) return true;
  if (wanted.expiresOthers && !old.expiresOthers) return true;
  // A point that holds more can take the place of a last copy.
  if (!isDeepStrictEqual(scopeOf(old), scopeOf(wanted))) return true;
  return KEEP_COUNTS.some((name) => (wanted.keep?.[name] ?? 0) < (old.keep?.[name] ?? 0));
}

/** Applies the rules of a run to the points, and to the one that the run would add now. */
function listExpiring(
  { id, clock }: BackupContext,
  settings: BackupSettings,
  points: readonly PointReport[],
): string[] {
  // A mirror names neither pools nor paths.
  const isMirror = points.some(({ pool }) => pool === null);
  const next: Holding & Pick<PointReport, 'at'> = {
    point: '',
    at: clock.now().seconds,
    pool: isMirror ? null : id,
    paths: isMirror ? undefined : chosenPaths(settings).map(shown),
    exclusions_id: isMirror ? undefined : digestExclusions(backupExclusions(settings)),
  };
  const all = [...points, next];
  const own = all.filter(({ pool }) => settings.expiresOthers || pool === next.pool);
  const staying = lastCopies(all);
  const old = expiredPoints(settings.keep, own, ({ at }) => at);
  return old.map(({ point }) => point).filter((point) => !staying.includes(point));
}

function readPoints(
  { backups, clock }: OperationContext,
  { target }: BackupSettings,
  connection: AbortSignal,
): Promise<PointReport[] | undefined> {
  return backups.perform(connection, async (work) => {
    const giveUp = (): void => work.abort.abort(new OperatingError('ETIMEDOUT', 'the destination does not answer'));
    const cancel = clock.after(ANSWER_WAIT_MS, giveUp);
    const reading = backups.withDestination(target, undefined, work, (opened) => opened.points());
    return reading.catch(ignoreAsUnknown).finally(cancel);
  });
}

/**
 * Counts the points that would expire, and only reads the destination.
 * @param old the settings so far, if the pool has the backup
 */
export async function forecastExpiry(
  context: OperationContext,
  old: BackupSettings | undefined,
  settings: BackupSettings,
  connection: AbortSignal,
): Promise<ExpiryForecast> {
  const { keep, whole } = settings;
  // Partition 0 speaks for the backup of a whole cluster.
  if (keep === undefined || (whole !== undefined && context.cluster?.partition !== 0)) return { warnings: [] };
  const points = await readPoints(context, settings, connection);
  const names = points && listExpiring(context.backups.backupContext, settings, points);
  const expiring = names?.length;
  const hasKeptAll = old !== undefined && old.keep === undefined;
  if (expiring === 0 && !hasKeptAll) return { expiring_points: 0, warnings: [] };

  const amount =
    points === undefined
      ? 'the destination does not answer, so it is unknown how many points in time will expire'
      : `${expiring} of ${plural(points.length, 'point')} in time will expire`;
  const warning =
    `${amount}${hasKeptAll ? ', and the backup has kept all its points so far' : ''}. ` +
    `The next run deletes all but ${formatKeep(keep)} and the newest. "ostraka backup set --keep all" prevents that.`;
  const earlier = lastCopies(points ?? []).filter((point) => point !== points?.at(-1)?.point);
  const last = earlier.filter((point) => names?.includes(point));
  const ofLast = last.length === 0 ? [] : [`among them, ${lastCopiesText(last)}. Restore first what you need.`];
  return { expiring_points: expiring ?? null, warnings: [warning, ...ofLast] };
}
