/** The fields for the lifecycle rules of a bucket. Whether a rule is disabled is an entry of its own. */
import * as v from 'valibot';
import { plural } from '../../base/plural.js';
import { ruleFilter, ruleSchema, type Rule } from '../../frontend/s3/lifecycle/configuration.js';
import { RULES_MAX } from '../../frontend/s3/lifecycle/limits.js';
import { listField } from './account-fields.js';
import { canonicalJson, sibling, type ConfigEntryName } from './entries.js';
import { defineField, switchField, type EntryChange, type PlanView } from './field.js';
import type { ApplyRequest } from './requests.js';

const schema = v.nullable(ruleSchema);

/**
 * Returns the form in which rules are compared: without the status, and with a normalised filter. Clients that add a
 * rule write the filters of the others back in a form of their own.
 */
export function ruleMeaning(rule: Rule | null): object | null {
  return rule && { ...rule, Status: undefined, Prefix: undefined, Filter: ruleFilter(rule) };
}

function storedRule(entry: ConfigEntryName, { pool }: PlanView): Rule | null {
  return v.parse(schema, pool.values.get(sibling(entry, 'rule', entry.item)) ?? null);
}

function storeRule({ name: bucket }: ConfigEntryName, rule: Rule, isDisabled: boolean): ApplyRequest[] {
  const document = JSON.stringify({ Rules: [{ ...rule, Status: isDisabled ? 'Disabled' : 'Enabled' }] });
  return [{ verb: 'lifecycle-set', bucket, document, merge: true }];
}

/** Returns the file's names of the fields that keep a rule from deleting more. */
function restraints(rule: Rule): string[] {
  const { prefix, tags, above, below } = ruleFilter(rule);
  const older = rule.NoncurrentVersionExpiration;
  const fields = {
    prefix: prefix !== '',
    tag: tags.length > 0,
    'larger-than': above !== undefined,
    'smaller-than': below !== undefined,
    'keep-noncurrent': older?.NewerNoncurrentVersions !== undefined,
    'expire-noncurrent': older?.NoncurrentDays !== undefined,
  };
  return Object.entries(fields).flatMap(([name, isSet]) => (isSet ? name : []));
}

function lostRestraints(rule: Rule, before: Rule | null): string {
  const kept = restraints(rule);
  // A rule that removes no versions needs no limits on that.
  if (rule.NoncurrentVersionExpiration === undefined) kept.push('keep-noncurrent', 'expire-noncurrent');
  const lost = restraints(before ?? rule).filter((field) => !kept.includes(field));
  return lost.join(' and ');
}

/** Returns true if a rule differs from the earlier one only in that it deletes later. */
function onlyDelays(rule: Rule, before: Rule): boolean {
  const ages = ({ Expiration, NoncurrentVersionExpiration }: Rule): number[] => [
    Expiration?.Days ?? 0,
    NoncurrentVersionExpiration?.NoncurrentDays ?? 0,
  ];
  const shape = ({ Expiration: expiry, NoncurrentVersionExpiration: older, ...rest }: Rule): string =>
    canonicalJson([
      ruleMeaning(rest),
      expiry && { ...expiry, Days: expiry.Days !== undefined },
      older && { ...older, NoncurrentDays: older.NoncurrentDays !== undefined },
    ]);
  return shape(rule) === shape(before) && ages(rule).every((days, at) => days >= (ages(before)[at] ?? 0));
}

function refusalOfRule(entry: ConfigEntryName, rule: Rule, { pool }: PlanView): string | undefined {
  const moves = [...(rule.Transitions ?? []), ...(rule.NoncurrentVersionTransitions ?? [])];
  const unknown = moves.find(({ StorageClass }) => !pool.classes.includes(StorageClass));
  if (unknown !== undefined) return `the pool has no storage class "${unknown.StorageClass}"`;
  const others = pool.values.items(entry, 'rule').filter((id) => id !== entry.item);
  return others.length < RULES_MAX ? undefined : `a bucket can have at most ${RULES_MAX} rules`;
}

function changeRule(entry: ConfigEntryName, rule: Rule | null, view: PlanView): EntryChange {
  const { name: bucket, item: id } = entry;
  const status = sibling(entry, 'rule disabled', id);
  if (rule === null) {
    const requests = [{ verb: 'lifecycle-set', bucket, remove: id }] as const;
    return { action: `remove the lifecycle rule "${id}"`, requests, restricts: true, implies: [[status, false]] };
  }

  const before = storedRule(entry, view);
  const isDisabled = before === null ? view.wanted(status) : view.pool.values.get(status);
  const lost = lostRestraints(rule, before);
  const loss = `the rule would lose its ${lost}. If you mean that, set it to none and add another`;
  // To an operator who prunes, a field that the file omits is a left-over. A start may have read a file that is cut
  // short.
  const mayWiden = view.mode.prune && !view.mode.atStart;
  return {
    action: `set the lifecycle rule "${id}"`,
    requests: storeRule(entry, rule, isDisabled === true),
    ...(before !== null && onlyDelays(rule, before) ? { restricts: true } : { grants: true }),
    refusal: refusalOfRule(entry, rule, view) ?? (lost !== '' && !mayWiden && loss),
    warning: lost !== '' && `the rule "${id}" loses its ${lost}, and so deletes more`,
    covers: before === null && isDisabled !== undefined ? [status] : [],
  };
}

function describeDeletions(rule: Rule): string {
  const { Expiration: expiry, NoncurrentVersionExpiration: older } = rule;
  const after = (days: number | undefined): string => (days === undefined ? '' : ` after ${plural(days, 'day')}`);
  const parts: string[] = [];
  if (expiry?.Days !== undefined) parts.push(`objects${after(expiry.Days)}`);
  if (expiry?.Date !== undefined) parts.push(`objects from ${expiry.Date.slice(0, 10)} on`);
  if (older !== undefined) parts.push(`older versions${after(older.NoncurrentDays)}`);
  if (rule.AbortIncompleteMultipartUpload !== undefined) parts.push('unfinished uploads');
  if (parts.length === 0) return 'The rule is still in force, and deletes no object.';

  const { prefix, tags, above, below } = ruleFilter(rule);
  const limits = prefix === '' ? [] : [`the prefix "${prefix}"`];
  if (tags.length > 0) limits.push('certain tags');
  if ((above ?? below) !== undefined) limits.push('certain sizes');
  const where = limits.length === 0 ? 'in the whole bucket' : `with ${limits.join(' and ')}`;
  return `The rule still deletes ${parts.join(' and ')}, ${where}.`;
}

export const ruleFields = {
  rules: listField,
  rule: defineField<Rule | null>({
    schema,
    initial: () => null,
    meaning: ruleMeaning,
    rank: (_, rule) => (rule === null ? 4 : 6),
    change: changeRule,
    effect(entry, view) {
      const rule = storedRule(entry, view);
      const isDisabled = view.pool.values.get(sibling(entry, 'rule disabled', entry.item)) === true;
      return rule === null || isDisabled ? 'The rule is disabled.' : describeDeletions(rule);
    },
  }),
  'rule disabled': defineField({
    ...switchField,
    rank: (entry, isDisabled, view) => (isDisabled && storedRule(entry, view) !== null ? 5 : 7),
    change(entry, isDisabled, view) {
      const rule = storedRule(entry, view);
      return {
        action: `${isDisabled ? 'disable' : 'enable'} the lifecycle rule "${entry.item}"`,
        requests: rule === null ? [] : storeRule(entry, rule, isDisabled),
        grants: !isDisabled,
        restricts: isDisabled,
      };
    },
  }),
};
