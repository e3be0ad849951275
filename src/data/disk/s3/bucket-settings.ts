/**
 * Finds the settings of a bucket that would harm a pool: versions that keep deleted data, Object Lock, and rules that
 * remove objects.
 */
import type { LifecycleRule, TransitionStorageClass } from '@aws-sdk/client-s3';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { AnswerElement } from './answers.js';
import type { BucketHttp } from './bucket-http.js';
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
  return requests.run(({ signal }) => request({ abortSignal: signal })).catch(refusedSetting);
}

function refusedSetting(thrown: unknown): Setting<never> {
  const error = asOperatingError(thrown);
  const status = statusOf(error);
  if (status === undefined || isTransient(error)) throw error;
  return [404, 405, 501].includes(status) || isUnsupported(error) ? undefined : 'unknown';
}

/** Returns those parts of a rule that this file looks at, in the form of the SDK. */
function ruleOf(rule: AnswerElement): LifecycleRule {
  const outer = rule.first('Filter');
  const filter = outer?.first('And') ?? outer;
  const tag = filter?.first('Tag');
  const expiration = rule.first('Expiration');
  const date = expiration?.textOf('Date');
  const classes = rule.all('Transition').map((each) => each.textOf('StorageClass') as TransitionStorageClass);
  return {
    ID: rule.textOf('ID'),
    Status: rule.textOf('Status') === 'Enabled' ? 'Enabled' : 'Disabled',
    Filter: {
      Prefix: filter?.textOf('Prefix') ?? rule.textOf('Prefix'),
      Tag: tag && { Key: tag.textOf('Key'), Value: tag.textOf('Value') },
    },
    Expiration: { Days: Number(expiration?.textOf('Days') ?? 0), Date: date ? new Date(date) : undefined },
    Transitions: classes.map((StorageClass) => ({ StorageClass })),
    NoncurrentVersionExpiration: rule.first('NoncurrentVersionExpiration') && {},
  };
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
  http: BucketHttp,
  requests: Requests,
  { address: disk, prefix }: BucketPlace,
  gaveVersion: boolean,
): Promise<OperatingError | undefined> {
  const ask = async (name: string): Promise<AnswerElement | undefined> => {
    const call = { method: 'GET', query: { [name]: '' } } as const;
    const setting = await requests.run((attempt) => http.document(call, attempt)).catch(refusedSetting);
    return setting === 'unknown' ? undefined : setting;
  };
  const unsuitable = (message: string, hint: string): OperatingError =>
    new OperatingError('ENOTSUP', message, { disk, hint });
  const [versioning, lifecycle] = await Promise.all([ask('versioning'), ask('lifecycle')]);
  const rules = (lifecycle?.all('Rule') ?? []).map(ruleOf).flatMap((rule) => {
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
  if (versioning === undefined ? !gaveVersion : versioning.textOf('Status') !== 'Enabled') return undefined;
  const lock = await ask('object-lock');
  if (lock?.first('Rule')?.first('DefaultRetention') !== undefined) {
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
