/** Puts a lifecycle rule into words, and converts between a rule and the fields of its form. */
import type { Moment, Noncurrent, Rule } from '../../frontend/s3/lifecycle/configuration.js';
import { formatBytes, plural } from '../ui/format.js';

/** The fields of the form of a lifecycle rule. An empty field is an action that the rule does not have. */
interface RuleForm {
  readonly id: string;
  readonly prefix: string;
  readonly expireDays: string;
  readonly noncurrentDays: string;
  readonly keptVersions: string;
  readonly abortDays: string;
  readonly moveDays: string;
  readonly moveClass: string;
  readonly removeMarkers: boolean;
}

export function describeRuleScope({ Prefix, Filter = {} }: Rule): string {
  const {
    Prefix: prefix = Prefix ?? '',
    ObjectSizeGreaterThan: above,
    ObjectSizeLessThan: below,
  } = Filter.And ?? Filter;
  const tags = Filter.And?.Tags ?? (Filter.Tag === undefined ? [] : [Filter.Tag]);
  const conditions = [
    ...(prefix === '' ? [] : [`prefix ${prefix}`]),
    ...tags.map(({ Key, Value }) => `tag ${Key}=${Value}`),
    ...(above === undefined ? [] : [`over ${formatBytes(above)}`]),
    ...(below === undefined ? [] : [`under ${formatBytes(below)}`]),
  ];
  return conditions.length === 0 ? 'All objects' : `Objects with ${conditions.join(', ')}`;
}

const when = ({ Days = 0, Date: date }: Moment): string =>
  date === undefined ? `after ${plural(Days, 'day')}` : `from ${date.slice(0, 10)}`;

function whenOld({ NoncurrentDays: days, NewerNoncurrentVersions: kept }: Noncurrent): string {
  return (
    (days === undefined ? '' : ` after ${plural(days, 'day')}`) +
    (kept === undefined ? '' : `, but keep the newest ${kept}`)
  );
}

export function describeRuleActions(rule: Rule): string[] {
  const { Expiration: expiry = {}, NoncurrentVersionExpiration: old, AbortIncompleteMultipartUpload: abort } = rule;
  return [
    ...(rule.Transitions ?? []).map((move) => `Move to ${move.StorageClass} ${when(move)}`),
    (expiry.Days ?? expiry.Date) !== undefined && `Delete ${when(expiry)}`,
    ...(rule.NoncurrentVersionTransitions ?? []).map(
      (move) => `Move old versions to ${move.StorageClass}${whenOld(move)}`,
    ),
    old !== undefined && `Delete old versions${whenOld(old)}`,
    expiry.ExpiredObjectDeleteMarker === true && 'Remove delete markers without versions',
    abort !== undefined && `Abort unfinished uploads ${when({ Days: abort.DaysAfterInitiation })}`,
  ].filter((each) => each !== false);
}

export function ruleToForm(rule: Rule): RuleForm {
  const [move] = rule.Transitions ?? [];
  return {
    id: rule.ID,
    prefix: rule.Filter?.Prefix ?? rule.Prefix ?? '',
    expireDays: String(rule.Expiration?.Days ?? ''),
    noncurrentDays: String(rule.NoncurrentVersionExpiration?.NoncurrentDays ?? ''),
    keptVersions: String(rule.NoncurrentVersionExpiration?.NewerNoncurrentVersions ?? ''),
    abortDays: String(rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation ?? ''),
    moveDays: String(move?.Days ?? ''),
    moveClass: move?.StorageClass ?? '',
    removeMarkers: rule.Expiration?.ExpiredObjectDeleteMarker === true,
  };
}

export function formToRule(form: RuleForm, status: Rule['Status']): Rule {
  const number = (text: string): number | undefined => (text === '' ? undefined : Number(text));
  const old = { NoncurrentDays: number(form.noncurrentDays), NewerNoncurrentVersions: number(form.keptVersions) };
  const markers = form.removeMarkers ? { ExpiredObjectDeleteMarker: true } : undefined;
  return {
    ID: form.id,
    Status: status,
    Filter: { Prefix: form.prefix },
    Expiration: form.expireDays === '' ? markers : { Days: number(form.expireDays) },
    Transitions: form.moveDays === '' ? undefined : [{ Days: number(form.moveDays), StorageClass: form.moveClass }],
    NoncurrentVersionExpiration: form.noncurrentDays + form.keptVersions === '' ? undefined : old,
    AbortIncompleteMultipartUpload: form.abortDays === '' ? undefined : { DaysAfterInitiation: number(form.abortDays) },
  };
}

/** Returns false if the form would lose a part of the rule. A lost condition would make the rule delete more. */
export function fitsForm(rule: Rule): boolean {
  const words = (each: Rule): string => JSON.stringify([describeRuleScope(each), describeRuleActions(each)]);
  return words(formToRule(ruleToForm(rule), rule.Status)) === words(rule);
}
