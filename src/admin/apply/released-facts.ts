/**
 * Takes over the record of release 0.5, so that what was revoked under it stays revoked. That record has only facts:
 * the digest of a topic, followed by that of its value. An entry is therefore looked up when a file first names it.
 */
import { sha256Of } from '../../base/crypto/sha256.js';
import { crashOnBug } from '../../base/errors.js';
import { appliedFactsKey, decodeSetting } from '../../metadata/index/schema/pool-rows.js';
import type { Rule } from '../../frontend/s3/lifecycle/configuration.js';
import type { ManagedRecord } from '../../pool/managed-entries.js';
import type { Pool } from '../../pool/pool.js';
import { LIST_ITEMS, type AccessKeyValue } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { describeSubject, entryId, parseDocument, sibling } from './entries.js';
import { getField, isCredential, recordedForm, storedForm } from './fields.js';
import { ruleMeaning } from './rule-fields.js';

/** Each of the two digests in a fact of `ostraka apply` of release 0.5 has 48 bits, in base64url. */
const FACT_HALF_CHARACTERS = 8;
/** The recorded form of a value that was applied, and that neither the file nor the pool has. */
const UNKNOWN_VALUE = '#';
const RELEASE = '0.5';

const factTopic = (fact: string): string => fact.slice(0, FACT_HALF_CHARACTERS);

/** Returns the recorded facts, or undefined if the row is damaged or the pool has lost the key of its secrets. */
async function readFacts({ index, secrets }: Pool): Promise<string[] | undefined> {
  const row = await index.get(appliedFactsKey());
  if (row === undefined) return [];
  try {
    return secrets.open(decodeSetting(row)).match(/\S+/g) ?? [];
  } catch (error) {
    crashOnBug(error);
    return undefined;
  }
}

const digest = (...parts: unknown[]): string =>
  sha256Of(JSON.stringify(parts)).toString('base64url').slice(0, FACT_HALF_CHARACTERS);

function releasedAspect({ kind, field, item }: AgendaItem): string {
  if (field in LIST_ITEMS) return `${LIST_ITEMS[field]} items`;
  if (field.startsWith('rule')) return `rule ${item}`;
  if (field === 'compliance') return 'retention';
  return (kind === 'user' || kind === 'group') && item !== undefined ? `${field} "${item}"` : field;
}

function releasedRule(rule: unknown, isDisabled: boolean): unknown {
  const meaning = ruleMeaning(rule as Rule | null);
  return meaning && parseDocument(JSON.stringify({ ...meaning, Status: isDisabled ? 'Disabled' : 'Enabled' }));
}

/** Returns the values under which the release may have recorded this one. */
function releasedValues(entry: AgendaItem, value: unknown, agenda: Agenda): unknown[] {
  const { kind, field, item } = entry;
  if (kind === 'key' && isCredential(entry)) return [(value as AccessKeyValue)?.secret];
  if (field === 'retention') return [null, true, false].map((isCompliance) => [value, isCompliance]);
  if (field === 'compliance') return [[agenda.wanted(sibling(entry, 'retention')), value]];
  if (field === 'rule') return [releasedRule(value, true), releasedRule(value, false)];
  if (field === 'rule disabled') {
    return [releasedRule(agenda.wanted(sibling(entry, 'rule', item)) ?? null, value === true)];
  }
  return [typeof value === 'string' ? (getField(entry).meaning?.(value) ?? value) : value];
}

function releasedFacts(entry: AgendaItem, value: unknown, agenda: Agenda): string[] {
  const subject = describeSubject(entry);
  const aspect = releasedAspect(entry);
  return releasedValues(entry, value, agenda).map((each) => {
    const topic = isCredential(entry) ? digest(subject, aspect, each) : digest(subject, aspect);
    return topic + digest(subject, each);
  });
}

/** Adds to the record in memory what the old one knows of the entries. */
export async function adoptReleasedFacts(
  pool: Pool,
  items: readonly AgendaItem[],
  agenda: Agenda,
  record: ManagedRecord,
): Promise<void> {
  const stored = await readFacts(pool);
  const facts = new Set(stored);
  const topics = new Set([...facts].map(factTopic));
  if (stored?.length === 0) return;
  const marked = new Set(record.entries().map(([id]) => id));

  for (const item of items.filter(({ origin }) => origin !== 'record')) {
    const id = entryId(item);
    const own = record.get(id);
    const wanted = recordedForm(item, item.value);
    // If the old record cannot be read, a start must take each entry for applied.
    if (stored === undefined && agenda.mode.atStart && own === undefined) {
      record.set(id, { applied: wanted });
    }

    const wantedFacts = releasedFacts(item, item.value, agenda);
    const topic = factTopic(wantedFacts[0] ?? '');
    // The mark keeps the old record from speaking again after the entry has left the new one.
    const mark = `released/${topic}`;
    if (!topics.has(topic) || marked.has(mark)) continue;
    record.set(mark, { source: RELEASE });
    if (own !== undefined) {
      if (isCredential(item) && own.applied !== wanted) record.set(id, { ...own, past: [...(own.past ?? []), wanted] });
    } else if (wantedFacts.some((fact) => facts.has(fact))) {
      record.set(id, { applied: wanted, started: wanted });
    } else {
      const present = agenda.pool.values.get(item) ?? getField(item).initial(item, agenda.pool);
      const isApplied = releasedFacts(item, present, agenda).some((fact) => facts.has(fact));
      record.set(id, { applied: isApplied ? storedForm(item, agenda.pool) : UNKNOWN_VALUE });
    }
  }
}
