/** Finds the entries that the file and another file of the pool both have. It does no I/O. */
import { OperatingError } from '../../base/errors.js';
import { DEFAULT_POLICY, LIST_ITEMS } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { describeSubject, EXISTS, subjectId, type ApplyFinding } from './entries.js';
import { onlyRestricts, type EntryChange } from './field.js';
import { getField, recordedForm, storedForm } from './fields.js';

/** A change that is refused, because another file has applied a different value to the entry. */
export interface FileConflict {
  readonly change: EntryChange;
  readonly error: OperatingError;
}

/** Returns the name of another file that has applied a different value. Several files may add rules to one bucket. */
export function findRival(item: AgendaItem, agenda: Agenda): string | undefined {
  const [name] = agenda.otherNamedFiles(item);
  if (name === undefined || item.origin === 'record' || item.field === 'rules') return undefined;
  const { applied } = agenda.history(item);
  return applied === undefined || applied === recordedForm(item, item.value) ? undefined : name;
}

/** Returns the change that an entry needs. For a list, that is the sum of the changes of its items. */
function neededChange(item: AgendaItem, items: readonly AgendaItem[], agenda: Agenda): EntryChange | undefined {
  const differs = (each: AgendaItem): boolean => recordedForm(each, each.value) !== storedForm(each, agenda.pool);
  const change = (each: AgendaItem): EntryChange => getField(each).change(each, each.value, agenda);
  if (!(item.field in LIST_ITEMS)) return differs(item) ? change(item) : undefined;
  const changes = itemsOfList(item, items).filter(differs).map(change);
  return { action: `set the ${item.field}`, requests: [], restricts: changes.every(onlyRestricts) };
}

/** Returns the entries among `items` that are the items of a list. */
export function itemsOfList(list: AgendaItem, items: readonly AgendaItem[]): AgendaItem[] {
  return items.filter((each) => each.field === LIST_ITEMS[list.field] && subjectId(each) === subjectId(list));
}

/**
 * Returns the conflict if another file has applied a different value to the entry. A change that only takes access away
 * is no conflict, and neither is an entry that a start has had before.
 */
export function findConflict(item: AgendaItem, items: readonly AgendaItem[], agenda: Agenda): FileConflict | undefined {
  const rival = findRival(item, agenda);
  if (rival === undefined || item.origin !== 'file') return undefined;
  if (agenda.mode.atStart && agenda.history(item).started === recordedForm(item, item.value)) return undefined;

  const change = neededChange(item, items, agenda);
  if (change === undefined || onlyRestricts(change)) return undefined;
  const hint = 'Remove the entry from one of the two files, and apply that file first.';
  return { change, error: new OperatingError('EEXIST', `the file "${rival}" has another value for it`, { hint }) };
}

/** Two files may well say different things about one user or bucket. These entries say nothing more than that. */
function isMereMention({ kind, field, item }: AgendaItem): boolean {
  return field === EXISTS ? kind !== 'key' : field === 'rules' || item === DEFAULT_POLICY;
}

/**
 * Returns a finding for each other file that has the same values. That is often an earlier name of this file, and
 * nothing would then prune its entries.
 */
export function findSharedEntries(items: readonly AgendaItem[], agenda: Agenda): ApplyFinding[] {
  const stated = items.filter((item) => item.origin === 'file' && (!isMereMention(item) || !agenda.manages(item)));
  const findings = new Map<string, ApplyFinding>();
  for (const item of stated) {
    const isSame = agenda.history(item).applied === recordedForm(item, item.value);
    const others = isSame ? agenda.otherNamedFiles(item) : [];
    for (const name of others.filter((each) => !findings.has(each))) {
      const reason =
        `the file "${name}" has some of the same entries, and this file does not prune what that one manages. ` +
        `If no file has that name any more, apply one with only "name: ${name}" and "users: {}", with --prune.`;
      findings.set(name, { outcome: 'shared', line: item.line, subject: describeSubject(item), action: '', reason });
    }
  }
  return [...findings.values()];
}
