/** Lists the entries that a run examines, with the value that each is to get, in a safe order. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import { DEFAULT_POLICY, LIST_ITEMS, storedKey, wantedItems, type KeyValue } from './account-fields.js';
import {
  entryId,
  EXISTS,
  parseEntryId,
  partitionItem,
  sibling,
  SUBJECT_KINDS,
  subjectId,
  type ApplyMode,
  type EntryName,
  type FileContents,
  type FileEntry,
  type Subject,
} from './entries.js';
import type { PlanView } from './field.js';
import { fieldFor, isKnownField, isPoolWide, isPresent } from './fields.js';
import type { PoolState } from './pool-state.js';

export interface AgendaItem extends EntryName {
  /**
   * Where the value comes from. `file`: the file states it. `list`: the file has the list, and this item is not in it.
   * `record`: the entry is a left-over, and the value is that of a new pool.
   */
  readonly origin: 'file' | 'list' | 'record';
  readonly value: unknown;
  readonly line?: number;
}

/** A subject that has left the file is removed after those that may refer to it. */
const REMOVAL_ORDER = ['key', 'bucket', 'user', 'group', 'policy'];

/** Returns the recorded entries that this release knows, and that concern the partitions of the run. */
export function recordedEntries(record: ManagedRecord, { partition }: ApplyMode): [EntryName, ManagedEntry][] {
  return record.entries().flatMap(([id, managed]): [EntryName, ManagedEntry][] => {
    const entry = parseEntryId(id);
    if (entry === undefined || !isKnownField(entry)) return [];
    return isPoolWide(entry) && entry.item !== partitionItem(partition) ? [] : [[entry, managed]];
  });
}

export class Agenda implements PlanView {
  readonly #items = new Map<string, AgendaItem>();
  readonly #mistaken: ReadonlySet<string>;

  constructor(
    private readonly file: FileContents,
    private readonly record: ManagedRecord,
    readonly pool: PoolState,
    readonly mode: ApplyMode,
  ) {
    this.#mistaken = new Set(file.mistakes.map(subjectId));
    for (const entry of file.entries) this.#addFromFile(entry);
    for (const entry of file.entries) this.#addSurplus(entry);
    for (const [entry, managed] of recordedEntries(record, mode)) this.#addLeftOver(entry, managed);
    for (const entry of file.entries) this.#addDefaultPolicy(entry);
  }

  #add(item: AgendaItem): void {
    if (!this.#items.has(entryId(item))) this.#items.set(entryId(item), item);
  }

  #addFromFile(entry: FileEntry): void {
    if (entry.kind !== 'key' || entry.field !== EXISTS) {
      this.#add({ ...entry, origin: 'file' });
      return;
    }
    // A key without a secret keeps the one that it has.
    const { user = '', secret = storedKey(entry.name, this)?.secret } = (entry.value as KeyValue) ?? {};
    this.#add({ ...entry, origin: 'file', value: { user, secret } });
  }

  #addSurplus(list: FileEntry): void {
    const field = LIST_ITEMS[list.field];
    if (field === undefined) return;
    const present = this.pool.values.items(list, field);
    if (field === 'policy' && !isPresent(sibling(list, EXISTS), this.pool)) present.push(DEFAULT_POLICY);
    for (const item of present) {
      this.#add({ ...sibling(list, field, item), origin: 'list', value: false, line: list.line });
    }
  }

  /** A mistake may be the reason why the file seems to lack an entry, so its subject has no left-overs. */
  #addLeftOver(entry: EntryName, { file }: ManagedEntry): void {
    if (file !== this.file.name || this.hasMistake(entry)) return;
    const user = entry.kind === 'key' ? storedKey(entry.name, this)?.user : undefined;
    if (user !== undefined && this.hasMistake({ kind: 'user', name: user })) return;
    this.#add({ ...entry, origin: 'record', value: fieldFor(entry).initial(entry, this.pool) });
  }

  /** Only a new user gets the default policy, or one whose policies and groups are pruned. */
  #addDefaultPolicy(user: FileEntry): void {
    if (user.kind !== 'user' || user.field !== EXISTS || this.hasMistake(user)) return;
    const namesPolicies = this.#items.get(entryId(sibling(user, 'policies')))?.origin === 'file';
    if (namesPolicies || wantedItems(user, 'groups', this).length > 0) return;

    const entry = sibling(user, 'policy', DEFAULT_POLICY);
    const hadAccess = this.record.entriesOfSubject(subjectId(user)).some(([id, { file }]) => {
      const field = parseEntryId(id)?.field ?? '';
      return file === this.file.name && ['policies', 'policy', 'group'].includes(field);
    });
    this.#items.delete(entryId(entry));
    if (!isPresent(user, this.pool) || (this.mode.prune && hadAccess)) {
      this.#add({ ...entry, origin: 'file', value: true, line: user.line });
    }
  }

  get(entry: EntryName): AgendaItem | undefined {
    return this.#items.get(entryId(entry));
  }

  /** A start prunes only what its own file has had. */
  prunes(entry: EntryName): boolean {
    const { prune, atStart } = this.mode;
    return prune && (!atStart || this.record.get(entryId(entry))?.started !== undefined);
  }

  wanted(entry: EntryName): unknown {
    const item = this.get(entry);
    return item?.origin === 'record' && !this.prunes(entry) ? undefined : item?.value;
  }

  wasApplied(entry: EntryName): boolean {
    return this.record.get(entryId(entry))?.applied !== undefined;
  }

  hasMistake(subject: Subject): boolean {
    return this.#mistaken.has(subjectId(subject));
  }

  /** Keys come after buckets, so a new key works only once its limits and its buckets' protections are in place. */
  sorted(): AgendaItem[] {
    const subjects = new Map<string, number>();
    const placed = [...this.#items.values()].map((item) => {
      const subject = subjects.get(subjectId(item)) ?? subjects.size;
      subjects.set(subjectId(item), subject);
      const isLeaving = this.get(sibling(item, EXISTS))?.origin === 'record';
      const removal = SUBJECT_KINDS.length + REMOVAL_ORDER.indexOf(item.kind);
      const phase = isLeaving ? removal : SUBJECT_KINDS.indexOf(item.kind);
      const rank = item.field === EXISTS ? Number.MIN_SAFE_INTEGER : fieldFor(item).rank?.(item, item.value, this);
      return { item, phase, subject, rank: rank ?? 0 };
    });
    placed.sort((a, b) => a.phase - b.phase || a.subject - b.subject || a.rank - b.rank);
    return placed.map(({ item }) => item);
  }
}
