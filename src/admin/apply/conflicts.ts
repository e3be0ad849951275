/** Finds the entries to which the file and another file of the pool give different values. It does no I/O. */
import { OperatingError } from '../../base/errors.js';
import { LIST_ITEMS } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { onlyRestricts, type EntryChange } from './field.js';
import { getField, recordedForm, storedForm } from './fields.js';

export interface FileConflict {
  readonly change: EntryChange;
  readonly error: OperatingError;
}

/** Returns the name of another file that has applied a different value. Several files may add rules to one bucket. */
export function findRival(item: AgendaItem, agenda: Agenda): string | undefined {
  const name = agenda.otherFiles(item).find((each) => each !== '');
  if (name === undefined || item.origin !== 'file' || item.field === 'rules') return undefined;
  const { applied } = agenda.history(item);
  return applied === undefined || applied === recordedForm(item, item.value) ? undefined : name;
}

/** A change that only takes access away is no conflict, and neither is an entry that a start has had before. */
export function findConflict(item: AgendaItem, agenda: Agenda): FileConflict | undefined {
  const rival = findRival(item, agenda);
  if (rival === undefined) return undefined;
  const wanted = recordedForm(item, item.value);
  const isList = item.field in LIST_ITEMS;
  if (!isList && wanted === storedForm(item, agenda.pool)) return undefined;
  if (agenda.mode.atStart && agenda.history(item).started === wanted) return undefined;

  const change = isList
    ? { action: `set the ${item.field}`, requests: [] }
    : getField(item).change(item, item.value, agenda);
  if (onlyRestricts(change)) return undefined;
  const hint = 'Remove the entry from one of the two files, and apply that file first.';
  return { change, error: new OperatingError('EEXIST', `the file "${rival}" has another value for it`, { hint }) };
}
