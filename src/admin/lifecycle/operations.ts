/** The operations on the lifecycle rules of buckets. */
import * as v from 'valibot';
import { about, text, flag, integer, texts } from '../../base/data/schemas.js';
import { orElse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import {
  type LifecycleStep,
  lifecycleStepSchema,
  lifecycleReportSchema,
  cursorSchema,
  addStep,
  noTotals,
} from '../../pool/lifecycle/lifecycle-report.js';
import type { OperationContext } from '../api/operation-context.js';
import { type Parsed, type Steps, ofBucket, operation } from '../api/operation.js';

/** The count ends after this many objects and versions, which takes a few seconds. */
const EXAMINED_MAX = 100_000;

const change = {
  document: about('The rules, as the JSON text that the AWS CLI takes.', v.optional(text)),
  merge: about('The rules replace those with their IDs, and the others stay.', v.optional(flag)),
};
const dryRun = v.optional(v.strictObject({ ...change, atMs: v.optional(integer(0)) }));
const passFields = { bucket: text, dryRun: about('Changes nothing, and may try other rules or another time.', dryRun) };
type Pass = Parsed<typeof passFields>;

const steps: Steps<Pass, LifecycleStep> = {
  verb: 'lifecycle-step',
  next: ({ next }, request) => next && { ...request, next },
  join: (total, step) => ({
    ...step,
    actions: [...total.actions, ...step.actions],
    examined: total.examined + step.examined,
  }),
};
const pass = {
  access: 'console',
  changes: (request: Pass) => request.dryRun === undefined,
  answer: lifecycleStepSchema,
  route: ofBucket,
  audit: { fields: ['bucket'] },
  steps,
} as const;

const START = { prefix: 0, key: '', noncurrent: 0 };

/** A pass over a split bucket visits its partitions in the order of their numbers. */
async function takeStep(
  { lifecycle, cluster }: OperationContext,
  { bucket, dryRun, next }: Pass & Pick<LifecycleStep, 'next'>,
): Promise<LifecycleStep> {
  const members = cluster?.ranges.membersOf(bucket).sort((a, b) => a - b) ?? [];
  if (cluster === undefined || (members.length < 2 && next?.partition === undefined)) {
    return lifecycle.step(bucket, dryRun, next);
  }

  const partition = next?.partition ?? Math.min(...members);
  if (partition !== cluster.partition) {
    const cursor = { ...START, ...next, partition };
    const answer = await cluster.ask(partition, { verb: 'lifecycle-step', bucket, dryRun, next: cursor });
    return v.parse(lifecycleStepSchema, answer);
  }

  const own = await lifecycle.step(bucket, dryRun, next);
  const following = own.next === undefined ? members.find((each) => each > partition) : partition;
  return following === undefined
    ? own
    : { ...own, done: false, next: { ...(own.next ?? START), partition: following } };
}

/** Returns a warning if the rules would delete something after a change. Storing them explains what is wrong. */
export async function warnOfDeletions(
  context: OperationContext,
  { bucket, document, merge }: { readonly bucket: string } & Parsed<typeof change>,
): Promise<string[]> {
  if (document === undefined) return [];
  const dryRun = { document, merge };
  return forecastDeletions((next) => takeStep(context, { bucket, dryRun, next })).catch(orElse([]));
}

export const lifecycleOperations = [
  operation({
    name: 'lifecycle-list',
    summary: 'List the buckets that have lifecycle rules',
    access: 'console',
    changes: false,
    request: { withUploads: about('Also lists those whose uploads can expire.', v.optional(flag)) },
    answer: texts,
    route: { merge: (lists) => [...new Set(lists.flat())].sort() },
    run: ({ lifecycle }, { withUploads }) => lifecycle.buckets(withUploads === true),
  }),
  operation({
    name: 'lifecycle-show',
    summary: 'Show the lifecycle rules of a bucket',
    access: 'console',
    changes: false,
    request: { bucket: text },
    answer: lifecycleReportSchema,
    route: ofBucket,
    run: ({ lifecycle }, { bucket }) => lifecycle.rules(bucket),
  }),
  operation({
    name: 'lifecycle-set',
    summary: 'Store `document`, or remove the rule `remove`; with neither, remove all rules',
    access: 'console',
    changes: true,
    request: { bucket: text, ...change, remove: v.optional(text) },
    answer: v.object({ ...lifecycleReportSchema.entries, warnings: v.optional(texts) }),
    route: ofBucket,
    // A document that is refused may be another file, given by mistake.
    audit: { fields: ['bucket', 'remove'], answer: ['rules'] },
    async run(context, request) {
      const warnings = await warnOfDeletions(context, request);
      const report = await context.lifecycle.rules(request.bucket, request);
      return warnings.length === 0 ? report : { ...report, warnings };
    },
  }),
  operation({
    name: 'lifecycle-confirm',
    summary: 'Let the held lifecycle rules of a bucket take effect',
    access: 'console',
    changes: true,
    request: { bucket: text },
    answer: lifecycleReportSchema,
    route: ofBucket,
    audit: { fields: ['bucket'], answer: ['rules'] },
    run: ({ lifecycle }, { bucket }) => lifecycle.confirm(bucket),
  }),
  operation({
    name: 'lifecycle-run',
    summary: 'Apply the lifecycle rules of a bucket now',
    ...pass,
    request: passFields,
    run: takeStep,
  }),
  operation({
    name: 'lifecycle-step',
    summary: 'Take the next step of lifecycle-run',
    ...pass,
    request: { ...passFields, next: cursorSchema },
    run: takeStep,
  }),
];

/**
 * Says how much a change of lifecycle rules will delete (I23).
 * @param takeStep takes one step of a dry run with the new rules
 */
async function forecastDeletions(takeStep: (next: LifecycleStep['next']) => Promise<LifecycleStep>): Promise<string[]> {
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
