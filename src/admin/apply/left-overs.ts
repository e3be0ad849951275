/** Decides what becomes of an entry that has left the file. It does no I/O. */
import { listUserKeys } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { EXISTS, type ConfigEntryName } from './entries.js';
import { onlyRestricts, type EntryChange } from './field.js';
import { getField, initialForm, storedForm } from './fields.js';

/** What becomes of an entry that has left the file. */
export type LeftOverVerdict =
  /** `gone`: the pool has nothing of the file's any more. `unnoticed`: the entry waits for its subject's removal. */
  | { readonly outcome: 'gone' | 'unnoticed' }
  /** `named`: the entry stays a left-over. `kept`: it stays, and no file manages it. */
  | {
      readonly outcome: 'named' | 'kept' | 'pruned';
      readonly change: EntryChange;
      readonly reason: string | undefined;
    };

function reasonToKeep(item: AgendaItem, agenda: Agenda): string | false {
  const own = getField(item).keeps?.(item, agenda) ?? false;
  if (own !== false || item.field !== EXISTS) return own;
  const keys = item.kind === 'user' ? listUserKeys(item.name, agenda) : [];
  return agenda.isSharedWithOtherFile(item, keys) && 'Another file manages a part of it.';
}

/**
 * Decides whether a left-over is gone, reported, kept or pruned.
 * @param parent the entry of the subject or rule to which this one belongs, and which the pool has
 */
export function judgeLeftOver(item: AgendaItem, parent: ConfigEntryName | undefined, agenda: Agenda): LeftOverVerdict {
  const { applied } = agenda.history(item);
  const initial = initialForm(item, agenda.pool);
  const hasLeftNothing = agenda.manages(item) && (applied ?? initial) === initial;
  if (hasLeftNothing || storedForm(item, agenda.pool) === initial) return { outcome: 'gone' };

  const field = getField(item);
  const change = field.change(item, item.value, agenda);
  const isOrphan = parent !== undefined && agenda.get(parent)?.origin !== 'file';
  const awaitsParent = isOrphan && agenda.manages(parent);
  // A subject that has left the file keeps its protections for as long as it exists.
  if (isOrphan && change.restricts !== true) {
    return { outcome: agenda.isPruning && !awaitsParent ? 'gone' : 'unnoticed' };
  }

  // A start grants nothing by pruning, because its file may be cut short. It also leaves a rule that a command has
  // added.
  const mayPrune = agenda.isPruning && (!agenda.mode.atStart || (change.grants !== true && agenda.manages(item)));
  const isPrunable = mayPrune && (!awaitsParent || onlyRestricts(change));
  if (!isPrunable) return { outcome: 'named', change, reason: field.effect?.(item, agenda) };
  const reason = reasonToKeep(item, agenda);
  return reason === false ? { outcome: 'pruned', change, reason: undefined } : { outcome: 'kept', change, reason };
}
