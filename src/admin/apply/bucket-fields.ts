/** The fields of a bucket, apart from its lifecycle rules. */
import * as v from 'valibot';
import { integer, text } from '../../base/data/schemas.js';
import { orElse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { BUCKETS_MAX, DEFAULT_RETENTION_MAX } from '../../engine/namespace/limits.js';
import { BYPASS_CHOICES } from '../../frontend/s3/api/object-lock.js';
import { parsePolicy } from '../../frontend/s3/policy/document.js';
import { isPublic } from '../../frontend/s3/policy/public.js';
import type { VersioningRequest } from '../buckets/operations.js';
import { canonicalJson, EXISTS, parseDocument, sibling, type ConfigEntryName } from './entries.js';
import { defineField, hasAllow, hasDeny, quotaField, switchField, type EntryChange, type PlanView } from './field.js';
import { MIXED } from './pool-state.js';
import type { ApplyRequest } from './requests.js';

const ownerSchema = v.nullable(text);
const periodSchema = v.nullable(
  v.object({ count: integer(1, DEFAULT_RETENTION_MAX.days), unit: v.picklist(['days', 'years']) }),
);
type RetentionPeriod = v.InferOutput<typeof periodSchema>;

const NEEDS_LOCK = 'this needs "object-lock: true"';
const NOT_AS_IN_FILE = 'the retention in the pool differs from the file, and nobody can undo a lock in compliance mode';

const stored = (entry: ConfigEntryName, field: string, { pool }: PlanView): unknown =>
  pool.values.get(sibling(entry, field));
const isLocked = (entry: ConfigEntryName, view: PlanView): boolean => stored(entry, 'object-lock', view) === true;

export function isPublicPolicy(bucket: string, document: unknown): boolean {
  try {
    return typeof document === 'string' && isPublic(parsePolicy(document, { kind: 'bucket', bucket }));
  } catch (error) {
    return orElse(false)(error);
  }
}

function setVersioning({ name }: ConfigEntryName, versioning: VersioningRequest): ApplyRequest[] {
  return [{ verb: 'bucket-set', name, versioning }];
}

function createBucket(entry: ConfigEntryName, view: PlanView): EntryChange {
  const { name } = entry;
  const { values, buckets } = view.pool;
  const covered = sibling(entry, 'owner');
  const owner = v.parse(ownerSchema, view.wanted(covered) ?? null) ?? undefined;
  const isTaken = buckets.get(name)?.isNameTaken === true;
  const isTooMany = values.names('bucket').length >= BUCKETS_MAX;
  return {
    action: owner === undefined ? 'create' : `create for the user "${owner}"`,
    requests: [{ verb: 'bucket-create', name, owner }],
    grants: true,
    needs: owner === undefined ? [] : [{ kind: 'user', name: owner }],
    covers: owner === undefined ? [] : [covered],
    refusal: isTaken
      ? `/${name} exists in the pool. Publish it with "ostraka bucket create --path"`
      : isTooMany && `a pool has at most ${BUCKETS_MAX} buckets`,
  };
}

function reasonToKeepBucket({ name }: ConfigEntryName, { pool }: PlanView): string | false {
  const facts = pool.buckets.get(name);
  if (facts?.isPublished === true) return 'It publishes a directory.';
  return facts?.isEmpty !== true && 'It is not empty.';
}

function changeRetention(entry: ConfigEntryName, period: RetentionPeriod, isCompliance: boolean): EntryChange {
  const mode = isCompliance ? 'compliance' : 'governance';
  if (period === null) {
    return {
      action: 'remove the retention',
      requests: setVersioning(entry, { defaultRetention: null }),
      implies: [[sibling(entry, 'compliance'), false]],
      grants: true,
    };
  }
  return {
    action: `retain for ${plural(period.count, period.unit.slice(0, -1))}, in ${mode} mode`,
    requests: setVersioning(entry, { defaultRetention: { ...period, mode } }),
    grants: true,
  };
}

export const bucketFields = {
  [EXISTS]: defineField({
    ...switchField,
    change(entry, exists, view) {
      if (exists) return createBucket(entry, view);
      return { action: 'delete', requests: [{ verb: 'bucket-delete', name: entry.name }] };
    },
    effect: (entry, view) => `${reasonToKeepBucket(entry, view) || 'It is empty.'} Pruning deletes no object.`,
    keeps: reasonToKeepBucket,
  }),
  versioning: defineField({
    ...switchField,
    rank: (_, isOn) => (isOn ? -5 : -3),
    change(entry, isOn, view) {
      const isReplicated = view.pool.buckets.get(entry.name)?.isReplicated === true;
      const user = isLocked(entry, view) ? 'Object Lock' : isReplicated && 'replication';
      return {
        action: isOn ? 'enable versioning' : 'suspend versioning',
        requests: setVersioning(entry, { state: isOn ? 'enabled' : 'suspended' }),
        grants: !isOn,
        refusal: !isOn && user && `its ${user} needs versioning`,
      };
    },
    effect: () => 'The bucket still keeps older versions.',
    keeps: (entry, view) =>
      (isLocked(entry, view) || view.pool.buckets.get(entry.name)?.isReplicated === true) &&
      'Object Lock and replication need versioning.',
  }),
  'object-lock': defineField({
    ...switchField,
    rank: () => -4,
    change: (entry, isOn) => ({
      action: isOn ? 'enable Object Lock' : 'remove Object Lock',
      requests: setVersioning(entry, { state: 'enabled', objectLock: true }),
      grants: !isOn,
      refusal: !isOn && 'Object Lock cannot be removed',
      implies: [[sibling(entry, 'versioning'), true]],
    }),
    keeps: () => 'Object Lock cannot be removed.',
  }),
  bypass: defineField({
    schema: v.picklist(BYPASS_CHOICES),
    initial: () => 'admins' as const,
    rank: () => -3,
    change: (entry, bypass, view) => ({
      action: `set the bypass to ${bypass}`,
      requests: setVersioning(entry, { bypass }),
      grants: bypass === 'owner',
      restricts: bypass === 'admins',
      refusal: !isLocked(entry, view) && NEEDS_LOCK,
    }),
    effect: () => 'The owner can still weaken the locks.',
  }),
  retention: defineField({
    schema: periodSchema,
    initial: () => null,
    rank: () => -1,
    change(entry, period, view) {
      const mode = sibling(entry, 'compliance');
      const isNew = (stored(entry, 'retention', view) ?? null) === null;
      const isCompliance = isNew ? view.wanted(mode) : view.pool.values.get(mode);
      const isUnwanted = period !== null && isCompliance === true && view.wanted(mode) === false;
      return {
        ...changeRetention(entry, period, isCompliance === true),
        ...(isNew && { grants: false, covers: isCompliance === undefined ? [] : [mode] }),
        refusal: isLocked(entry, view) ? isUnwanted && NOT_AS_IN_FILE : NEEDS_LOCK,
      };
    },
    effect: () => 'New objects are still locked.',
  }),
  compliance: defineField({
    ...switchField,
    // No object gets an irrevocable lock for a period that the file does not give it.
    rank: (_, isOn) => (isOn ? 0 : -2),
    change(entry, isOn, view) {
      const period = v.parse(periodSchema, stored(entry, 'retention', view) ?? null);
      const wantedPeriod = view.wanted(sibling(entry, 'retention')) ?? period;
      return {
        ...changeRetention(entry, period, isOn),
        refusal: isOn && canonicalJson(wantedPeriod) !== canonicalJson(period) && NOT_AS_IN_FILE,
        ...(period === null && { action: 'set the mode of the retention', refusal: 'the bucket has no retention' }),
        grants: !isOn,
      };
    },
    effect: () => 'Nobody can shorten the locks of new objects.',
  }),
  private: defineField({
    ...switchField,
    // The block ends after an earlier policy is gone, unless it would refuse the new one.
    rank: (entry, isOn, view) => (isOn || isPublicPolicy(entry.name, view.wanted(sibling(entry, 'policy'))) ? 1 : 3),
    change: ({ name }, isOn) => ({
      action: `switch Block Public Access ${isOn ? 'on' : 'off'}`,
      requests: [{ verb: 'bucket-set', name, private: isOn }],
      grants: !isOn,
      restricts: isOn,
    }),
  }),
  policy: defineField({
    schema: v.nullable(text),
    initial: () => null,
    meaning: parseDocument,
    rank: () => 2,
    change(entry, document, view) {
      const { name } = entry;
      const before = view.pool.values.get(entry) ?? null;
      const isOpen = isPublicPolicy(name, document);
      const privacy = stored(entry, 'private', view);
      const isBlocked = view.pool.blocksPublicAccess || privacy === true;
      const endsDeny = hasDeny(before) && 'the statements of the policy that deny access no longer apply';
      const mayBeBlocked =
        isOpen && privacy === MIXED && 'a part of Block Public Access is on, which may refuse the policy';
      return {
        action: document === null ? 'remove the policy' : `set a ${isOpen ? 'public ' : ''}policy`,
        requests: [{ verb: 'bucket-set', name, policy: document }],
        grants: document !== null || (hasDeny(before) && !isPublicPolicy(name, before)),
        restricts: hasDeny(document) || (hasAllow(before) && !isOpen),
        refusal: isOpen && isBlocked && 'the policy is public, and Block Public Access forbids that',
        warning: document === null ? endsDeny : mayBeBlocked,
      };
    },
    effect: (entry, view) =>
      isPublicPolicy(entry.name, view.pool.values.get(entry))
        ? 'The policy still gives anyone access.'
        : 'The policy still applies to the users that it names.',
  }),
  owner: defineField({
    schema: ownerSchema,
    initial: () => null,
    rank: () => 9,
    change: (entry, owner, view) => ({
      action: owner === null ? 'remove the owner' : `give it to the user "${owner}"`,
      requests: [{ verb: 'bucket-set', name: entry.name, owner }],
      grants: owner !== null,
      restricts: (view.pool.values.get(entry) ?? null) !== null,
      needs: owner === null ? [] : [{ kind: 'user', name: owner }],
    }),
    effect: (entry, view) => `The user "${String(view.pool.values.get(entry))}" still owns the bucket.`,
  }),
  'quota bytes': quotaField('bytes'),
  'quota inodes': quotaField('inodes'),
};
