/**
 * Chooses the point in time that a restore takes. Where the choice could surprise the operator, it asks for one
 * instead.
 */
import { refuse } from '../../base/errors.js';
import { DAY_SECONDS } from '../../base/limits.js';
import { plural } from '../../base/plural.js';
import { formatMoment } from '../../base/values/moment.js';
import { formatBytes } from '../../base/values/size.js';
import type { PointReport } from './results.js';
import type { Destination } from './destination.js';

/** A refusal describes this many pools, each by this many digits of its id. */
const POOLS_SHOWN = 8;
const ID_DIGITS = 8;
const LIST_HINT = '"ostraka backup list --from ADDRESS" shows the points.';

export interface PointChoice {
  /** The newest point that is not later is restored. */
  readonly at?: number | undefined;
  readonly point?: string | undefined;
  /** The start of the id of the pool that wrote the point. */
  readonly source?: string | undefined;
  /** The last state that the pool's own backup has copied, if the restore is from that. */
  readonly lastState?: string | undefined;
}

export const shortId = (pool: string): string => pool.slice(0, ID_DIGITS);

function ofOnePool(all: readonly PointReport[], source = ''): PointReport[] {
  const points = all.filter(({ pool }) => pool?.startsWith(source.toLowerCase()) ?? true);
  if (new Set(points.map(({ pool }) => pool)).size === 1) return points;
  const newestByPool = new Map(all.map((each) => [each.pool, each]));
  const choices = [...newestByPool.values()].slice(-POOLS_SHOWN).map(({ pool, at, files, bytes }) => {
    const size = `${plural(files ?? 0, 'file')}, ${formatBytes(bytes ?? 0)}`;
    return `--source ${shortId(pool ?? '')} (${size} on ${formatMoment(at * 1000)})`;
  });
  const what = points.length === 0 ? `only points of other pools than ${shortId(source)}` : 'points of several pools';
  return refuse('EINVAL', `the backup has ${what}`, `Choose with ${choices.join(' or ')}.`);
}

export async function choosePoint(
  destination: Destination,
  { at = Infinity, point, source, lastState }: PointChoice,
): Promise<PointReport> {
  const all = await destination.points();
  const unreadable = (await destination.unreadablePoints?.()) ?? [];
  if (unreadable.some((each) => each === point || all.length === 0)) {
    refuse(
      'EBADMSG',
      `the record of the backup's point ${point ?? unreadable.join(', ')} is missing or damaged`,
      LIST_HINT,
    );
  }

  if (all.length === 0) refuse('ENOENT', 'the backup has no point in time', 'Check the address.');
  if (point !== undefined) {
    return (
      all.find((each) => each.point === point) ?? refuse('ENOENT', `the backup has no point "${point}"`, LIST_HINT)
    );
  }

  const points = ofOnePool(all, source);
  const oldest = formatMoment((points[0]?.at ?? 0) * 1000);
  const chosen =
    points.findLast((each) => each.at <= at) ??
    refuse(
      'ENOENT',
      `the backup has no point before ${formatMoment(at * 1000)}: its oldest is of ${oldest}`,
      LIST_HINT,
    );
  const earlier = points.slice(0, points.indexOf(chosen));
  if (at !== Infinity && earlier.some((each) => each.at > chosen.at + DAY_SECONDS)) {
    refuse(
      'EINVAL',
      'the dates of the points are out of order, because a clock was wrong',
      `Choose one with --point. ${LIST_HINT}`,
    );
  }

  const next = Number(points[points.indexOf(chosen) + 1]?.point ?? Infinity);
  const lacksLast =
    at === Infinity &&
    typeof chosen.pool === 'string' &&
    lastState !== undefined &&
    !all.some(({ state }) => state === lastState);
  if (lacksLast || unreadable.some((each) => Number(each) > Number(chosen.point) && Number(each) < next)) {
    refuse(
      'EBADMSG',
      `the backup has lost a point that is later than the one of ${formatMoment(chosen.at * 1000)}`,
      `To restore the earlier state, add --point ${chosen.point}.`,
    );
  }
  return chosen;
}
