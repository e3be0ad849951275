/**
 * Finds the settings of a bucket that would harm a pool: versions that keep deleted data, Object Lock, and rules that
 * remove objects.
 */
import {
  GetBucketLifecycleConfigurationCommand,
  GetBucketVersioningCommand,
  GetObjectLockConfigurationCommand,
  type LifecycleRule,
  type S3Client,
} from '@aws-sdk/client-s3';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { isTransient, isUnsupported, statusOf } from './failures.js';
import { isArchive } from './listed.js';
import type { Requests } from './requests.js';

/** It is undefined if it is not set, or if the store lacks the feature. */
export type Setting<T> = T | undefined | 'unknown';

/** @throws OperatingError if the store fails */
export function askSetting<T>(
  requests: Requests,
  request: (how: { abortSignal: AbortSignal }) => Promise<T>,
): Promise<Setting<T>> {
  return requests
    .run(({ signal }) => request({ abortSignal: signal }))
    .catch((thrown: unknown) => {
      const error = asOperatingError(thrown);
      const status = statusOf(error);
      if (status === undefined || isTransient(error)) throw error;
      return [404, 405, 501].includes(status) || isUnsupported(error) ? undefined : 'unknown';
    });
}

/**
 * Returns the prefix of the objects that a rule applies to, or undefined if it cannot apply to a pool's, which have no
 * tags.
 */
export function scopeOf({ Status, Filter, ...rule }: LifecycleRule): string | undefined {
  if (Status !== 'Enabled' || (Filter?.Tag ?? Filter?.And?.Tags?.[0]) !== undefined) return undefined;
  // Older rules have the prefix outside the filter.
  return Filter?.Prefix ?? Filter?.And?.Prefix ?? (rule as { Prefix?: string }).Prefix ?? '';
}

export const expiresObjects = ({ Expiration }: LifecycleRule): boolean =>
  Boolean(Expiration?.Days) || Expiration?.Date !== undefined;

function removesObjects(rule: LifecycleRule): boolean {
  return expiresObjects(rule) || (rule.Transitions ?? []).some(({ StorageClass }) => isArchive(StorageClass));
}

export interface BucketPlace {
  readonly address: string;
  readonly bucket: string;
  readonly prefix: string;
}

/**
 * Returns the reason why the bucket is unsuitable, if there is one. A setting that the store lacks or does not show
 * counts as off.
 * @param gaveVersion the store has answered a write with a version id
 * @throws OperatingError if the store fails
 */
export async function harmfulSetting(
  sdk: S3Client,
  requests: Requests,
  { address: disk, bucket: Bucket, prefix }: BucketPlace,
  gaveVersion: boolean,
): Promise<OperatingError | undefined> {
  const ask = <T>(request: (how: { abortSignal: AbortSignal }) => Promise<T>): Promise<T | undefined> =>
    askSetting(requests, request).then((setting) => (setting === 'unknown' ? undefined : setting));
  const unsuitable = (message: string, hint: string): OperatingError =>
    new OperatingError('ENOTSUP', message, { disk, hint });
  const [versioning, lifecycle] = await Promise.all([
    ask((how) => sdk.send(new GetBucketVersioningCommand({ Bucket }), how)),
    ask((how) => sdk.send(new GetBucketLifecycleConfigurationCommand({ Bucket }), how)),
  ]);
  const rules = (lifecycle?.Rules ?? []).flatMap((rule) => {
    const scope = scopeOf(rule);
    return scope !== undefined && (prefix.startsWith(scope) || scope.startsWith(prefix))
      ? { rule, coversAll: prefix.startsWith(scope) }
      : [];
  });
  const removing = rules.find(({ rule }) => removesObjects(rule));
  if (removing !== undefined) {
    return unsuitable(
      `the bucket's lifecycle rule ${JSON.stringify(removing.rule.ID ?? '')} expires or archives the pool's objects`,
      'Remove the rule, or limit it to other prefixes.',
    );
  }
  if (versioning === undefined ? !gaveVersion : versioning.Status !== 'Enabled') return undefined;
  const lock = await ask((how) => sdk.send(new GetObjectLockConfigurationCommand({ Bucket }), how));
  if (lock?.ObjectLockConfiguration?.Rule?.DefaultRetention !== undefined) {
    return unsuitable(
      "the bucket's Object Lock retains new objects, so deleted data keeps its space",
      'Use a bucket without Object Lock.',
    );
  }
  if (rules.some(({ rule, coversAll }) => coversAll && rule.NoncurrentVersionExpiration !== undefined)) {
    return undefined;
  }
  return unsuitable(
    'the bucket has versioning, so deleted data keeps its space',
    'Suspend its versioning, or add a lifecycle rule that expires noncurrent versions.',
  );
}
