/** The table of all fields, and the form in which values are compared and recorded. */
import { must } from '../../base/assert.js';
import { sha256Of } from '../../base/crypto/sha256.js';
import { groupFields, keyFields, policyFields, userFields } from './account-fields.js';
import { bucketFields } from './bucket-fields.js';
import { canonicalJson, EXISTS, sibling, type ConfigEntryName, type SubjectKind } from './entries.js';
import type { EntryField } from './field.js';
import { settingFields, snapshotFields } from './pool-fields.js';
import { MIXED, type PoolState } from './pool-state.js';
import { ruleFields } from './rule-fields.js';

const FIELDS: Readonly<Record<SubjectKind, Readonly<Record<string, EntryField>>>> = {
  policy: policyFields,
  group: groupFields,
  user: userFields,
  bucket: { ...bucketFields, ...ruleFields },
  key: keyFields,
  setting: settingFields,
  snapshots: snapshotFields,
};

/** A longer value is recorded as its digest. */
const RECORDED_CHARACTERS_MAX = 48;
/** A digest has 132 bits. */
const DIGEST_CHARACTERS = 22;

export const isKnownField = ({ kind, field }: ConfigEntryName): boolean => Object.hasOwn(FIELDS[kind], field);

export const getField = (entry: ConfigEntryName): EntryField =>
  must(FIELDS[entry.kind][entry.field], 'the field is known');

export const isPoolWide = ({ kind }: ConfigEntryName): boolean => kind === 'setting' || kind === 'snapshots';

/**
 * Returns true for the entry that says whether a user or a key exists. Both let somebody sign in, so the pool remembers
 * their deletion after a file has dropped them.
 */
export const isCredential = ({ kind, field }: ConfigEntryName): boolean =>
  field === EXISTS && (kind === 'user' || kind === 'key');

/** Returns true for the entry of a key, whose value is its secret. */
export const isSecret = ({ kind, field }: ConfigEntryName): boolean => kind === 'key' && field === EXISTS;

/** Returns the entry without which this one has no meaning, if there is one. */
export function parentEntry(entry: ConfigEntryName): ConfigEntryName | undefined {
  if (entry.field === EXISTS || isPoolWide(entry)) return undefined;
  return entry.field === 'rule disabled' ? sibling(entry, 'rule', entry.item) : sibling(entry, EXISTS);
}

/** Returns the text that stands for a value in comparisons and in the record. It never contains a secret. */
export function recordedForm(entry: ConfigEntryName, value: unknown): string {
  const field = getField(entry);
  const json = canonicalJson(field.meaning === undefined || value === MIXED ? value : field.meaning(value));
  const hasSecret = isSecret(entry) && value !== null;
  if (!hasSecret && json.length <= RECORDED_CHARACTERS_MAX) return json;
  return `#${sha256Of(hasSecret ? entry.name + json : json)
    .toString('base64url')
    .slice(0, DIGEST_CHARACTERS)}`;
}

/** Returns the `recordedForm` of the value that an entry has in a new pool. */
export function initialForm(entry: ConfigEntryName, pool: PoolState): string {
  return recordedForm(entry, getField(entry).initial(entry, pool));
}

/** Returns the `recordedForm` of the value that an entry has in the pool now. */
export function storedForm(entry: ConfigEntryName, pool: PoolState): string {
  return recordedForm(entry, pool.values.get(entry) ?? getField(entry).initial(entry, pool));
}

/** Returns true if the subject or the rule that an entry stands for is in the pool. */
export const isInPool = (entry: ConfigEntryName, pool: PoolState): boolean => Boolean(pool.values.get(entry));
