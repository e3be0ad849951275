/**
 * Adds the points of a cluster's partitions up, so that its state is judged as a whole. One partition alone may be
 * empty, or shrink because its buckets have moved.
 */
import type { PointReport } from '../../common/results.js';

function nearestTo({ at }: PointReport, points: readonly PointReport[]): PointReport | undefined {
  let nearest: PointReport | undefined;
  for (const point of points) {
    if (nearest === undefined || Math.abs(point.at - at) <= Math.abs(nearest.at - at)) nearest = point;
  }
  return nearest;
}

/** The result has the name and the time of `own`. The partitions have their top directory in common. */
function together(own: PointReport, others: readonly PointReport[]): PointReport {
  let { files, bytes } = own;
  for (const other of others) {
    files = files === null || other.files === null ? null : files + other.files - 1;
    bytes = bytes === null || other.bytes === null ? null : bytes + other.bytes;
  }
  const marks = [own, ...others].flatMap(({ unconfirmed_since: since }) => since ?? []);
  return { ...own, files, bytes, ...(marks.length > 0 && { unconfirmed_since: Math.min(...marks) }) };
}

/**
 * Returns the state that each point of one partition stands for, oldest first.
 * @param history the points of that partition, which end with the chosen one
 * @param others all points of each other partition
 * @param chosen the points of the other partitions that go with the chosen one
 */
export function clusterHistory(
  history: readonly PointReport[],
  others: readonly (readonly PointReport[])[],
  chosen: readonly PointReport[],
): PointReport[] {
  const nearest = (own: PointReport): PointReport[] => others.flatMap((points) => nearestTo(own, points) ?? []);
  const states = history.map((own) => together(own, nearest(own)));
  const last = history.at(-1);
  if (last === undefined) return states;
  // Another partition may have made points since. The name of the chosen point then stands for an earlier state.
  const chosenStates = chosen.map(({ state }) => state);
  const isSame = nearest(last).every(({ state }) => chosenStates.includes(state));
  return [...(isSame ? states.slice(0, -1) : states), together(last, chosen)];
}
