/** Lists the entries that a run examines, with the value that each is to get, in a safe order. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import {
  DEFAULT_POLICY,
  isUserAccess,
  LIST_ITEMS,
  listOwnedBuckets,
  listUserKeys,
  type AccessKeyValue,
} from './account-fields.js';
import {
  entryId,
  EXISTS,
  parseEntryId,
  partitionItem,
  sibling,
  SUBJECT_KINDS,
  subjectId,
  type ApplyMode,
  type ConfigEntryName,
  type FileContents,
  type ConfigEntry,
  type Subject,
} from './entries.js';
import type { PlanView } from './field.js';
import { getField, isKnownField, isPoolWide, isInPool, recordedForm } from './fields.js';
import type { PoolState } from './pool-state.js';

/** An entry that a run examines, with the value that it is to get. */
export interface AgendaItem extends ConfigEntryName {
  /**
   * Where the value comes from. `file`: the file states it. `list`: the file has the list, and this item is not in it.
   * `record`: the entry is a left-over, and the value is that of a new pool.
   */
  readonly origin: 'file' | 'list' | 'record';
  readonly value: unknown;
  readonly line?: number | undefined;
}

/** A subject that has left the file is removed after those that may refer to it. */
const REMOVAL_ORDER = ['key', 'bucket', 'user', 'group', 'policy'];

/** Returns the recorded entries that this release knows, and that concern the partitions of the run. */
export function recordedEntries(record: ManagedRecord, { partition }: ApplyMode): [ConfigEntryName, ManagedEntry][] {
  return record.entries().flatMap(([id, managed]): [ConfigEntryName, ManagedEntry][] => {
    const entry = parseEntryId(id);
    if (entry === undefined || !isKnownField(entry)) return [];
    return isPoolWide(entry) && entry.item !== partitionItem(partition) ? [] : [[entry, managed]];
  });
}

export class Agenda implements PlanView {
  /** False for a file that may be empty by accident. */
  readonly hasContent: boolean;
  readonly isPruning: boolean;
  readonly #items = new Map<string, AgendaItem>();

  constructor(
    private readonly file: FileContents,
    private readonly record: ManagedRecord,
    readonly pool: PoolState,
    readonly mode: ApplyMode,
  ) {
    this.hasContent = file.entries.length > 0 || mode.prune;
    this.isPruning = mode.prune;
    for (const entry of file.entries) this.#addFromFile(entry);
    for (const entry of file.entries) this.#addSurplus(entry);
    for (const [entry] of recordedEntries(record, mode)) this.#addLeftOver(entry);
    for (const item of [...this.#items.values()]) {
      if (item.kind !== 'user' || item.field !== EXISTS) continue;
      if (item.origin === 'file') this.#addDefaultPolicy(item);
      else this.#disableLeaver(item);
    }
  }

  #add(item: AgendaItem): void {
    if (!this.#items.has(entryId(item))) this.#items.set(entryId(item), item);
  }

  #addFromFile(entry: ConfigEntry): void {
    const keepsSecret =
      entry.kind === 'key' && entry.field === EXISTS && (entry.value as AccessKeyValue)?.secret === undefined;
    const value = keepsSecret ? (this.pool.values.get(entry) ?? entry.value) : entry.value;
    this.#add({ ...entry, origin: 'file', value });
  }

  #addSurplus(list: ConfigEntry): void {
    const field = LIST_ITEMS[list.field];
    if (field === undefined) return;
    for (const item of this.pool.values.items(list, field)) {
      const entry = sibling(list, field, item);
      if (field !== 'rule') {
        this.#add({ ...entry, origin: 'list', value: false, line: list.line });
      } else if (this.history(entry).files === undefined) {
        // Only pruning removes a rule that the file does not name.
        this.#add({ ...entry, origin: 'record', value: null });
      }
    }
  }

  #addLeftOver(entry: ConfigEntryName): void {
    if (!this.manages(entry)) return;
    this.#add({ ...entry, origin: 'record', value: getField(entry).initial(entry, this.pool) });
  }

  /** A user with neither list has the default policy, unless no file has ever decided on its access. */
  #addDefaultPolicy(user: AgendaItem): void {
    const entry = sibling(user, 'policy', DEFAULT_POLICY);
    const isNew = !isInPool(user, this.pool);
    if (['policies', 'groups'].some((list) => this.get(sibling(user, list))?.origin === 'file')) {
      if (isNew) this.#add({ ...entry, origin: 'list', value: false, line: user.line });
      return;
    }
    const recorded = this.record.entriesOfSubject(subjectId(user)).flatMap(([id]) => parseEntryId(id) ?? []);
    const hadAccess = recorded.some((each) => isUserAccess(each) && this.manages(each));
    if (isNew || this.manages(entry) || (this.isPruning && hadAccess)) {
      this.#items.set(entryId(entry), { ...entry, origin: 'file', value: true, line: user.line });
    }
  }

  /** A user who owns a bucket may have to stay, and must then lose its access all the same. */
  #disableLeaver(user: AgendaItem): void {
    const staysForGood =
      getField(user).keeps?.(user, this) || this.isSharedWithOtherFile(user, listUserKeys(user.name, this));
    if (staysForGood || !this.isPruning || listOwnedBuckets(user.name, this).length === 0) return;
    const entry = sibling(user, 'disabled');
    // What an operator has disabled must not become the file's, or the user's return to the file would undo it.
    if (this.isDisabledByHand(user)) return;
    this.#items.set(entryId(entry), { ...entry, origin: 'file', value: true });
  }

  get(entry: ConfigEntryName): AgendaItem | undefined {
    return this.#items.get(entryId(entry));
  }

  history(entry: ConfigEntryName): ManagedEntry {
    return this.record.get(entryId(entry)) ?? {};
  }

  manages(entry: ConfigEntryName): boolean {
    return this.history(entry).files?.[0] === this.file.name;
  }

  /** Returns the other file that has an entry. One without a name may be an earlier version of this one. */
  rival(entry: ConfigEntryName): string | undefined {
    const { files: [name = ''] = [], hasLeft = false } = this.history(entry);
    return name === '' || name === this.file.name || hasLeft ? undefined : name;
  }

  wanted(entry: ConfigEntryName): unknown {
    const item = this.get(entry);
    return item?.origin === 'record' && !this.isPruning ? undefined : item?.value;
  }

  wasApplied(entry: ConfigEntryName): boolean {
    return this.history(entry).applied !== undefined;
  }

  /** Returns true for a user or key that is disabled, although no file has asked for that. */
  isDisabledByHand(subject: Subject): boolean {
    const entry = sibling(subject, 'disabled');
    return this.pool.values.get(entry) === true && this.history(entry).applied !== recordedForm(entry, true);
  }

  isSharedWithOtherFile(subject: Subject, keys: readonly string[]): boolean {
    const subjects = [subject, ...keys.map((name): Subject => ({ kind: 'key', name }))];
    const entries = subjects.flatMap((each) => this.record.entriesOfSubject(subjectId(each)));
    return entries.some(([, { files: [name = this.file.name] = [] }]) => name !== this.file.name);
  }

  /** Keys come after buckets, so a new key works only once its limits and its buckets' protections are in place. */
  sorted(): AgendaItem[] {
    const subjects = new Map<string, number>();
    const placed = [...this.#items.values()].map((item) => {
      const subject = subjects.getOrInsertComputed(subjectId(item), () => subjects.size);
      const isLeaving = this.get(sibling(item, EXISTS))?.origin === 'record';
      const removal = SUBJECT_KINDS.length + REMOVAL_ORDER.indexOf(item.kind);
      const phase = isLeaving ? removal : SUBJECT_KINDS.indexOf(item.kind);
      const rank = item.field === EXISTS ? Number.MIN_SAFE_INTEGER : getField(item).rank?.(item, item.value, this);
      return { item, phase, subject, rank: rank ?? 0 };
    });
    placed.sort((a, b) => a.phase - b.phase || a.subject - b.subject || a.rank - b.rank);
    return placed.map(({ item }) => item);
  }
}
