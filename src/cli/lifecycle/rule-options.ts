/** Converts between a lifecycle rule and the options and words of `ostraka lifecycle`. */
import type { Command } from 'commander';
import { DAY_MS } from '../../base/limits.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { parseDuration } from '../../base/values/duration.js';
import { formatBytes, parseSize } from '../../base/values/size.js';
import { filterOf, type Moment, type Noncurrent, type Rule } from '../../frontend/s3/lifecycle/configuration.js';
import { append } from '../shared/pool-arguments.js';

export interface RuleArguments {
  readonly prefix?: string;
  readonly tag?: readonly string[];
  readonly largerThan?: string;
  readonly smallerThan?: string;
  readonly expire?: string;
  readonly transition?: readonly string[];
  readonly expireNoncurrent?: string;
  readonly transitionNoncurrent?: readonly string[];
  readonly keepNoncurrent?: string;
  readonly expireMarkers?: boolean;
  readonly abortUploads?: string;
  readonly disabled?: boolean;
}

export function addRuleOptions(command: Command): void {
  command
    .option('--prefix <PREFIX>', 'select the keys that begin with this text')
    .option('--tag <TAG=VALUE>', 'select the objects with this tag; may be repeated', append)
    .option('--larger-than <SIZE>', 'select the objects above this size')
    .option('--smaller-than <SIZE>', 'select the objects below this size')
    .option('--expire <AGE|DATE>', 'delete current versions at this age, such as 30d, or from this day on')
    .option('--transition <AGE:CLASS>', 'move current versions to a storage class; may be repeated', append)
    .option('--expire-noncurrent <AGE>', 'remove versions this long after they were replaced or deleted')
    .option('--transition-noncurrent <AGE:CLASS>', 'move such versions to a storage class; may be repeated', append)
    .option('--keep-noncurrent <COUNT>', 'remove the noncurrent versions of a key, except the newest COUNT')
    .option('--expire-markers', 'remove a delete marker once its key has no versions')
    .option('--abort-uploads <AGE>', 'abort unfinished multipart uploads at this age')
    .option('--disabled', 'store the rule, but do not apply it');
}

function invalid(option: string, text: string, hint: string): never {
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${option}`, { hint });
}

/** A number without a unit counts days, as it does in S3. */
function daysOf(option: string, text: string): number {
  const days = /^\s*\d+\s*$/.test(text) ? Number(text) : (parseDuration(text) ?? NaN) / DAY_MS;
  return Number.isSafeInteger(days) ? days : invalid(option, text, 'Give whole days, such as 30d, 6w or 1y.');
}

function momentOf(option: string, text: string): Moment {
  return /^\s*\d{4}-\d\d-\d\d\s*$/.test(text) ? { Date: text.trim() } : { Days: daysOf(option, text) };
}

function split(option: string, text: string, separator: RegExp, example: string): [string, string] {
  const at = text.search(separator);
  return at < 1 ? invalid(option, text, `Give it as in ${option} ${example}.`) : [text.slice(0, at), text.slice(at + 1)];
}

function sizeOf(option: string, text: string | undefined): number | undefined {
  return text === undefined ? undefined : (parseSize(text) ?? invalid(option, text, 'Give a size such as 500K or 2G.'));
}

function filterOfOptions({ prefix, tag = [], largerThan, smallerThan }: RuleArguments): Rule['Filter'] {
  // An unset shell variable must not select the whole bucket.
  if (prefix === '') invalid('--prefix', prefix, 'To select all objects, omit the option.');
  const Tags = tag.map((each) => split('--tag', each, /=/, 'kind=log')).map(([Key, Value]) => ({ Key, Value }));
  const conditions = {
    Prefix: prefix,
    ObjectSizeGreaterThan: sizeOf('--larger-than', largerThan),
    ObjectSizeLessThan: sizeOf('--smaller-than', smallerThan),
  };
  const count = Object.values(conditions).filter((value) => value !== undefined).length + Tags.length;
  return count > 1 ? { And: { ...conditions, Tags: Tags.length > 0 ? Tags : undefined } } : { ...conditions, Tag: Tags[0] };
}

/** The daemon validates the result. @throws OperatingError EINVAL */
export function ruleOf(id: string, options: RuleArguments): Rule {
  const { expire, expireMarkers, expireNoncurrent, keepNoncurrent, abortUploads } = options;
  const moves = (option: string, texts: readonly string[] | undefined): [string, string][] | undefined =>
    texts?.map((text) => split(option, text, /[:=]/, '30d:ARCHIVE'));
  if (keepNoncurrent !== undefined && !/^\s*\d+\s*$/.test(keepNoncurrent)) invalid('--keep-noncurrent', keepNoncurrent, 'Give a number.');
  if (keepNoncurrent !== undefined && expireNoncurrent === undefined && options.transitionNoncurrent !== undefined)
    throw new OperatingError('EINVAL', '--keep-noncurrent would remove the other versions before they are moved', {
      hint: 'Omit it to keep all versions, or add --expire-noncurrent AGE.',
    });
  const older = {
    NoncurrentDays: expireNoncurrent === undefined ? undefined : daysOf('--expire-noncurrent', expireNoncurrent),
    NewerNoncurrentVersions: keepNoncurrent === undefined ? undefined : Number(keepNoncurrent),
  };
  return {
    ID: id,
    Status: options.disabled === true ? 'Disabled' : 'Enabled',
    Filter: filterOfOptions(options),
    // An expiry removes lone delete markers too.
    Expiration:
      expire !== undefined ? momentOf('--expire', expire) : expireMarkers === true ? { ExpiredObjectDeleteMarker: true } : undefined,
    Transitions: moves('--transition', options.transition)?.map(([age, StorageClass]) => ({
      ...momentOf('--transition', age),
      StorageClass,
    })),
    NoncurrentVersionExpiration: (expireNoncurrent ?? keepNoncurrent) === undefined ? undefined : older,
    NoncurrentVersionTransitions: moves('--transition-noncurrent', options.transitionNoncurrent)?.map(([age, StorageClass]) => ({
      NoncurrentDays: daysOf('--transition-noncurrent', age),
      StorageClass,
    })),
    AbortIncompleteMultipartUpload:
      abortUploads === undefined ? undefined : { DaysAfterInitiation: daysOf('--abort-uploads', abortUploads) },
  };
}

export function selectionText(rule: Rule): string {
  const { prefix, tags, above, below } = filterOf(rule);
  const parts = [
    ...(prefix === '' ? [] : [`prefix "${prefix}"`]),
    ...tags.map(({ Key, Value }) => `tag ${Key}=${Value}`),
    ...(above === undefined ? [] : [`larger than ${formatBytes(above)}`]),
    ...(below === undefined ? [] : [`smaller than ${formatBytes(below)}`]),
  ];
  return parts.join(', ') || 'all objects';
}

const when = ({ Days = 0, Date }: Moment): string => (Date === undefined ? `after ${plural(Days, 'day')}` : `from ${Date.slice(0, 10)} on`);

function whenNoncurrent({ NoncurrentDays: Days, NewerNoncurrentVersions: kept }: Noncurrent): string {
  return [Days === undefined ? [] : when({ Days }), kept === undefined ? [] : `except the newest ${kept}`].flat().join(', ');
}

export function actionTexts(rule: Rule): string[] {
  const { Expiration: expiry = {}, NoncurrentVersionExpiration: older, AbortIncompleteMultipartUpload: abort } = rule;
  return [
    rule.Transitions?.map((move) => `move to ${move.StorageClass} ${when(move)}`) ?? [],
    (expiry.Days ?? expiry.Date) === undefined ? [] : `delete ${when(expiry)}`,
    rule.NoncurrentVersionTransitions?.map((move) => `move noncurrent versions to ${move.StorageClass} ${whenNoncurrent(move)}`) ?? [],
    older === undefined ? [] : `remove noncurrent versions ${whenNoncurrent(older)}`,
    expiry.ExpiredObjectDeleteMarker === true ? 'remove delete markers without versions' : [],
    abort === undefined ? [] : `abort uploads ${when({ Days: abort.DaysAfterInitiation })}`,
  ].flat();
}
