/** Gathers what a destination knows of its points, so that a choice treats a mirror like a repository. */
import { ignoreAbsent } from '../../../../base/expected-errors.js';
import { chosenPaths } from '../../../../engine/namespace/api/included-paths.js';
import { parseDefinitions } from '../../common/carried-definitions.js';
import type { PointReport } from '../../common/results.js';
import { shown } from '../../common/backup-context.js';
import type { BackupDestination } from '../../destinations/destination.js';

/**
 * How many of a mirror's newest points a listing examines, if a sound one is among them. Each takes a round trip, and
 * these reach back over a day of hourly runs.
 */
export const MIRROR_POINTS_EXAMINED = 32;

export interface PointList {
  /** Oldest first. */
  readonly points: readonly PointReport[];
  /** The names of the points whose records are damaged. */
  readonly unreadable: readonly string[];
  /** A mirror has one history, which the pools write one after the other. */
  readonly isMirror: boolean;
  /**
   * The identity of the copied directory, by the names of a mirror's points. A pool that has taken the directory over,
   * by a restore or a promotion, continues the history of the pool before it.
   */
  readonly identities?: ReadonlyMap<string, string>;
}

/** A mirror lists only names and times. It tells the rest when a point is opened, which sends no file. */
async function examined(
  destination: BackupDestination,
  point: PointReport,
): Promise<{ point: PointReport; identity: string }> {
  const download = await destination.download(point, [], false).catch(ignoreAbsent);
  const sized = download?.isEmpty === true ? { ...point, files: 1, bytes: 0 } : point;
  const carried = parseDefinitions(download?.definitions?.toString());
  if (carried === undefined) return { point: sized, identity: '' };
  const described = {
    ...sized,
    pool: carried.pool,
    paths: chosenPaths(carried).map(shown),
    ...(carried.unconfirmedSince !== undefined && { unconfirmed_since: carried.unconfirmedSince }),
  };
  return { point: described, identity: carried.identity };
}

/** A slow change has begun before the run that noticed it, so the points in between get its mark too. */
function withEarlierMarks(points: readonly PointReport[]): PointReport[] {
  const sinceByPool = new Map<PointReport['pool'], number>();
  const marked = points.toReversed().map((point) => {
    const since = point.unconfirmed_since ?? sinceByPool.get(point.pool);
    if (since === undefined) return point;
    sinceByPool.set(point.pool, Math.min(since, sinceByPool.get(point.pool) ?? since));
    return point.at > since ? { ...point, unconfirmed_since: since } : point;
  });
  return marked.reverse();
}

/**
 * Lists the points at a destination. Of a mirror, it examines only the last points, and goes further back until one is
 * neither empty nor marked.
 * @param until later points are not examined
 */
export async function listPoints(destination: BackupDestination, until = Infinity): Promise<PointList> {
  const points = await destination.points();
  const unreadable = (await destination.unreadablePoints?.()) ?? [];
  const isMirror = points.some(({ pool }) => pool === null);
  if (!isMirror) return { points: withEarlierMarks(points), unreadable, isMirror };

  const described = new Map<PointReport, PointReport>();
  const identities = new Map<string, string>();
  let hasSound = false;
  let since = Infinity;
  for (const bare of points.filter(({ at }) => at <= until).reverse()) {
    if (hasSound && described.size >= MIRROR_POINTS_EXAMINED) break;
    const { point, identity } = await examined(destination, bare);
    described.set(bare, point);
    if (identity !== '') identities.set(point.point, identity);
    since = Math.min(since, point.unconfirmed_since ?? Infinity);
    hasSound ||= point.bytes !== 0 && point.at <= since && point.unconfirmed_since === undefined;
  }
  const all = points.map((bare) => described.get(bare) ?? bare);
  return { points: withEarlierMarks(all), unreadable, isMirror, identities };
}
