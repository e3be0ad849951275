/** Chooses the point in time that a restore takes. */
import { refuse } from '../../base/errors.js';
import { formatMoment } from '../../base/values/moment.js';
import type { PointReport } from './results.js';
import type { Target } from './target.js';

export interface PointChoice {
  /** The newest point that is not later is restored. */
  readonly at?: number | undefined;
  readonly point?: string | undefined;
}

export async function choosePoint(target: Target, { at = Infinity, point }: PointChoice): Promise<PointReport> {
  const points = await target.points();
  const hint = '"ostraka backup list --from ADDRESS" shows the points.';
  const [oldest = refuse('ENOENT', 'the backup has no point in time', 'Check the address.')] = points;
  if (point !== undefined)
    return points.find((each) => each.point === point) ?? refuse('ENOENT', `the backup has no point "${point}"`, hint);
  return (
    points.findLast((each) => each.at <= at) ??
    refuse('ENOENT', `the backup has no point before ${formatMoment(at * 1000)}: its oldest is of ${formatMoment(oldest.at * 1000)}`, hint)
  );
}
