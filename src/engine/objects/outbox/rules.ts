/**
 * Checks the rules that a bucket is about to get. Only the operator defines targets, so a rule can name no other
 * address.
 */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../base/errors.js';
import { KEY_BYTES_MAX } from '../../../base/limits.js';
import { ObjectError, type Bucket } from '../../namespace/api/object-store.js';
import {
  isEventPattern,
  type NotificationRule,
  type ReplicationRule,
  readOutboxRules,
  type TargetRow,
} from '../../namespace/api/outbox.js';

/**
 * The most notification rules of a bucket, and likewise its replication rules. Every change is matched against all
 * rules of its bucket. This is the limit of Amazon S3 for notifications.
 */
const RULES_MAX = 100;
const RULE_ID_CHARS_MAX = 255;

/** Returns true if a bucket may use a target. */
export function admits({ buckets }: TargetRow, bucket: Bucket): boolean {
  return buckets.length === 0 || buckets.includes(bucket.name);
}

/**
 * Returns the rules by which a scan may select a version that has no state for the target yet. Their tags remain to be
 * matched.
 */
export function rulesForScan(
  { name, refillBelow = 0 }: Pick<TargetRow, 'name' | 'refillBelow'>,
  { bucket, key, version }: { readonly bucket: Bucket; readonly key: string; readonly version: number },
  isReplica: boolean,
): ReplicationRule[] {
  return readOutboxRules(bucket).replication.filter(
    (rule) =>
      rule.enabled &&
      rule.target === name &&
      key.startsWith(rule.prefix) &&
      (isReplica ? version < refillBelow : rule.existing),
  );
}

const shown = (text: string): string => JSON.stringify(text.slice(0, 100));

function checked<Rule extends NotificationRule | ReplicationRule>(
  rules: readonly Rule[],
  isUsable: (target: string) => boolean,
  purpose: string,
): Rule[] {
  if (rules.length > RULES_MAX) refuse('EINVAL', `a bucket has at most ${RULES_MAX} rules for ${purpose}`);
  const ids = new Set<string>();
  for (const rule of rules) {
    const { id, target, prefix } = rule;
    if (!isUsable(target)) {
      refuse(
        'EINVAL',
        `there is no target ${shown(target)} that this bucket may use for ${purpose}`,
        'The operator defines targets with "ostraka target add".',
      );
    }
    if (id.length > RULE_ID_CHARS_MAX) refuse('EINVAL', `the id of a rule has at most ${RULE_ID_CHARS_MAX} characters`);
    if (id !== '' && ids.has(id)) refuse('EINVAL', `two rules have the id ${shown(id)}`);
    if (Math.max(Buffer.byteLength(prefix), Buffer.byteLength('suffix' in rule ? rule.suffix : '')) > KEY_BYTES_MAX) {
      refuse('EINVAL', `a prefix or a suffix has at most ${KEY_BYTES_MAX} bytes`);
    }
    ids.add(id);
  }
  let number = 0;
  return rules.map((rule) => {
    let { id } = rule;
    while (id === '') {
      number++;
      if (!ids.has(`rule-${number}`)) id = `rule-${number}`;
    }
    return { ...rule, id };
  });
}

type Find = (name: string) => TargetRow | undefined;

/**
 * A rule that the bucket has already stays valid when its target is removed, so that the others can still be changed.
 */
function usability(
  bucket: Bucket,
  present: readonly { readonly target: string }[],
  find: Find,
  isS3: boolean,
): (name: string) => boolean {
  return (name) => {
    const target = find(name);
    return target === undefined
      ? present.some((rule) => rule.target === name)
      : (target.kind === 's3') === isS3 && admits(target, bucket);
  };
}

/** Returns the rules, each with an id. @throws OperatingError EINVAL */
export function checkedNotification(
  bucket: Bucket,
  rules: readonly NotificationRule[],
  find: Find,
): NotificationRule[] {
  for (const { events } of rules) {
    const unknown = events.find((pattern) => !isEventPattern(pattern));
    if (unknown !== undefined) {
      refuse('EINVAL', `there is no event ${shown(unknown)}`, 'Give one such as s3:ObjectCreated:*.');
    }
    if (events.length === 0 || events.length > RULES_MAX) refuse('EINVAL', `a rule needs 1 to ${RULES_MAX} events`);
  }
  return checked(rules, usability(bucket, readOutboxRules(bucket).notification, find, false), 'notifications');
}

/** Returns the rules, each with an id. @throws OperatingError EINVAL; ObjectError InvalidBucketState */
export function checkedReplication(
  bucket: Bucket,
  rules: readonly ReplicationRule[],
  find: Find,
  all: Iterable<Bucket>,
): ReplicationRule[] {
  if (rules.length > 0 && bucket.versioning !== 'enabled') {
    throw new ObjectError(
      'InvalidBucketState',
      'the versioning of a bucket must be enabled for replication',
      `Run "ostraka bucket set POOL ${bucket.name} --versioning".`,
    );
  }
  const valid = checked(rules, usability(bucket, readOutboxRules(bucket).replication, find, true), 'replication');
  for (const { tags, delete_markers: markers, storage_class: storageClass = 'A' } of rules) {
    if (tags.length > 0 && markers) refuse('EINVAL', 'a rule that selects by tags cannot replicate delete markers');
    if (!/^\w{1,64}$/.test(storageClass)) refuse('EINVAL', `${shown(storageClass)} is not the name of a storage class`);
  }
  // The owner of one bucket could otherwise replace or delete the copies of another's.
  const wanted = new Set(rules.map(({ target }) => target));
  for (const other of all) {
    const taken =
      other.directory === bucket.directory
        ? undefined
        : readOutboxRules(other).replication.find(({ target }) => wanted.has(target));
    if (taken !== undefined) {
      refuse(
        'EINVAL',
        `another bucket replicates to the target ${shown(taken.target)}`,
        'Give each bucket a target of its own.',
      );
    }
  }
  return valid;
}
