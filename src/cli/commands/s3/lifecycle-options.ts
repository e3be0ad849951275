/** Converts between a lifecycle rule and the options that describe it. */
import { isDeepStrictEqual } from 'node:util';
import { OperatingError } from '../../../base/errors.js';
import { DAY_MS } from '../../../base/limits.js';
import { parseDuration } from '../../../base/values/duration.js';
import { parseSize } from '../../../base/values/size.js';
import { ruleFilter, type Moment, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { repeated, type Given, refuseValue } from '../../shared/parameters.js';

export const RULE = {
  '--prefix <PREFIX>': 'select the keys that begin with this text',
  '--tag <TAG=VALUE>': repeated('select the objects with this tag'),
  '--larger-than <SIZE>': 'select the objects above this size',
  '--smaller-than <SIZE>': 'select the objects below this size',
  '--expire <AGE|DATE>': 'delete current versions at this age, such as 30d, or from this day on',
  '--transition <AGE:CLASS>': repeated('move current versions to a storage class'),
  '--expire-noncurrent <AGE>': 'remove versions this long after they were replaced or deleted',
  '--transition-noncurrent <AGE:CLASS>': repeated('move such versions to a storage class'),
  '--keep-noncurrent <COUNT>': 'remove the noncurrent versions of a key, except the newest COUNT',
  '--expire-markers': 'remove a delete marker once its key has no versions',
  '--abort-uploads <AGE>': 'abort unfinished multipart uploads at this age',
  '--disabled': 'store the rule, but do not apply it',
} as const;
export type RuleArguments = Partial<Given<typeof RULE>>;

/** A number without a unit counts days, as it does in S3. */
function daysOf(option: string, text: string): number {
  const days = /^\s*\d+\s*$/.test(text) ? Number(text) : (parseDuration(text) ?? NaN) / DAY_MS;
  return Number.isSafeInteger(days) ? days : refuseValue(option, text, 'Give whole days, such as 30d, 6w or 1y.');
}

function momentOf(option: string, text: string): Moment {
  return /^\s*\d{4}-\d\d-\d\d\s*$/.test(text) ? { Date: text.trim() } : { Days: daysOf(option, text) };
}

function split(option: string, text: string, separator: RegExp, example: string): [string, string] {
  const at = text.search(separator);
  return at < 1
    ? refuseValue(option, text, `Give it as in ${option} ${example}.`)
    : [text.slice(0, at), text.slice(at + 1)];
}

function sizeOf(option: string, text: string | undefined): number | undefined {
  return text === undefined
    ? undefined
    : (parseSize(text) ?? refuseValue(option, text, 'Give a size such as 500K or 2G.'));
}

function filterOfOptions({ prefix, tag = [], largerThan, smallerThan }: RuleArguments): Rule['Filter'] {
  // An unset shell variable must not select the whole bucket.
  if (prefix === '') refuseValue('--prefix', prefix, 'To select all objects, omit the option.');
  const Tags = tag.map((each) => split('--tag', each, /=/, 'kind=log')).map(([Key, Value]) => ({ Key, Value }));
  const conditions = {
    Prefix: prefix,
    ObjectSizeGreaterThan: sizeOf('--larger-than', largerThan),
    ObjectSizeLessThan: sizeOf('--smaller-than', smallerThan),
  };
  const count = Object.values(conditions).filter((value) => value !== undefined).length + Tags.length;
  if (count <= 1) return { ...conditions, Tag: Tags[0] };
  return { And: { ...conditions, Tags: Tags.length > 0 ? Tags : undefined } };
}

function expirationOf({ expire, expireMarkers }: RuleArguments): Rule['Expiration'] {
  // An expiry removes lone delete markers too.
  if (expire !== undefined) return momentOf('--expire', expire);
  return expireMarkers ? { ExpiredObjectDeleteMarker: true } : undefined;
}

/**
 * Builds the lifecycle rule that the options describe. The daemon validates the result.
 * @throws OperatingError EINVAL
 */
export function buildRule(id: string, options: RuleArguments): Rule {
  const { expireNoncurrent, keepNoncurrent, abortUploads } = options;
  const moves = (option: string, texts: readonly string[] | undefined): [string, string][] | undefined =>
    texts?.map((text) => split(option, text, /[:=]/, '30d:ARCHIVE'));
  if (keepNoncurrent !== undefined && !/^\s*\d+\s*$/.test(keepNoncurrent)) {
    refuseValue('--keep-noncurrent', keepNoncurrent, 'Give a number.');
  }
  if (keepNoncurrent !== undefined && expireNoncurrent === undefined && options.transitionNoncurrent !== undefined) {
    throw new OperatingError('EINVAL', '--keep-noncurrent would remove the other versions before they are moved', {
      hint: 'Omit it to keep all versions, or add --expire-noncurrent AGE.',
    });
  }

  const older = {
    NoncurrentDays: expireNoncurrent === undefined ? undefined : daysOf('--expire-noncurrent', expireNoncurrent),
    NewerNoncurrentVersions: keepNoncurrent === undefined ? undefined : Number(keepNoncurrent),
  };
  return {
    ID: id,
    Status: options.disabled ? 'Disabled' : 'Enabled',
    Filter: filterOfOptions(options),
    Expiration: expirationOf(options),
    Transitions: moves('--transition', options.transition)?.map(([age, StorageClass]) => ({
      ...momentOf('--transition', age),
      StorageClass,
    })),
    NoncurrentVersionExpiration: (expireNoncurrent ?? keepNoncurrent) === undefined ? undefined : older,
    NoncurrentVersionTransitions: moves('--transition-noncurrent', options.transitionNoncurrent)?.map(
      ([age, StorageClass]) => ({
        NoncurrentDays: daysOf('--transition-noncurrent', age),
        StorageClass,
      }),
    ),
    AbortIncompleteMultipartUpload:
      abortUploads === undefined ? undefined : { DaysAfterInitiation: daysOf('--abort-uploads', abortUploads) },
  };
}

/** The inverse of `buildRule`. */
export function ruleToOptions(rule: Rule | undefined): RuleArguments {
  const filter = rule && ruleFilter(rule);
  const older = rule?.NoncurrentVersionExpiration;
  const age = (days: number | undefined): string | undefined => (days === undefined ? undefined : `${days}d`);
  const moment = ({ Days, Date }: Moment = {}): string | undefined => Date?.slice(0, 10) ?? age(Days);
  return {
    expire: moment(rule?.Expiration),
    prefix: filter?.prefix || undefined,
    tag: filter?.tags.length ? filter.tags.map(({ Key, Value }) => `${Key}=${Value}`) : undefined,
    largerThan: filter?.above?.toString(),
    smallerThan: filter?.below?.toString(),
    transition: rule?.Transitions?.map((move) => `${moment(move)}:${move.StorageClass}`),
    expireNoncurrent: age(older?.NoncurrentDays),
    transitionNoncurrent: rule?.NoncurrentVersionTransitions?.map(
      (move) => `${move.NoncurrentDays ?? 0}d:${move.StorageClass}`,
    ),
    keepNoncurrent: older?.NewerNoncurrentVersions?.toString(),
    expireMarkers: rule?.Expiration?.ExpiredObjectDeleteMarker || undefined,
    abortUploads: age(rule?.AbortIncompleteMultipartUpload?.DaysAfterInitiation),
    disabled: rule?.Status === 'Disabled' || undefined,
  };
}

/**
 * Returns `rule` with the tags of `old`, if the options spell both alike. The text TAG=VALUE cannot show that the name
 * of a stored tag has an equals sign.
 */
export function keepStoredTags(old: Rule | undefined, rule: Rule): Rule {
  if (old === undefined || !isDeepStrictEqual(ruleToOptions(old).tag, ruleToOptions(rule).tag)) return rule;
  const { tags } = ruleFilter(old);
  const { Filter = {} } = rule;
  if (Filter.And?.Tags !== undefined) return { ...rule, Filter: { And: { ...Filter.And, Tags: tags } } };
  return { ...rule, Filter: { ...Filter, Tag: tags[0] } };
}
