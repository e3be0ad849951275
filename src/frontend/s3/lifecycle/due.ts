/** Computes when lifecycle rules act on a version, a delete marker or an upload. Times are milliseconds since 1970. */
import { DAY_MS, KiB } from '../../../base/limits.js';
import type { ObjectSummary } from '../../../engine/namespace/api/object-store.js';
import type { Tag } from '../protocol/tags.js';
import {
  dateMs,
  ruleFilter,
  isPrefixOnly,
  type Configuration,
  type Filter,
  type Moment,
  type Noncurrent,
  type Rule,
} from './configuration.js';

/** With `all_storage_classes_128K`, a smaller object changes its class only if the rule has a bound on the size. */
const TRANSITION_BYTES_MIN = 128 * KiB;
/** Stands for the rule's ID if the pool's setting of that name aborts an upload. */
const UPLOAD_EXPIRY_RULE = 'upload-expiry';

/** When an action is due, and by which rule. */
export interface Due {
  readonly atMs: number;
  /** The rule's ID. */
  readonly rule: string;
  /** Set for a transition. */
  readonly storageClass?: string;
  /** The noncurrent versions that must be newer than one that is removed. */
  readonly newerVersionsMin?: number | undefined;
}

/** As on Amazon S3, a period ends at the next midnight in UTC. */
const after = (sinceMs: number, days: number): number => Math.ceil(sinceMs / DAY_MS + days) * DAY_MS;

function timeOf({ Days, Date }: Moment, sinceMs: number): number {
  if (Date !== undefined) return dateMs(Date) ?? Infinity;
  return Days === undefined ? Infinity : after(sinceMs, Days);
}

function noncurrentTime(
  { NoncurrentDays = 0, NewerNoncurrentVersions = 0 }: Noncurrent,
  sinceMs: number,
  newer: number,
): number {
  return newer < NewerNoncurrentVersions ? Infinity : after(sinceMs, NoncurrentDays);
}

function earliest(dues: readonly Due[]): Due | undefined {
  return dues.reduce<Due | undefined>((first, due) => (due.atMs < (first?.atMs ?? Infinity) ? due : first), undefined);
}

/** Returns when the pool's setting aborts an upload that was last active at this time. */
export function idleUpload(activeMs: number, days: number): Due {
  return { rule: UPLOAD_EXPIRY_RULE, atMs: after(activeMs, days) };
}

/** The enabled rules whose prefix one key has. */
export class KeyRules {
  readonly #rules: { readonly rule: Rule; readonly filter: Filter }[] = [];
  readonly #hasMinimumSize: boolean;

  constructor(
    { Rules, TransitionDefaultMinimumObjectSize }: Configuration,
    key: string,
    private readonly startMs = (datedMs: number): number => datedMs,
  ) {
    for (const rule of Rules) {
      const filter = ruleFilter(rule);
      if (rule.Status === 'Enabled' && key.startsWith(filter.prefix)) this.#rules.push({ rule, filter });
    }
    this.#hasMinimumSize = TransitionDefaultMinimumObjectSize === 'all_storage_classes_128K';
  }

  get needTags(): boolean {
    return this.#rules.some(({ filter }) => filter.tags.length > 0);
  }

  /** @param tags undefined matches every tag */
  #selecting(
    { size }: ObjectSummary,
    tags: readonly Tag[] | undefined,
  ): { readonly rule: Rule; readonly filter: Filter }[] {
    return this.#rules.filter(
      ({ filter }) =>
        size > (filter.above ?? -1) &&
        size < (filter.below ?? Infinity) &&
        filter.tags.every(({ Key, Value }) => tags?.some(([key, value]) => key === Key && value === Value) ?? true),
    );
  }

  #byPrefix(time: (rule: Rule) => number): Due | undefined {
    return earliest(
      this.#rules.flatMap(({ rule, filter }) => (isPrefixOnly(filter) ? { rule: rule.ID, atMs: time(rule) } : [])),
    );
  }

  /**
   * Returns when a version is removed. A lock postpones that.
   * @param newer the number of noncurrent versions that are newer
   */
  expiry(object: ObjectSummary, tags: readonly Tag[] | undefined, newer = 0): Due | undefined {
    const { isCurrent, lockedUntilMs } = object.age;
    const sinceMs = this.startMs(object.age.sinceMs);
    const time = ({ Expiration: current, NoncurrentVersionExpiration: older }: Rule): number => {
      if (isCurrent) return timeOf(current ?? {}, sinceMs);
      if (older === undefined) return Infinity;
      return noncurrentTime(older, sinceMs, newer);
    };
    const kept = (rule: Rule): number | undefined =>
      isCurrent ? undefined : rule.NoncurrentVersionExpiration?.NewerNoncurrentVersions;
    const due = (rule: Rule): Due => ({
      rule: rule.ID,
      atMs: Math.max(time(rule), lockedUntilMs),
      newerVersionsMin: kept(rule),
    });
    return earliest(this.#selecting(object, tags).map(({ rule }) => due(rule)));
  }

  /**
   * Returns the latest of the transitions that are due, so that a version never goes back to the class of an earlier
   * one.
   */
  transition(object: ObjectSummary, tags: readonly Tag[] | undefined, newer: number, nowMs: number): Due | undefined {
    const { isCurrent } = object.age;
    const sinceMs = this.startMs(object.age.sinceMs);
    let latest: Due | undefined;
    for (const { rule, filter } of this.#selecting(object, tags)) {
      if (this.#hasMinimumSize && object.size < TRANSITION_BYTES_MIN && (filter.above ?? filter.below) === undefined) {
        continue;
      }
      const moves = isCurrent
        ? rule.Transitions?.map((move) => [move.StorageClass, timeOf(move, sinceMs)] as const)
        : rule.NoncurrentVersionTransitions?.map(
            (move) => [move.StorageClass, noncurrentTime(move, sinceMs, newer)] as const,
          );
      for (const [storageClass, atMs] of moves ?? []) {
        if (atMs <= nowMs && atMs >= (latest?.atMs ?? -Infinity)) latest = { rule: rule.ID, atMs, storageClass };
      }
    }
    return latest;
  }

  /** Returns when a delete marker is removed if it is all that is left of its key. */
  loneMarker(deletedMs: number): Due | undefined {
    return this.#byPrefix(({ Expiration = {} }) =>
      Expiration.ExpiredObjectDeleteMarker === true ? 0 : timeOf(Expiration, this.startMs(deletedMs)),
    );
  }

  noncurrentMarker(deletedMs: number, newer: number): Due | undefined {
    return this.#byPrefix(({ NoncurrentVersionExpiration: older }) =>
      older ? noncurrentTime(older, this.startMs(deletedMs), newer) : Infinity,
    );
  }

  upload(createdMs: number): Due | undefined {
    return this.#byPrefix(({ AbortIncompleteMultipartUpload: abort }) =>
      timeOf({ Days: abort?.DaysAfterInitiation }, this.startMs(createdMs)),
    );
  }
}
