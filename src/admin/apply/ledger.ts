/** Says what a run writes into the record of managed entries. README.md explains the fields of the record. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import { PAST_SECRETS_MAX } from '../limits.js';
import { recordedEntries, type Agenda, type AgendaItem } from './agenda.js';
import { entryId, EXISTS, outlivesSubject, parseEntryId, sibling, subjectId } from './entries.js';
import { initialForm, isCredential, recordedForm } from './fields.js';

export class ApplyLedger {
  constructor(
    private readonly record: ManagedRecord,
    private readonly agenda: Agenda,
    private readonly file: string,
  ) {}

  /** Returns what is known of an entry's past. A list stands for the items that it does not have. */
  history(item: AgendaItem): ManagedEntry {
    const own = this.agenda.history(item);
    if (item.origin !== 'list') return own;

    const name = sibling(item, item.field === 'policy' ? 'policies' : 'groups');
    const list = this.agenda.history(name);
    const wantedList = recordedForm(name, this.agenda.wanted(name));
    const absent = recordedForm(item, false);
    const applied = own.applied ?? (list.applied === undefined ? undefined : absent);
    if (list.started === wantedList) return { applied, started: absent };
    return { applied, started: list.applied === wantedList && list.started !== null ? undefined : null };
  }

  /** Returns the record of an entry once the pool has this value for it. */
  afterChange(item: AgendaItem, form: string): ManagedEntry {
    const { applied, past = [] } = this.agenda.history(item);
    if (item.origin !== 'file') return this.#released(item, this.#isDisabledByHand(item) ? undefined : form);

    const replacesSecret = item.kind === 'key' && isCredential(item) && applied !== initialForm(item, this.agenda.pool);
    const earlier = replacesSecret && applied !== undefined ? [...past, applied] : past;
    const kept = earlier.filter((each) => each !== form).slice(-PAST_SECRETS_MAX);
    const files = this.#managers(item, form);
    return { files, applied: form, started: this.#started(item), past: kept.length > 0 ? kept : undefined };
  }

  /** Files that agree share an entry. A file without a name has no share, because it may have got one since. */
  #managers(item: AgendaItem, form: string): string[] {
    const agreeing = this.agenda.history(item).applied === form ? this.agenda.otherFiles(item) : [];
    return [...agreeing.filter((name) => name !== ''), this.file].sort();
  }

  /** Such a user or key counts as revoked even after pruning has deleted it. */
  #isDisabledByHand(item: AgendaItem): boolean {
    const entry = sibling(item, 'disabled');
    if (!isCredential(item) || this.agenda.pool.values.get(entry) !== true) return false;
    return this.agenda.history(entry).applied !== recordedForm(entry, true);
  }

  #started(item: AgendaItem): string | undefined {
    const { mode, isFileWhole } = this.agenda;
    if (mode.atStart && item.origin === 'file') return recordedForm(item, item.value);
    const hasLeft = mode.atStart && (isFileWhole || item.origin === 'list');
    return hasLeft ? undefined : (this.agenda.history(item).started ?? undefined);
  }

  /** A tombstone stays for a credential, and for an entry that the server's file still has. */
  #released(item: AgendaItem, removedForm?: string): ManagedEntry {
    const { applied, past } = this.agenda.history(item);
    const started = this.#started(item);
    return isCredential(item) ? { applied: removedForm ?? applied, past, started } : { started };
  }

  /** Records that the pool has the value that is wanted. */
  noteUnchanged(item: AgendaItem, form: string): void {
    this.record.set(entryId(item), this.afterChange(item, form));
  }

  /** Records that the pool keeps another value than that of the file. */
  noteSkipped(item: AgendaItem): void {
    if (item.origin !== 'file') return;
    const { applied, past } = this.agenda.history(item);
    const form = recordedForm(item, item.value);
    const others = this.agenda.otherFiles(item).filter((name) => name !== '');
    const files = applied === form || others.length === 0 ? this.#managers(item, form) : others;
    this.record.set(entryId(item), { files, applied, past, started: this.#started(item) });
  }

  /** Records that the file no longer manages an entry. */
  release(item: AgendaItem): void {
    this.record.set(entryId(item), this.#released(item));
  }

  /** A subject that is created anew has none of the earlier one's fields, and none of its drift. */
  forgetFields(subject: AgendaItem): void {
    for (const [id, { started }] of this.record.entriesOfSubject(subjectId(subject))) {
      const entry = parseEntryId(id);
      if (entry === undefined || entry.field === EXISTS || outlivesSubject(entry)) continue;
      this.record.set(id, this.agenda.mode.atStart ? {} : { started });
    }
  }

  /** Records which entries the file no longer has. One that another file still has is no left-over. */
  noteDropped(): void {
    const { agenda } = this;
    if (!agenda.isFileWhole) return;
    for (const [entry, managed] of recordedEntries(this.record, agenda.mode)) {
      const isListed = agenda.get(entry)?.origin === 'file' || agenda.hasMistake(entry);
      if (isListed || managed.source !== undefined) continue;
      const others = agenda.otherFiles(entry);
      const files = others.length > 0 ? others : managed.files;
      const dropped = files === undefined ? undefined : null;
      const started = agenda.mode.atStart && managed.started !== undefined ? dropped : managed.started;
      this.record.set(entryId(entry), { ...managed, files, started });
    }
  }
}
