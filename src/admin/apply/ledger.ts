/** Says what a run writes into the record of managed entries. README.md explains the fields of the record. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import { PAST_VALUES_MAX } from '../limits.js';
import { isUserAccess } from './account-fields.js';
import { recordedEntries, type Agenda, type AgendaItem } from './agenda.js';
import {
  describeSubject,
  entryId,
  EXISTS,
  outlivesSubject,
  parseEntryId,
  sibling,
  subjectId,
  type ApplyFinding,
} from './entries.js';
import { quoteNames } from './field.js';
import { initialForm, isCredential, isInPool, recordedForm } from './fields.js';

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

    const hasPast = item.field === 'rule' || (item.kind === 'key' && isCredential(item));
    const wasSet = applied !== undefined && applied !== initialForm(item, this.agenda.pool);
    const earlier = hasPast && wasSet ? [...past, applied] : past;
    const kept = earlier.filter((each) => each !== form).slice(-PAST_VALUES_MAX);
    const files = this.#managers(item, form);
    return { files, applied: form, started: this.#started(item), past: kept.length > 0 ? kept : undefined };
  }

  /** Files that agree share an entry. A file without a name has no share, because it may be a version of any other. */
  #managers(item: AgendaItem, form: string): string[] {
    const agreeing = this.agenda.history(item).applied === form ? this.agenda.otherFiles(item) : [];
    const names = [...agreeing, this.file].filter((name) => name !== '');
    return names.length === 0 ? [''] : names.sort();
  }

  #started(item: AgendaItem): string | undefined {
    const { mode, isFileWhole } = this.agenda;
    if (mode.atStart && item.origin === 'file') return recordedForm(item, item.value);
    const hasLeft = mode.atStart && (isFileWhole || item.origin === 'list');
    return hasLeft ? undefined : (this.agenda.history(item).started ?? undefined);
  }

  /**
   * A tombstone stays for a credential, and for an entry that the server's file still has. A user or key that was
   * disabled by hand keeps the values that were applied, so it counts as revoked if it returns to the file.
   */
  #released(item: AgendaItem, removedForm?: string): ManagedEntry {
    const { applied, past } = this.agenda.history(item);
    const started = this.#started(item);
    const isRevoked = (isCredential(item) || item.field === 'disabled') && this.agenda.isDisabledByHand(item);
    if (isRevoked) return { applied, past, started };
    if (isCredential(item)) return { applied: removedForm ?? applied, past, started };
    return this.#awaitsDefaultPolicy(item) ? { files: [this.file], started } : { started };
  }

  /** Only a command that prunes gives the default policy back, so it must learn that the user's access was managed. */
  #awaitsDefaultPolicy(item: AgendaItem): boolean {
    const { mode, isPruning, pool } = this.agenda;
    const isLeftOver = item.origin === 'record' && isUserAccess(item) && isInPool(sibling(item, EXISTS), pool);
    return isLeftOver && (mode.atStart || !isPruning);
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
    const others = this.agenda.otherNamedFiles(item);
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

  /** Records which entries the file no longer has. Returns a finding for each user or key that another file keeps. */
  noteDropped(): ApplyFinding[] {
    const { agenda } = this;
    const findings: ApplyFinding[] = [];
    if (!agenda.isFileWhole) return findings;
    for (const [entry, managed] of recordedEntries(this.record, agenda.mode)) {
      const isListed = agenda.get(entry)?.origin === 'file' || agenda.hasMistake(entry);
      if (isListed || managed.source !== undefined) continue;
      const others = agenda.otherFiles(entry);
      if (others.length > 0 && agenda.manages(entry) && isCredential(entry) && isInPool(entry, agenda.pool)) {
        const reason = `The file ${quoteNames(others)} still has it.`;
        findings.push({
          outcome: 'kept',
          state: 'left-over',
          subject: describeSubject(entry),
          action: 'delete',
          reason,
        });
      }
      const files = others.length > 0 ? others : managed.files;
      const dropped = files === undefined ? undefined : null;
      const started = agenda.mode.atStart && managed.started !== undefined ? dropped : managed.started;
      this.record.set(entryId(entry), { ...managed, files, started });
    }
    return findings;
  }
}
