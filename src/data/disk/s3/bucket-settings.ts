/**
 * Finds the settings of a bucket that would harm a pool: versions that keep deleted data, Object Lock, and rules that
 * remove objects.
 */
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { DAY_SECONDS } from '../../../base/limits.js';
import { UnclearSetting } from '../object/object-client.js';
import type { AnswerElement } from './answers.js';
import type { BucketHttp, BucketHttpCall } from './bucket-http.js';
import { isTransient, isUnsupportedByStore, errorHttpStatus } from './failures.js';
import { parseLifecycleRules } from './lifecycle-rules.js';
import type { Requests } from './requests.js';
import type { BucketProtection, RetentionMode } from './versioned-client.js';

/** A setting of a bucket, as read from the store. Undefined if it is not set, or if the store lacks the feature. */
export type StoreSetting<T> = T | undefined | 'unknown';

/** The Object Lock configuration of a bucket. */
export type BucketLock = Pick<BucketProtection, 'hasLock' | 'retention'>;

/** Returns the request that reads a setting of a bucket, such as `versioning`. */
export const settingCall = (name: string): BucketHttpCall => ({ method: 'GET', query: { [name]: '' } });

/** A rejection handler for the request of a setting. @throws OperatingError if the store fails */
export function refusedSetting(thrown: unknown): StoreSetting<never> {
  const error = asOperatingError(thrown);
  const status = errorHttpStatus(error);
  if (status === undefined || isTransient(error)) throw error;
  return status === 404 || isUnsupportedByStore(error) ? undefined : 'unknown';
}

/**
 * Reads one setting of a bucket, such as `versioning` or `lifecycle`.
 * @throws OperatingError if the store fails
 */
export async function askSetting(
  http: BucketHttp,
  requests: Requests,
  name: string,
): Promise<StoreSetting<AnswerElement>> {
  const call = settingCall(name);
  const setting = await requests.run((attempt) => http.document(call, attempt)).catch(refusedSetting);
  // A store that does not know the call may list the bucket.
  return setting !== 'unknown' && setting?.name === 'ListBucketResult' ? undefined : setting;
}

export function parseRetentionMode(retention: AnswerElement | undefined): RetentionMode | undefined {
  const mode = retention?.textOf('Mode')?.trim().toUpperCase();
  return mode === 'GOVERNANCE' || mode === 'COMPLIANCE' ? mode : undefined;
}

export function parseBucketLock(configuration: AnswerElement): BucketLock {
  const hasLock = configuration.textOf('ObjectLockEnabled') === 'Enabled';
  const given = configuration.first('Rule')?.first('DefaultRetention');
  const mode = parseRetentionMode(given);
  const days = Number(given?.textOf('Days') ?? 0) + 366 * Number(given?.textOf('Years') ?? 0);
  return { hasLock, retention: mode && { mode, seconds: days * DAY_SECONDS } };
}

/**
 * Whether Wasabi's compliance mode, which is no lifecycle rule, deletes each object when its retention ends.
 * @param http must have had an answer, which shows whether the store is Wasabi
 */
export async function deletesAfterRetention(http: BucketHttp, requests: Requests): Promise<StoreSetting<boolean>> {
  if (!/^wasabi/i.test(http.server)) return undefined;
  const compliance = await askSetting(http, requests, 'compliance');
  if (compliance === undefined || compliance === 'unknown') return compliance;
  const valueOf = (name: string): string | undefined => compliance.textOf(name)?.trim().toLowerCase();
  return valueOf('Status') === 'enabled' && valueOf('DeleteAfterRetention') === 'true';
}

/** The address of a store, and its key prefix in the bucket. */
export interface StorePrefix {
  readonly address: string;
  readonly prefix: string;
}

/**
 * Returns the reason why the bucket is unsuitable, if there is one. A setting that the store lacks or does not show
 * counts as off. A lifecycle rule that cannot be understood gives an `UnclearSetting`.
 * @param gaveVersion the store has answered a write with a version id
 * @throws OperatingError if the store fails
 */
export async function harmfulSetting(
  http: BucketHttp,
  requests: Requests,
  { address: disk, prefix }: StorePrefix,
  gaveVersion: boolean,
): Promise<OperatingError | undefined> {
  const ask = async (name: string): Promise<AnswerElement | undefined> => {
    const setting = await askSetting(http, requests, name);
    return setting === 'unknown' ? undefined : setting;
  };
  const unsuitable = (message: string, hint: string): OperatingError =>
    new OperatingError('ENOTSUP', message, { disk, hint });
  const [versioning, lifecycle] = await Promise.all([ask('versioning'), ask('lifecycle')]);
  const coversAll = (scope: string): boolean => prefix.startsWith(scope);
  const reaches = (scope: string): boolean => coversAll(scope) || scope.startsWith(prefix);
  const all = lifecycle === undefined ? [] : parseLifecycleRules(lifecycle);
  const rules = all.filter(({ prefixes }) => prefixes.some(reaches));
  const remedy = 'Remove the rule, or limit it to other prefixes.';
  const removing = rules.find(({ expires, archives }) => expires || archives);
  if (removing !== undefined) {
    return unsuitable(`the bucket's lifecycle rule ${removing.label} expires or archives the pool's objects`, remedy);
  }
  if ((await deletesAfterRetention(http, requests)) === true) {
    return unsuitable(
      "the bucket's compliance mode deletes the pool's objects when their retention ends",
      'Use a bucket without compliance mode.',
    );
  }
  const unclear = rules.find((rule) => rule.unclear !== undefined);
  const doubt =
    unclear &&
    new UnclearSetting(
      'ENOTSUP',
      `the bucket's lifecycle rule ${unclear.label} cannot be understood (${unclear.unclear}), so it may remove the pool's objects`,
      { disk, hint: remedy },
    );
  if (versioning === undefined ? !gaveVersion : versioning.textOf('Status') !== 'Enabled') return doubt;
  const lock = await ask('object-lock');
  if (lock?.first('Rule')?.first('DefaultRetention') !== undefined) {
    return unsuitable(
      "the bucket's Object Lock retains new objects, so deleted data keeps its space",
      'Use a bucket without Object Lock.',
    );
  }
  if (rules.some((rule) => rule.expiresNoncurrent && rule.prefixes.some(coversAll))) return doubt;
  return unsuitable(
    'the bucket has versioning, so deleted data keeps its space',
    'Suspend its versioning, or add a lifecycle rule that expires noncurrent versions.',
  );
}
