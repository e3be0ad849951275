/**
 * The operations on targets, and on the rules that send a bucket's changes to them. Each partition of a cluster has all
 * targets.
 */
import * as v from 'valibot';
import { about, count, flag, type Infer, integer, text, texts } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { storesOverlap } from '../../data/disk/s3/address.js';
import {
  type OutboxRules,
  notificationRuleSchema,
  replicationRuleSchema,
  readOutboxRules,
} from '../../engine/namespace/api/outbox.js';
import { checkBucketName } from '../../engine/objects/keys.js';
import { noSuchTarget } from '../../engine/objects/outbox/target-queues.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import { BACKLOG_DEFAULT } from '../../copies/targets/limits.js';
import { mergeTargetReports, targetReportSchema, type TargetReport } from '../../copies/targets/target-report.js';
import type { OperationContext } from '../api/operation-context.js';
import { always, ofBucket, operation } from '../api/operation.js';
import { addFields, type Definition, replaced, setFields, withTargetChange } from './definitions.js';

const off = v.optional(flag, false);

/**
 * A partition may lack a target if an earlier request has failed half-way, so only the whole cluster can tell that
 * there is none.
 */
async function ifPresent(context: OperationContext, name: string, act: () => Promise<unknown>): Promise<Changed> {
  const found = context.targets.has(name);
  if (!found && context.cluster === undefined) noSuchTarget(name);
  const result = found ? await act() : undefined;
  return { name, found, discarded: typeof result === 'number' ? result : 0 };
}

const changedSchema = v.object({
  name: text,
  found: flag,
  discarded: about('The changes that will not be delivered.', count),
});
type Changed = Infer<typeof changedSchema>;
const changed = {
  access: 'console',
  changes: true,
  answer: changedSchema,
  route: {
    merge: (answers: readonly Changed[], { name }: { readonly name: string }) =>
      answers.some(({ found }) => found)
        ? { name, found: true, discarded: answers.reduce((sum, { discarded }) => sum + discarded, 0) }
        : noSuchTarget(name),
  },
} as const;

const mergeOne = (answers: readonly TargetReport[]): TargetReport =>
  mergeTargetReports(answers)[0] ?? refuse('EIO', 'no partition has answered');

async function define(
  { targets: service, pool }: OperationContext,
  request: Definition,
  replace: boolean,
): Promise<TargetReport> {
  const { name, buckets = [], backlog = BACKLOG_DEFAULT } = request;
  const { kind, url, token, ca, batch, subject, jetstream, credentials } = request;
  for (const bucket of buckets) checkBucketName(bucket);
  const disks = kind === 's3' ? pool.diskSet.membership.members.map(({ directory }) => directory) : [];
  // A cluster also has a member in etcd.
  if (disks.some((disk) => disk.startsWith('s3://') && storesOverlap(disk, url))) {
    refuse('EINVAL', 'a disk of the pool lies at this address');
  }

  const access = { kind, url, token, ca, batch, subject, jetstream, credentials };
  await service.add(name, access, { buckets, backlogMax: backlog }, replace);
  const reports = await service.reports();
  return reports.find((each) => each.name === name) ?? noSuchTarget(name);
}

const targets = [
  operation({
    name: 'target-list',
    summary: 'List the targets of notifications and replication, with their backlogs',
    access: 'console',
    changes: false,
    request: {},
    answer: v.object({ items: v.array(targetReportSchema) }),
    route: { merge: (answers) => ({ items: mergeTargetReports(answers.flatMap(({ items }) => items)) }) },
    run: async (context) => ({ items: await context.targets.reports() }),
  }),
  operation({
    name: 'target-add',
    summary: 'Define a webhook, a NATS server or an S3 server as a target',
    access: 'console-or-named',
    changes: true,
    request: { ...addFields, replace: off },
    answer: v.object({ ...targetReportSchema.entries, warnings: v.optional(texts) }),
    route: { merge: mergeOne },
    audit: { fields: ['name', 'kind', 'buckets', 'backlog', 'replace'], answer: ['address'] },
    async run(context, request) {
      const present = request.replace ? context.targets.definitionOf(request.name) : undefined;
      if (present === undefined) return define(context, request, request.replace);
      const { wanted, warnings } = replaced(present, request);
      const report = await define(context, wanted, true);
      return { ...report, warnings };
    },
  }),
  operation({
    name: 'target-set',
    summary: 'Change a target; omitted fields keep their values, and null removes one',
    access: 'console-or-named',
    changes: true,
    request: setFields,
    answer: targetReportSchema,
    route: { merge: mergeOne },
    audit: { fields: ['name', 'kind', 'buckets', 'backlog'], answer: ['address'] },
    run(context, request) {
      const present = context.targets.definitionOf(request.name) ?? noSuchTarget(request.name);
      return define(context, withTargetChange(present, request), true);
    },
  }),
  operation({
    name: 'target-test',
    summary: 'Contact a target, and send a test event to a webhook or to NATS',
    route: 'one',
    access: 'console',
    changes: false,
    discloses: true,
    request: { name: text, connectOnly: about('No event is sent, so a webhook is not contacted.', off) },
    answer: v.object({ name: text, warnings: texts }),
    audit: { fields: ['name'], when: always },
    run: async (context, { name, connectOnly }, { connection }) => ({
      name,
      warnings: await context.targets.test(name, !connectOnly, connection),
    }),
  }),
  operation({
    name: 'target-remove',
    summary: 'Remove a target',
    ...changed,
    request: { name: text, force: about('Removes the target even if rules name it, or changes wait for it.', off) },
    audit: { fields: ['name', 'force'] },
    run: (context, { name, force }) => ifPresent(context, name, () => context.targets.remove(name, force)),
  }),
  operation({
    name: 'target-clear',
    summary: 'Discard the backlog of a target, and reset its counts of dropped and failed changes',
    ...changed,
    request: { name: text, oldest: about('Only this many are discarded, in each partition.', v.optional(integer(0))) },
    audit: { fields: ['name', 'oldest'], answer: ['discarded'] },
    run: (context, { name, oldest }) => ifPresent(context, name, () => context.targets.clear(name, oldest)),
  }),
  operation({
    name: 'target-resync',
    summary: 'Copy the versions that an S3 target lacks',
    ...changed,
    request: { name: text, all: about('The versions that were copied before are sent again.', off) },
    audit: { fields: ['name', 'all'] },
    run: (context, { name, all }) => ifPresent(context, name, () => context.targets.resync(name, all)),
  }),
];

const rulesFields = { notification: v.array(notificationRuleSchema), replication: v.array(replicationRuleSchema) };
const rulesReport = v.object({ bucket: text, ...rulesFields });

/** A rule with the id of a present one replaces that. */
function edited<Rule extends { readonly id: string }>(
  rules: readonly Rule[],
  put: Rule | undefined,
  remove: string | undefined,
): Rule[] {
  if (remove !== undefined && !rules.some(({ id }) => id === remove)) {
    refuse('ENOENT', `the bucket has no rule "${remove}"`);
  }
  if (put === undefined) return remove === undefined ? [] : rules.filter(({ id }) => id !== remove);
  const kept = rules.filter(({ id }) => id !== remove);
  return kept.some(({ id }) => id === put.id) ? kept.map((each) => (each.id === put.id ? put : each)) : [...kept, put];
}

async function edit({ store }: OperationContext, name: string, change: (rules: OutboxRules) => Partial<OutboxRules>) {
  const rules = await store.outbox.setRules(bucketNamed(store, name), change);
  return { bucket: name, ...rules };
}

/** @throws OperatingError EINVAL for a filter that was meant as a pattern, and would never match */
function refuseWildcard({
  prefix = '',
  suffix = '',
}: { readonly prefix?: string; readonly suffix?: string } = {}): void {
  const pattern = prefix.endsWith('*') ? prefix : suffix.startsWith('*') && suffix;
  if (pattern === false) return;
  refuse('EINVAL', `"${pattern}" would be compared as it is, because a filter has no wildcards`, 'Leave out the *.');
}

const ruleChange = { access: 'console', changes: true, answer: rulesReport, route: ofBucket } as const;

export const targetOperations = [
  ...targets,
  operation({
    name: 'rules-list',
    summary: 'List the notification and replication rules of a bucket, or of all buckets that have any',
    access: 'console',
    changes: false,
    request: { bucket: v.optional(text) },
    answer: v.object({ items: v.array(rulesReport) }),
    route: {
      merge: (answers, { bucket }) => {
        const byBucket = new Map(answers.flatMap((each) => each.items).map((item) => [item.bucket, item]));
        const items = [...byBucket.values()].sort((a, b) => (a.bucket < b.bucket ? -1 : 1));
        if (bucket !== undefined && items.length === 0) refuse('ENOENT', `there is no bucket "${bucket}"`);
        return { items };
      },
    },
    run({ store, cluster }, { bucket }) {
      if (bucket !== undefined && cluster === undefined) bucketNamed(store, bucket);
      const all = store.buckets.all().map((each) => ({ bucket: each.name, ...readOutboxRules(each) }));
      return {
        items: all.filter((each) =>
          bucket === undefined ? each.notification.length + each.replication.length > 0 : each.bucket === bucket,
        ),
      };
    },
  }),
  operation({
    name: 'notification-set',
    summary: 'Add or replace the notification rule `rule`, or remove the rule `remove`; with neither, remove all',
    ...ruleChange,
    request: {
      bucket: text,
      rule: v.optional(v.strictObject(notificationRuleSchema.entries)),
      remove: v.optional(text),
    },
    audit: { fields: ['bucket', 'rule', 'remove'] },
    run(context, { bucket, rule, remove }) {
      refuseWildcard(rule);
      return edit(context, bucket, (old) => ({ notification: edited(old.notification, rule, remove) }));
    },
  }),
  operation({
    name: 'replication-set',
    summary: 'Add or replace the replication rule `rule`, or remove the rule `remove`; with neither, remove all',
    ...ruleChange,
    request: {
      bucket: text,
      rule: v.optional(v.strictObject(replicationRuleSchema.entries)),
      remove: v.optional(text),
    },
    audit: { fields: ['bucket', 'rule', 'remove'] },
    run(context, { bucket, rule, remove }) {
      refuseWildcard(rule);
      return edit(context, bucket, (old) => ({ replication: edited(old.replication, rule, remove) }));
    },
  }),
];
