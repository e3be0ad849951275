/** States the rules of docs/reference/versions.md as functions from one state of a bucket to the next. */
import { isDeepStrictEqual } from 'node:util';
import type { Retention } from '../../../src/engine/namespace/api/locks.js';
import type { Bucket, VersionId } from '../../../src/engine/namespace/api/object-store.js';

export interface ModelLock {
  readonly retention: Retention | undefined;
  readonly legalHold: boolean;
  /** True for a default retention that protects the version, but does not lock its file. */
  readonly isSoft?: boolean;
}

export interface Version {
  /** It is undefined until the pool has shown it. */
  readonly id: VersionId | undefined;
  /** A delete marker has none. */
  readonly content: Buffer | undefined;
  readonly lock: ModelLock;
  /** True for a file that the mount has created, and whose version was never shown. */
  readonly isNew?: boolean;
}

export interface BucketState {
  readonly versioning: Bucket['versioning'];
  readonly hasDefaultRetention: boolean;
  /** The versions of each key, the newest first. */
  readonly keys: ReadonlyMap<string, readonly Version[]>;
}

export const UNLOCKED: ModelLock = { retention: undefined, legalHold: false };
/** A default retention lasts at least a day, which is longer than any history. */
export const DEFAULT_RETENTION: Retention = { mode: 'governance', untilMs: Infinity };

export const versionsOf = (state: BucketState, key: string): readonly Version[] => state.keys.get(key) ?? [];

/** Returns the version that the key's file has, if there is a file. */
export function fileOf(state: BucketState, key: string): (Version & { readonly content: Buffer }) | undefined {
  const [latest] = versionsOf(state, key);
  return latest?.content && { ...latest, content: latest.content };
}

export function withVersions(state: BucketState, key: string, versions: readonly Version[]): BucketState {
  return { ...state, keys: new Map([...state.keys, [key, versions]]) };
}

export function withLatest(state: BucketState, key: string, change: Partial<Version>): BucketState {
  const versions = versionsOf(state, key).map((version, at) => (at === 0 ? { ...version, ...change } : version));
  return withVersions(state, key, versions);
}

/** Unless versioning is enabled, the new version replaces the null version. */
export function added(state: BucketState, key: string, version: Omit<Version, 'id'>): BucketState {
  const older = versionsOf(state, key);
  if (state.versioning === 'enabled') return withVersions(state, key, [{ ...version, id: undefined }, ...older]);
  return withVersions(state, key, [{ ...version, id: 0 }, ...older.filter(({ id }) => id !== 0)]);
}

export function deleted(state: BucketState, key: string): BucketState {
  return state.versioning === undefined
    ? withVersions(state, key, [])
    : added(state, key, { content: undefined, lock: UNLOCKED });
}

export function put(
  state: BucketState,
  key: string,
  content: Buffer,
  { retention, legalHold }: ModelLock,
): BucketState {
  const lock = { retention: retention ?? (state.hasDefaultRetention ? DEFAULT_RETENTION : undefined), legalHold };
  return added(state, key, { content, lock });
}

/** Adds a version as the mount or a restore does. */
export function addedFile(
  state: BucketState,
  key: string,
  content: Buffer,
  isNew = false,
  lock = UNLOCKED,
): BucketState {
  const byDefault = { retention: DEFAULT_RETENTION, legalHold: false, isSoft: true };
  return added(state, key, { content, isNew, lock: state.hasDefaultRetention ? byDefault : lock });
}

/** @param continues true if the same writer has made the current version, which has not been shown since */
export function overwritten(state: BucketState, key: string, content: Buffer, continues: boolean): BucketState {
  if (!continues) return addedFile(withLatest(state, key, { isNew: false }), key, content);
  const [latest, ...older] = versionsOf(state, key);
  return addedFile(withVersions(state, key, older), key, content, latest?.isNew);
}

export function renamed(state: BucketState, from: string, to: string): BucketState {
  const file = fileOf(state, from);
  if (file === undefined) return state;
  const left = file.isNew === true ? withVersions(state, from, versionsOf(state, from).slice(1)) : state;
  return addedFile(fileOf(left, from) === undefined ? left : deleted(left, from), to, file.content, false, file.lock);
}

/** Returns the noncurrent versions and markers that have at least `count` newer noncurrent versions with content. */
export function beyondNewest(versions: readonly Version[], count: number): readonly Version[] {
  return versions.filter(
    (_, at) => versions.slice(1, Math.max(1, at)).filter(({ content }) => content !== undefined).length >= count,
  );
}

const inForce = (retention: Retention | undefined, nowMs: number): Retention | undefined =>
  retention !== undefined && retention.untilMs > nowMs ? retention : undefined;

export function forbidsRemoval({ retention, legalHold }: ModelLock, nowMs: number, bypass: boolean): boolean {
  const mode = inForce(retention, nowMs)?.mode;
  return legalHold || mode === 'compliance' || (mode === 'governance' && !bypass);
}

export function locksFile(state: BucketState, key: string, nowMs: number): boolean {
  const lock = fileOf(state, key)?.lock ?? UNLOCKED;
  return lock.isSoft === true ? lock.legalHold : forbidsRemoval(lock, nowMs, false);
}

export function forbidsRetention(
  { retention }: ModelLock,
  next: Retention | undefined,
  nowMs: number,
  bypass: boolean,
): boolean {
  const old = inForce(retention, nowMs);
  if (old === undefined || (next?.mode === old.mode && next.untilMs >= old.untilMs)) return false;
  return old.mode === 'compliance' || !bypass;
}

/** A version as the pool shows it. A listing has no content and no lock. */
export interface FoundVersion {
  readonly id: VersionId;
  /** A delete marker has none. */
  readonly size: number | undefined;
  readonly read?: { readonly content: Buffer; readonly lock: ModelLock };
}

export interface FoundBucket extends Omit<BucketState, 'keys'> {
  readonly keys: ReadonlyMap<string, readonly FoundVersion[]>;
}

/**
 * Describes the first difference between the model and the pool, if there is one. A retention that has ended counts as
 * none.
 */
export function differenceOf(state: BucketState, found: FoundBucket, nowMs: number): string | undefined {
  if (state.versioning !== found.versioning || state.hasDefaultRetention !== found.hasDefaultRetention) {
    return 'the bucket has other settings';
  }
  const effective = ({ retention, legalHold }: ModelLock): unknown => [inForce(retention, nowMs), legalHold];
  for (const key of new Set([...state.keys.keys(), ...found.keys.keys()])) {
    const wanted = versionsOf(state, key);
    const listed = found.keys.get(key) ?? [];
    const isListed = ({ id, content }: Version, at: number): boolean =>
      (id === undefined ? listed[at]?.id !== 0 : listed[at]?.id === id) && listed[at]?.size === content?.length;
    if (wanted.length !== listed.length || !wanted.every(isListed)) {
      return `"${key}" has the versions ${text(listed)}, expected ${text(wanted.map(({ id, content }) => ({ id, size: content?.length })))}`;
    }
    for (const [at, { content, lock }] of wanted.entries()) {
      const { id, read } = listed[at] ?? {};
      if (read === undefined) continue;
      if (content?.equals(read.content) !== true) return `version ${id} of "${key}" has other bytes`;
      if (!isDeepStrictEqual(effective(lock), effective(read.lock))) {
        return `version ${id} of "${key}" has another lock`;
      }
    }
  }
  return undefined;
}

function text(versions: readonly { readonly id: VersionId | undefined; readonly size: number | undefined }[]): string {
  return `[${versions.map(({ id, size }) => `${id ?? 'any'}: ${size === undefined ? 'marker' : `${size} bytes`}`).join(', ')}]`;
}
