/**
 * Applies lifecycle rules to a bucket in steps. A pass visits the versions below each prefix that a rule names, and
 * then the uploads. It keeps no state but its cursor, and each change is one transaction that tests whether the version
 * and the rules are still as they were judged. A pass may therefore stop anywhere, and run concurrently with clients or
 * another pass.
 */
import { must } from '../../../base/assert.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { LockError, toMs } from '../../../engine/namespace/api/locks.js';
import { ObjectError } from '../../../engine/namespace/api/object-store.js';
import type {
  Bucket,
  DeleteMarker,
  ObjectStore,
  ObjectSummary,
  Precondition,
  MultipartUpload,
  UploadUsage,
} from '../../../engine/namespace/api/object-store.js';
import { isKeyAway } from '../../../engine/namespace/transactions/split-buckets.js';
import { LIFECYCLE_SETTING } from '../../../engine/namespace/api/lifecycle.js';
import { objectTags } from '../protocol/tags.js';
import { ruleFilter, type Configuration } from './configuration.js';
import { idleUpload, KeyRules, type Due } from './due.js';
import { actingAsOwner } from '../../../engine/objects/file-access.js';

/**
 * The versions or uploads of one step. Their changes share one wait for the disks, and their report fits into a control
 * message.
 */
export const STEP_ITEMS = 100;
const CAUSE = { way: 'lifecycle' } as const;

/** What one pass over a bucket works with. */
export interface LifecyclePass {
  readonly store: ObjectStore;
  readonly bucket: Bucket;
  readonly configuration: Configuration;
  /** An upload that no rule aborts expires when it has been idle for this many days. 0 means never. */
  readonly uploadExpiryDays: number;
  /** Only a dry run may give a time other than the present. */
  readonly nowMs: number;
  /** Corrects the dates that a slow clock has given. */
  readonly startMs?: ((datedMs: number) => number) | undefined;
  readonly dryRun: boolean;
}

/** The position from which a pass continues. */
export interface LifecycleCursor {
  /** Counts the prefixes that are done. The uploads follow the last. */
  readonly prefix: number;
  /** The last key that was visited, and its last version or upload. */
  readonly key: string;
  readonly id?: number | undefined;
  /** The noncurrent versions of that key so far. */
  readonly noncurrent: number;
}

/** The cursor at the start of a pass. */
export const START: LifecycleCursor = { prefix: 0, key: '', noncurrent: 0 };

export interface DueLifecycleAction {
  /** `expire` deletes a current version as DeleteObject does. `remove` removes a noncurrent one permanently. */
  readonly action: 'expire' | 'remove' | 'remove-marker' | 'transition' | 'abort';
  readonly key: string;
  /** The version or the upload. */
  readonly id: number;
  readonly size: number;
  readonly due: Due;
  /** Set if the action has failed. */
  readonly error?: OperatingError;
}

/** The result of one step of a pass. */
export interface LifecyclePassStep {
  readonly actions: readonly DueLifecycleAction[];
  /** The versions and uploads that were judged. */
  readonly examined: number;
  /** Undefined after the last step. */
  readonly next: LifecycleCursor | undefined;
}

/** Returns the prefixes of the enabled rules, without those that a shorter one covers. */
function prefixesOf({ Rules }: Configuration): string[] {
  const prefixes: string[] = [];
  const rules = Rules.filter((rule) => rule.Status === 'Enabled');
  for (const prefix of rules.map((rule) => ruleFilter(rule).prefix).sort()) {
    const last = prefixes.at(-1);
    if (last === undefined || !prefix.startsWith(last)) prefixes.push(prefix);
  }
  return prefixes;
}

const isDue = ({ nowMs }: LifecyclePass, due: Due | undefined): due is Due => due !== undefined && due.atMs <= nowMs;

/** A client that has replaced or deleted the rules relies on that at once, also in the middle of a step. */
function checkRules({ store, bucket }: LifecyclePass): void {
  if (store.buckets.get(bucket.name)?.settings.get(LIFECYCLE_SETTING) !== bucket.settings.get(LIFECYCLE_SETTING)) {
    throw new ObjectError('ObjectChanged', 'the rules have changed');
  }
}

/** A change of the tags, the lock or the attributes shows in the time of change. */
function unchanged(pass: LifecyclePass, judged: ObjectSummary): Precondition {
  // A bucket without versioning lists the null version, also for a file that has an id from another bucket.
  const state = ({ etag, version, age }: ObjectSummary): string =>
    JSON.stringify([etag, pass.bucket.versioning && version, age.isCurrent, age.lockedUntilMs, age.changed]);
  return (now) => {
    checkRules(pass);
    if (now === undefined || state(now) !== state(judged)) {
      throw new ObjectError('ObjectChanged', 'the version has changed');
    }
  };
}

/** Returns the action, or none if its object has changed or gone, or a lock forbids it. */
async function perform(
  { dryRun }: LifecyclePass,
  action: DueLifecycleAction,
  change: () => Promise<boolean>,
): Promise<DueLifecycleAction[]> {
  try {
    return dryRun || (await change()) ? [action] : [];
  } catch (thrown) {
    const error = asOperatingError(thrown);
    const isGone = error instanceof ObjectError && ['ObjectChanged', 'NoSuchUpload'].includes(error.reason);
    return isGone || isKeyAway(error) || error instanceof LockError ? [] : [{ ...action, error }];
  }
}

/** A key that is leaving this partition is left to its new owner. */
function unlessMoved(actions: Promise<DueLifecycleAction[]>): Promise<DueLifecycleAction[]> {
  return actions.catch((thrown: unknown) => (isKeyAway(thrown) ? [] : Promise.reject(asOperatingError(thrown))));
}

/** Returns the failure of the action that is due if the version's tags, which cannot be read, match. */
function unjudged(
  pass: LifecyclePass,
  rules: KeyRules,
  listed: ObjectSummary,
  newer: number,
  error: OperatingError,
): DueLifecycleAction {
  const subject = { key: listed.key, id: listed.version, size: listed.size, error };
  const expiry = rules.expiry(listed, undefined, newer);
  if (isDue(pass, expiry)) return { action: listed.age.isCurrent ? 'expire' : 'remove', ...subject, due: expiry };
  return {
    action: 'transition',
    ...subject,
    due: must(rules.transition(listed, undefined, newer, pass.nowMs), 'an action is due'),
  };
}

async function visitVersion(pass: LifecyclePass, listed: ObjectSummary, newer: number): Promise<DueLifecycleAction[]> {
  const { store, bucket, nowMs } = pass;
  const { key, version } = listed;
  const rules = new KeyRules(pass.configuration, key, pass.startMs);
  // The tags and the exact age cost a lookup, which most versions are too young to need.
  if (
    !isDue(pass, rules.expiry(listed, undefined, newer)) &&
    rules.transition(listed, undefined, newer, nowMs) === undefined
  ) {
    return [];
  }
  if (await store.isInMirror(bucket, key)) return [];
  const needsLookup = rules.needTags || (listed.age.isCurrent && key.includes('/'));
  const info = needsLookup ? await store.head(bucket, key, version).catch(asOperatingError) : undefined;
  // One damaged object must not keep the rules from the keys that follow it.
  if (info instanceof OperatingError) return isKeyAway(info) ? [] : [unjudged(pass, rules, listed, newer, info)];
  if (needsLookup && info?.age.isCurrent !== listed.age.isCurrent) return [];
  const object = info ?? listed;
  const tags = info === undefined ? [] : objectTags(info.metadata);
  const subject = { key, id: version, size: object.size };
  const precondition = unchanged(pass, object);
  const expiry = rules.expiry(object, tags, newer);
  if (isDue(pass, expiry)) {
    const { isCurrent } = object.age;
    // A version stays until its copy is made, so that an outage of the target does not cost it.
    if (!isCurrent && (await store.outbox.awaitsCopy(bucket, key, version))) return [];
    // The age is that of the committed content, which a writer may be about to replace.
    const guards = isCurrent
      ? ({ sparesWriters: true } as const)
      : { version, newerVersionsMin: expiry.newerVersionsMin };
    const remove = async (): Promise<boolean> =>
      (await store.delete(bucket, key, { precondition, ...guards, cause: CAUSE })).existed;
    return perform(pass, { action: isCurrent ? 'expire' : 'remove', ...subject, due: expiry }, remove);
  }
  const due = rules.transition(object, tags, newer, nowMs);
  const isFolder = object.size === 0 && key.endsWith('/');
  if (due?.storageClass === undefined || due.storageClass === store.classes.nameOf(object.storageClass) || isFolder) {
    return [];
  }
  const target = store.classes.numberOf(due.storageClass);
  const action: DueLifecycleAction = { action: 'transition', ...subject, due };
  if (target === undefined) {
    return [{ ...action, error: new OperatingError('EINVAL', `there is no storage class "${due.storageClass}"`) }];
  }
  return perform(pass, action, () => store.setClass(bucket, key, target, { version, precondition }));
}

async function visitMarker(
  pass: LifecyclePass,
  marker: DeleteMarker & { readonly isLatest: boolean },
  newer: number,
): Promise<DueLifecycleAction[]> {
  const { store, bucket } = pass;
  const { key, version, modified, isLatest } = marker;
  const rules = new KeyRules(pass.configuration, key, pass.startMs);
  const due = isLatest ? rules.loneMarker(toMs(modified)) : rules.noncurrentMarker(toMs(modified), newer);
  if (!isDue(pass, due) || (isLatest && (await store.versions.of(bucket, key, 2)).length > 1)) return [];
  if (await store.outbox.awaitsCopy(bucket, key, version)) return [];
  const options = { version, onlyIdleMarker: true, precondition: () => checkRules(pass), cause: CAUSE } as const;
  const remove = async (): Promise<boolean> => (await store.delete(bucket, key, options)).existed;
  return perform(pass, { action: 'remove-marker', key, id: version, size: 0, due }, remove);
}

async function versionsStep(pass: LifecyclePass, cursor: LifecycleCursor, prefix: string): Promise<LifecyclePassStep> {
  const options = { prefix, delimiter: '', after: cursor.key, afterVersion: cursor.id, limit: STEP_ITEMS };
  const { versions, next } = await pass.store.versions.list(pass.bucket, options);
  // A listing cannot resume exactly after a null version that was removed. It would count some versions twice.
  const page =
    next !== undefined && versions.at(-1)?.version === 0 && pass.bucket.versioning ? versions.slice(0, -1) : versions;
  const last = next === undefined ? undefined : page.at(-1);
  let { key, noncurrent } = cursor;
  const counted = page.map((item) => {
    if (item.key !== key) {
      key = item.key;
      noncurrent = 0;
    }
    return { item, newer: item.isLatest || item.isMarker ? noncurrent : noncurrent++ };
  });
  const ofVersions = await Promise.all(
    counted.map(async ({ item, newer }) => (item.isMarker ? [] : visitVersion(pass, item, newer))),
  );
  // Markers come last, because the removal of versions may have left one alone.
  const ofMarkers = await Promise.all(
    counted.map(async ({ item, newer }) => (item.isMarker ? unlessMoved(visitMarker(pass, item, newer)) : [])),
  );
  const id = pass.bucket.versioning === undefined ? undefined : last?.version;
  return {
    actions: [...ofVersions, ...ofMarkers].flat(),
    examined: page.length,
    next: last === undefined ? { ...START, prefix: cursor.prefix + 1 } : { prefix: cursor.prefix, key, id, noncurrent },
  };
}

/**
 * A rule counts from the start of an upload, as on Amazon S3. The pool's setting applies only without one, and counts
 * from the last part.
 */
async function visitUpload(pass: LifecyclePass, upload: MultipartUpload): Promise<DueLifecycleAction[]> {
  const { store, bucket, configuration, uploadExpiryDays } = pass;
  const { key, id, created } = upload;
  const byRule = new KeyRules(configuration, key, pass.startMs).upload(toMs(created));
  const dueAfter = (activeMs: number): Due | undefined =>
    byRule ?? (uploadExpiryDays > 0 ? idleUpload(pass.startMs?.(activeMs) ?? activeMs, uploadExpiryDays) : undefined);
  // Most uploads are too young for their parts to matter.
  if (!isDue(pass, dueAfter(toMs(created)))) return [];
  const { activeMs, bytes } = await store.uploads.usage(upload);
  const due = dueAfter(activeMs);
  if (!isDue(pass, due)) return [];
  const check = (now: UploadUsage): void => {
    checkRules(pass);
    if (!isDue(pass, dueAfter(now.activeMs))) throw new ObjectError('ObjectChanged', 'the upload has received a part');
  };
  return perform(pass, { action: 'abort', key, id, size: bytes, due }, () =>
    store.uploads.abort(bucket, upload, check).then(() => true),
  );
}

async function uploadsStep(pass: LifecyclePass, cursor: LifecycleCursor): Promise<LifecyclePassStep> {
  const { store, bucket } = pass;
  const options = { prefix: '', delimiter: '', after: cursor.key, afterId: cursor.id, limit: STEP_ITEMS };
  const { uploads, next } = await store.uploads.list(bucket, options);
  const actions: DueLifecycleAction[] = [];
  for (const upload of uploads) actions.push(...(await visitUpload(pass, upload)));
  return { actions, examined: uploads.length, next: next && { ...cursor, ...next } };
}

/**
 * If the configuration changes between two steps, the pass may skip keys.
 * @throws OperatingError if the bucket cannot be listed
 */
export async function passStep(given: LifecyclePass, cursor: LifecycleCursor): Promise<LifecyclePassStep> {
  const pass = { ...given, bucket: actingAsOwner(given.store.accounts, given.bucket) };
  // The rules apply at the source of a mirror, whose changes bring their results.
  const prefix = (await pass.store.isInMirror(pass.bucket, ''))
    ? undefined
    : prefixesOf(pass.configuration)[cursor.prefix];
  return prefix === undefined ? uploadsStep(pass, cursor) : versionsStep(pass, cursor, prefix);
}
