/** Says how much a change of lifecycle rules will delete (I23). */
import { plural } from '../../base/plural.js';
import { addStep, type LifecycleStep, noTotals } from '../../pool/lifecycle/lifecycle-report.js';

/** The count ends after this many objects and versions, which takes a few seconds. */
const EXAMINED_MAX = 100_000;

/** @param takeStep takes one step of a dry run with the new rules */
export async function forecastDeletions(
  takeStep: (next: LifecycleStep['next']) => Promise<LifecycleStep>,
): Promise<string[]> {
  const totals = noTotals();
  let next: LifecycleStep['next'];
  do {
    const step = await takeStep(next);
    addStep(totals, step);
    next = step.next;
  } while (next !== undefined && totals.examined < EXAMINED_MAX);

  const parts: string[] = [];
  if (totals.expired > 0) parts.push(`expire ${plural(totals.expired, 'object')}`);
  if (totals.removed > 0) parts.push(`delete ${plural(totals.removed, 'older version')} for good`);
  const more = next === undefined ? '' : ', and perhaps more';
  return parts.length === 0 ? [] : [`at their next pass, the rules ${parts.join(' and ')}${more}.`];
}
