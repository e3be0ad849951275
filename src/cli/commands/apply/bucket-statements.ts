/** Compares a bucket of a file, with its access, its locks and its lifecycle rules, with that of a pool. */
import type { VersioningRequest } from '../../../admin/buckets/operations.js';
import type { AnswerOf, Client, ControlRequest } from '../../../admin/operations.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { plural } from '../../../base/plural.js';
import { PUBLIC_BLOCKS } from '../../../frontend/s3/access/bucket-rules.js';
import { filterOf, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { present } from '../../shared/values.js';
import type { WantedBucket } from './config-file.js';
import { comparing, EXISTENCE, subjectOf, type Statement, meaningOf, omitting } from './statement.js';
import type { Located } from './yaml-file.js';

type Stored = AnswerOf<'bucket-show'> | undefined;
type Part = Omit<Statement, 'subject'>;

/** What limits the buckets of a pool. */
export interface BucketContext {
  readonly client: Client;
  readonly blocksPublicAccess: boolean;
  readonly classes: readonly string[];
}

function* lockParts(name: string, wanted: WantedBucket, stored: Stored): Generator<Part> {
  const { versioning, 'object-lock': objectLock, retention, compliance, bypass } = wanted;
  const lock = stored?.object_lock ?? undefined;
  const lacksLock = lock === undefined && objectLock?.value !== true && 'this needs "object-lock: true"';
  const setting = (change: VersioningRequest): ControlRequest[] => [{ verb: 'bucket-set', name, versioning: change }];
  if (versioning !== undefined) {
    yield {
      ...versioning,
      aspect: 'versioning',
      action: versioning.value ? 'enable versioning' : 'suspend versioning',
      holds: (stored?.versioning === 'enabled') === versioning.value,
      mistake: lock !== undefined && 'its Object Lock needs versioning',
      requests: setting({ state: versioning.value ? 'enabled' : 'suspended' }),
    };
  }
  if (objectLock !== undefined) {
    yield {
      ...objectLock,
      aspect: 'object-lock',
      action: objectLock.value ? 'enable Object Lock' : 'remove Object Lock',
      holds: (lock !== undefined) === objectLock.value,
      mistake: !objectLock.value && 'Object Lock cannot be removed',
      requests: setting({ state: 'enabled', objectLock: true }),
    };
  }
  if (bypass !== undefined) {
    yield {
      ...bypass,
      aspect: 'bypass',
      action: `set the bypass to ${bypass.value}`,
      holds: lock?.bypass === bypass.value,
      mistake: lacksLock,
      requests: setting({ bypass: bypass.value }),
    };
  }
  if (retention === undefined) return;
  const before = lock?.default_retention ?? null;
  const isCompliance = compliance?.value ?? before?.mode === 'compliance';
  const mode = isCompliance ? 'compliance' : 'governance';
  const period = retention.value;
  yield {
    line: retention.line,
    aspect: 'retention',
    value: [period, compliance?.value],
    action:
      period === null
        ? 'remove the retention'
        : `retain for ${plural(period.count, period.unit.slice(0, -1))}, in ${mode} mode`,
    holds: period === null ? before === null : before?.mode === mode && before[period.unit] === period.count,
    mistake: lacksLock,
    requests: setting({ defaultRetention: period === null ? null : { ...period, mode } }),
  };
}

function accessParts(
  context: BucketContext,
  name: string,
  { private: privacy, policy }: WantedBucket,
  stored: Stored,
): Part[] {
  const blocks = stored?.own_public_access_blocks ?? [];
  const parts: Part[] = [];
  if (policy !== undefined) {
    const { document, isPublic } = policy.value;
    const isBlocked = context.blocksPublicAccess || (privacy?.value ?? blocks.includes('BlockPublicPolicy'));
    parts.push({
      ...comparing(document, stored?.policy),
      line: policy.line,
      aspect: 'policy',
      action: document === null ? 'remove the policy' : `set a ${isPublic ? 'public ' : ''}policy`,
      mistake: isPublic && isBlocked && 'the policy is public, and Block Public Access forbids that',
      requests: [{ verb: 'bucket-set', name, policy: document }],
    });
  }
  if (privacy !== undefined) {
    parts.push({
      ...privacy,
      aspect: 'private',
      action: `switch Block Public Access ${privacy.value ? 'on' : 'off'}`,
      holds: blocks.length === (privacy.value ? PUBLIC_BLOCKS.length : 0),
      requests: [{ verb: 'bucket-set', name, private: privacy.value }],
    });
  }
  // The block ends after an earlier policy is gone, unless it would refuse the new one.
  return policy?.value.isPublic === true ? parts.reverse() : parts;
}

/** Returns the fields that keep a rule from deleting more. */
function restraintsOf(rule: Rule): string[] {
  const { prefix, tags, above, below } = filterOf(rule);
  const older = rule.NoncurrentVersionExpiration;
  return present(
    prefix !== '' && 'prefix',
    tags.length > 0 && 'tag',
    above !== undefined && 'larger-than',
    below !== undefined && 'smaller-than',
    older?.NewerNoncurrentVersions !== undefined && 'keep-noncurrent',
    older?.NoncurrentDays !== undefined && 'expire-noncurrent',
  );
}

function mistakeOfRule(rule: Rule, stored: Rule | null, classes: readonly string[]): string | false {
  const moves = [...(rule.Transitions ?? []), ...(rule.NoncurrentVersionTransitions ?? [])];
  const unknown = moves.find(({ StorageClass }) => !classes.includes(StorageClass));
  if (unknown !== undefined) return `the pool has no storage class "${unknown.StorageClass}"`;
  const kept = restraintsOf(rule);
  // A rule that removes no versions needs no limits on that.
  if (rule.NoncurrentVersionExpiration === undefined) kept.push('keep-noncurrent', 'expire-noncurrent');
  const omitted = restraintsOf(stored ?? rule).filter((field) => !kept.includes(field));
  if (omitted.length === 0) return false;
  return `the rule would lose its ${omitted.join(' and ')}. If you mean that, set it to none and add another`;
}

/** Clients that add a rule write the filters of the others back in a form of their own. */
const comparable = (rule: Rule | null): string =>
  JSON.stringify(rule && { ...rule, Prefix: undefined, Filter: filterOf(rule) });

async function lifecycleParts(
  { client, classes }: BucketContext,
  bucket: string,
  { lifecycle }: WantedBucket,
  exists: boolean,
): Promise<Part[]> {
  if (lifecycle === undefined) return [];
  const report = exists ? await client.request({ verb: 'lifecycle-show', bucket }) : undefined;
  return [...lifecycle.value].map(([id, { line, value: wanted }]) => {
    const stored = report?.rules.find(({ ID }) => ID === id) ?? null;
    const keptStatus = wanted?.namesStatus === false ? stored?.Status : undefined;
    const rule = wanted && { ...wanted.rule, Status: keptStatus ?? wanted.rule.Status };
    const aspect = `rule ${id}`;
    const earlier = { subject: subjectOf('bucket', bucket), aspect, value: meaningOf(comparable(stored)) };
    const change = rule === null ? { remove: id } : { document: JSON.stringify({ Rules: [rule] }), merge: true };
    return {
      ...comparing(comparable(rule), comparable(stored)),
      line,
      aspect,
      overwrites: stored !== null && rule?.Status === 'Enabled' ? earlier : undefined,
      action: `${rule === null ? 'remove' : 'set'} the lifecycle rule "${id}"`,
      mistake: rule !== null && mistakeOfRule(rule, stored, classes),
      requests: [{ verb: 'lifecycle-set', bucket, ...change }],
    };
  });
}

export async function bucketStatements(
  context: BucketContext,
  name: string,
  { line, value: wanted }: Located<WantedBucket>,
): Promise<Statement[]> {
  const stored = await context.client.request({ verb: 'bucket-show', name }).catch(ignoreCodes('ENOENT'));
  const exists = stored !== undefined;
  const { owner } = wanted;
  const needs = owner === undefined ? [] : [subjectOf('user', owner.value)];
  const creation: Part = {
    line,
    aspect: EXISTENCE,
    value: true,
    action: owner === undefined ? 'create' : `create for the user "${owner.value}"`,
    holds: exists,
    needs,
    requests: [{ verb: 'bucket-create', name, owner: owner?.value }],
  };
  const rules = await lifecycleParts(context, name, wanted, exists);
  const parts = [creation, ...lockParts(name, wanted, stored), ...accessParts(context, name, wanted, stored), ...rules];
  for (const aspect of ['private', 'policy'] as const) {
    if (wanted[aspect] === undefined) parts.push(omitting(aspect, line));
  }
  if (owner !== undefined) {
    parts.push({
      ...owner,
      aspect: 'owner',
      action: `give it to the user "${owner.value}"`,
      holds: !exists || stored.owner === owner.value,
      needs,
      requests: [{ verb: 'bucket-set', name, owner: owner.value }],
    });
  }
  return parts.map((part) => ({ ...part, subject: subjectOf('bucket', name) }));
}
