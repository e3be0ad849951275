/** Says what a run writes into the record of managed entries. README.md explains the fields of the record. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import { keyOwner } from './account-fields.js';
import { recordedEntries, type Agenda, type AgendaItem } from './agenda.js';
import { entryId, EXISTS, outlivesSubject, parseEntryId, subjectId, type ConfigEntryName } from './entries.js';
import { initialForm, isCredential, isSecret, recordedForm, storedForm } from './fields.js';

const withRevoked = ({ applied, past = [] }: ManagedEntry): string[] => [...new Set([...past, applied ?? []].flat())];

export class ApplyLedger {
  constructor(
    private readonly record: ManagedRecord,
    private readonly agenda: Agenda,
    private readonly file: string,
  ) {}

  /** Records the secrets that a file has applied, and that a command has deleted or replaced since. */
  noteRevocations(): void {
    const { pool, mode } = this.agenda;
    for (const [entry, managed] of recordedEntries(this.record, mode)) {
      const { applied } = managed;
      if (!isSecret(entry) || applied === undefined) continue;
      if (applied === initialForm(entry, pool) || applied === storedForm(entry, pool)) continue;
      this.record.set(entryId(entry), { ...managed, applied: undefined, past: withRevoked(managed) });
    }
  }

  /** Returns true if a command has revoked the secret of a key, under this name or another. */
  isRevoked(key: AgendaItem): boolean {
    return recordedEntries(this.record, this.agenda.mode).some(
      ([entry, { past }]) => isSecret(entry) && past?.includes(recordedForm(entry, key.value)) === true,
    );
  }

  /** Records which entries the file no longer has. */
  noteDropped(): void {
    const { agenda } = this;
    if (!agenda.hasContent) return;
    for (const [entry, managed] of recordedEntries(this.record, agenda.mode)) {
      const { origin = 'record' } = agenda.get(entry) ?? {};
      if (origin !== 'record') continue;
      const started = agenda.mode.atStart ? undefined : managed.started;
      this.record.set(entryId(entry), { ...managed, started, ...(agenda.manages(entry) && { hasLeft: true }) });
    }
  }

  /** Returns the record of an entry once the pool has this value for it. */
  afterChange(item: AgendaItem, form: string): ManagedEntry {
    if (item.origin !== 'file') return this.#released(item, form);
    const { started, past } = this.agenda.history(item);
    return {
      files: [this.agenda.rival(item) ?? this.file],
      applied: form,
      started: this.agenda.mode.atStart ? form : started,
      past: isSecret(item) ? past : undefined,
    };
  }

  /** A tombstone stays for a user or a key, and for an entry that the server's file still has. */
  #released(item: AgendaItem, removedForm?: string): ManagedEntry {
    const history = this.agenda.history(item);
    const started = this.agenda.mode.atStart && this.agenda.hasContent ? undefined : history.started;
    if (!isCredential(item)) return { started };
    const past = this.#isLockedOut(item) ? withRevoked(history) : history.past;
    return { applied: removedForm ?? history.applied, started, past };
  }

  /** A key that a command has disabled must not work again by leaving the file and returning to it. */
  #isLockedOut(entry: ConfigEntryName): boolean {
    const { agenda } = this;
    if (!isSecret(entry)) return false;
    const user = { kind: 'user', name: keyOwner(entry.name, agenda) ?? '' } as const;
    return agenda.isDisabledByHand(entry) || agenda.isDisabledByHand(user);
  }

  /** Records that the pool has the value that is wanted. */
  noteUnchanged(item: AgendaItem, form: string): void {
    this.record.set(entryId(item), this.afterChange(item, form));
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
}
