/**
 * The rules by which a bucket's changes go to targets, and what the S3 front end needs of the outbox. See
 * objects/outbox/README.md.
 */
import * as v from 'valibot';
import type { Cancel } from '../../../base/async/clock.js';
import { about, count, flag, type Infer, text, texts } from '../../../base/data/schemas.js';
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import type { EventRow, TargetRow } from '../../../metadata/index/schema/outbox-rows.js';
import type { FileRequester } from './access-settings.js';

export type { EventRow, TargetRow };

/** The bucket settings that hold the rules, as JSON. */
export const NOTIFICATION_SETTING = 'notification';
export const REPLICATION_SETTING = 'replication';

/**
 * Returns a bucket's settings with the rules of `present` in place of its own. No snapshot or stream holds the targets,
 * and a name may stand for another server by now, so the rules from there are never applied.
 */
export function keepOutboxRules(
  present: BucketRow | undefined,
  settings: ReadonlyMap<string, string>,
): Map<string, string> {
  const isRules = ([name]: readonly [string, string]): boolean =>
    name === NOTIFICATION_SETTING || name === REPLICATION_SETTING;
  return new Map([
    ...[...settings].filter((entry) => !isRules(entry)),
    ...[...(present?.settings ?? [])].filter(isRules),
  ]);
}

export function hasRules({ settings }: Pick<BucketRow, 'settings'>): boolean {
  return settings.has(NOTIFICATION_SETTING) || settings.has(REPLICATION_SETTING);
}

export const targetArn = (target: string): string => `arn:ostraka:sqs::${target}`;

/** The changes that raise an event. */
const EVENT_NAMES = [
  'ObjectCreated:Put',
  'ObjectCreated:Post',
  'ObjectCreated:Copy',
  'ObjectCreated:CompleteMultipartUpload',
  'ObjectRemoved:Delete',
  'ObjectRemoved:DeleteMarkerCreated',
  'ObjectTagging:Put',
  'ObjectTagging:Delete',
  'ObjectAcl:Put',
  'ObjectRetention:Put',
  'LifecycleExpiration:Delete',
  'LifecycleExpiration:DeleteMarkerCreated',
  'LifecycleTransition',
] as const;
export type EventName = (typeof EVENT_NAMES)[number];

/** What has made a change of a key. */
export interface Cause {
  /** How the change was made. It is needed only where the change alone does not tell. */
  readonly way?: 'Post' | 'Copy' | 'lifecycle' | undefined;
  readonly user?: string | undefined;
  readonly address?: string | undefined;
  readonly requestId?: string | undefined;
  /** Another server has replicated the change to this one, which therefore does not pass it on. */
  readonly isReplica?: boolean | undefined;
}

const rule = {
  id: about('A rule without an id is given one.', v.optional(text, '')),
  target: about('The name of a target.', text),
  arn: about('The spelling of the target that the S3 API shows.', v.optional(text)),
  prefix: v.optional(text, ''),
};

export const notificationRuleSchema = v.object({
  ...rule,
  suffix: v.optional(text, ''),
  events: about('The events that the rule selects, such as "s3:ObjectCreated:*".', texts),
  element: about(
    'The kind of XML element that the S3 API shows.',
    v.optional(v.picklist(['Queue', 'Topic', 'CloudFunction'])),
  ),
});
export type NotificationRule = Infer<typeof notificationRuleSchema>;
export type EventFilter = Pick<NotificationRule, 'events' | 'prefix' | 'suffix'>;

export const replicationRuleSchema = v.object({
  ...rule,
  enabled: v.optional(flag, true),
  priority: about(
    'Of the rules for one target that select a version, the one with the highest counts.',
    v.optional(count, 0),
  ),
  tags: v.optional(v.array(v.object({ key: text, value: text })), []),
  delete_markers: v.optional(flag, true),
  existing: about('The versions that are older than the rule are copied too.', v.optional(flag, true)),
  storage_class: about('The class of the copies.', v.optional(text)),
  role: about('The S3 API shows it. It has no effect.', v.optional(text)),
});
export type ReplicationRule = Infer<typeof replicationRuleSchema>;

export interface OutboxRules {
  readonly notification: readonly NotificationRule[];
  readonly replication: readonly ReplicationRule[];
}

/** A change of a bucket's settings replaces their map. */
const parsedRules = new WeakMap<BucketRow['settings'], OutboxRules>();

function parse<Schema extends v.GenericSchema>(schema: Schema, json = '[]'): v.InferOutput<Schema>[] {
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), v.array(schema)), json);
  return parsed.success ? parsed.output : [];
}

export function readOutboxRules(bucket: BucketRow): OutboxRules {
  const rules = parsedRules.getOrInsertComputed(bucket.settings, () => ({
    notification: parse(notificationRuleSchema, bucket.settings.get(NOTIFICATION_SETTING)),
    replication: parse(replicationRuleSchema, bucket.settings.get(REPLICATION_SETTING)),
  }));
  return rules;
}

/** @param pattern such as "s3:ObjectCreated:*" */
function namesEvent(pattern: string, name: string): boolean {
  return pattern.endsWith('*') ? name.startsWith(pattern.slice(3, -1)) : name === pattern.slice(3);
}

/** Amazon S3 or MinIO has these too, and clients ask for some by default. Nothing here raises them. */
const FOREIGN_EVENTS =
  /^s3:(ObjectAccessed|ObjectRestore|ObjectTransition|Replication|Scanner|ObjectCreated|ObjectRemoved|LifecycleDelMarkerExpiration):(\*|\w+)$/;
const OTHER_EVENTS = /^s3:(ReducedRedundancyLostObject|IntelligentTiering|Bucket(Created|Removed):\*)$/;
const MINIO_VARIANTS = /:(Put(Retention|LegalHold|Tagging)|DeleteTagging|NoOP|DeleteAllVersions)$/;

export function isEventPattern(pattern: string): boolean {
  if (/^s3:(\w+:)?(\w+|\*)$/.test(pattern) && EVENT_NAMES.some((name) => namesEvent(pattern, name))) return true;
  if (/^s3:Object(Created|Removed):/.test(pattern)) return MINIO_VARIANTS.test(pattern);
  return FOREIGN_EVENTS.test(pattern) || OTHER_EVENTS.test(pattern);
}

/** Returns true if a filter matches an event's name and key. */
export function selects(
  { events, prefix, suffix }: EventFilter,
  { name, key }: Pick<EventRow, 'name' | 'key'>,
): boolean {
  return key.startsWith(prefix) && key.endsWith(suffix) && events.some((pattern) => namesEvent(pattern, name));
}

/**
 * Returns the rule by which a version goes to a target, if it does.
 * @param tags they are undefined for a delete marker
 */
export function findReplicationRule(
  rules: readonly ReplicationRule[],
  target: string,
  key: string,
  tags: ReadonlyMap<string, string> | undefined,
): ReplicationRule | undefined {
  let best: ReplicationRule | undefined;
  for (const each of rules) {
    const matches = each.enabled && each.target === target && key.startsWith(each.prefix);
    if (
      matches &&
      each.tags.every((tag) => tags?.get(tag.key) === tag.value) &&
      each.priority > (best?.priority ?? -Infinity)
    ) {
      best = each;
    }
  }
  return tags === undefined && best?.delete_markers !== true ? undefined : best;
}

export type ReplicationStatus = 'PENDING' | 'COMPLETED' | 'FAILED' | 'REPLICA';

export interface EventOutbox {
  targets(): TargetRow[];
  /**
   * Replaces the rules of one kind, or of both.
   * @param change runs inside the transaction
   * @throws OperatingError EINVAL if a rule is not valid, or names a target that the bucket may not use; ObjectError
   * InvalidBucketState
   */
  setRules(bucket: BucketRow, change: (old: OutboxRules) => Partial<OutboxRules>): Promise<OutboxRules>;
  /** Turns on the pool's outbox feature. It must precede a change whose cause has `isReplica`. */
  enable(): Promise<void>;
  replicationStatus(bucket: BucketRow, key: string, version: number): Promise<ReplicationStatus | undefined>;
  /** Whether a target of the bucket's rules lacks the version, or a running scan may still find that it does. */
  awaitsCopy(bucket: BucketRow, key: string, version: number): Promise<boolean>;
  /**
   * Calls `hear` with each event of a bucket, or of all buckets, when it is committed. The event is not durable yet. A
   * call without an event means that some were missed.
   * @param requester hears only of the keys that it could list
   * @throws OperatingError EAGAIN if there are too many listeners
   */
  listen(bucket: BucketRow | undefined, hear: (event?: EventRow) => void, requester?: FileRequester): Promise<Cancel>;
}
