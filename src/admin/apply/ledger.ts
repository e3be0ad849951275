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
    if (item.origin !== 'file') return this.#released(item, form);

    const replacesSecret = item.kind === 'key' && isCredential(item) && applied !== initialForm(item, this.agenda.pool);
    const earlier = replacesSecret && applied !== undefined ? [...past, applied] : past;
    const kept = earlier.filter((each) => each !== form).slice(-PAST_SECRETS_MAX);
    return { file: this.file, applied: form, started: this.#started(item), past: kept.length > 0 ? kept : undefined };
  }

  #started(item: AgendaItem): string | undefined {
    if (!this.agenda.mode.atStart) return this.agenda.history(item).started ?? undefined;
    return item.origin === 'file' ? recordedForm(item, item.value) : undefined;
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
    this.record.set(entryId(item), { file: this.file, applied, past, started: this.#started(item) });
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

  /** Records, at a start, which entries the server's file no longer has. */
  noteDropped(): void {
    for (const [entry, managed] of recordedEntries(this.record, this.agenda.mode)) {
      const isListed = this.agenda.get(entry)?.origin === 'file' || this.agenda.hasMistake(entry);
      if (isListed || managed.started === undefined || managed.source !== undefined) continue;
      this.record.set(entryId(entry), { ...managed, started: managed.file === undefined ? undefined : null });
    }
  }
}
