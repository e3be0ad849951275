/** Lists the entries that a run examines, with the value that each is to get, in a safe order. */
import type { ManagedEntry, ManagedRecord } from '../../pool/managed-entries.js';
import {
  DEFAULT_POLICY,
  isUserAccess,
  keyOwner,
  LIST_ITEMS,
  listOwnedBuckets,
  listUserKeys,
  wantedItems,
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
  /** False if a mistake, or a file that is empty by accident, may be the reason why an entry seems to be missing. */
  readonly isFileWhole: boolean;
  readonly isPruning: boolean;
  readonly #items = new Map<string, AgendaItem>();
  readonly #mistaken: ReadonlySet<string>;

  constructor(
    private readonly file: FileContents,
    private readonly record: ManagedRecord,
    readonly pool: PoolState,
    readonly mode: ApplyMode,
  ) {
    this.#mistaken = new Set(file.mistakes.map(subjectId));
    this.isFileWhole = (file.entries.length > 0 || mode.prune) && file.mistakes.every(({ isInSecret }) => isInSecret);
    this.isPruning = mode.prune && this.isFileWhole;
    const foreignKeys = new Set(file.entries.filter((entry) => this.#claimsForeignKey(entry)).map(subjectId));
    for (const entry of file.entries) {
      if (!foreignKeys.has(subjectId(entry)) || entry.field === 'user') this.#addFromFile(entry);
    }
    for (const entry of file.entries) this.#addSurplus(entry);
    for (const [entry] of recordedEntries(record, mode)) this.#addLeftOver(entry);
    for (const item of [...this.#items.values()]) {
      if (item.kind !== 'user' || item.field !== EXISTS) continue;
      if (item.origin === 'file') this.#addDefaultPolicy(item);
      else this.#disableLeaver(item);
    }
  }

  /** Such a claim is refused, so the file must not change the key, or come to manage it. */
  #claimsForeignKey(entry: ConfigEntry): boolean {
    const owner = entry.kind === 'key' && entry.field === 'user' ? keyOwner(entry.name, this) : undefined;
    return owner !== undefined && owner !== entry.value && !this.wasApplied(entry);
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
      } else if (this.history(entry).files === undefined && !this.hasMistake(list)) {
        // Only pruning removes a rule that the file does not name.
        this.#add({ ...entry, origin: 'record', value: null });
      }
    }
  }

  #addLeftOver(entry: ConfigEntryName): void {
    if (!this.manages(entry) || this.otherFiles(entry).length > 0 || this.hasMistake(entry)) return;
    this.#add({ ...entry, origin: 'record', value: getField(entry).initial(entry, this.pool) });
  }

  /**
   * The pool gives the default policy to a new user without policies and groups. Pruning gives it to a user whose
   * lists have both left the file, as a new pool would, but not at a start.
   */
  #addDefaultPolicy(user: AgendaItem): void {
    if (this.hasMistake(user)) return;
    const entry = sibling(user, 'policy', DEFAULT_POLICY);
    const isNew = !isInPool(user, this.pool);
    const names = (list: string): boolean => this.get(sibling(user, list))?.origin === 'file';
    if (names('policies') || (this.mode.prune && names('groups'))) {
      if (isNew) this.#add({ ...entry, origin: 'list', value: false, line: user.line });
      return;
    }
    if (wantedItems(user, 'groups', this).length > 0) return;

    const recorded = this.record.entriesOfSubject(subjectId(user)).flatMap(([id]) => parseEntryId(id) ?? []);
    const hadAccess = recorded.some((each) => isUserAccess(each) && this.manages(each));
    this.#items.delete(entryId(entry));
    const isShared = isInPool(entry, this.pool) && this.otherFiles(entry).length > 0;
    if (isNew || isShared || (this.isPruning && !this.mode.atStart && hadAccess)) {
      this.#add({ ...entry, origin: 'file', value: true, line: user.line });
    }
  }

  /** A user who owns a bucket may have to stay, and must then lose its access all the same. */
  #disableLeaver(user: AgendaItem): void {
    const staysForGood =
      getField(user).keeps?.(user, this) || this.isSharedWithOtherFile(user, listUserKeys(user.name, this));
    if (staysForGood || !this.prunes(user) || listOwnedBuckets(user.name, this).length === 0) return;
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
    return this.history(entry).files?.includes(this.file.name) === true;
  }

  /** Returns the names of the other files that manage an entry. */
  otherFiles(entry: ConfigEntryName): string[] {
    return this.history(entry).files?.filter((name) => name !== this.file.name) ?? [];
  }

  /** Leaves out a file without a name, because that may be an earlier version of this one. */
  otherNamedFiles(entry: ConfigEntryName): string[] {
    return this.otherFiles(entry).filter((name) => name !== '');
  }

  /** A start prunes what its own file has had. */
  prunes(entry: ConfigEntryName): boolean {
    if (!this.isPruning || this.#awaitsSuccessor(entry)) return false;
    return !this.mode.atStart || this.history(entry).started !== undefined;
  }

  /** Returns true for a key whose user is to get a new key that cannot be created. */
  #awaitsSuccessor({ kind, name }: Subject): boolean {
    if (kind !== 'key') return false;
    const owner = keyOwner(name, this);
    return this.file.mistakes.some(
      (key) => !isInPool(sibling(key, EXISTS), this.pool) && this.get(sibling(key, 'user'))?.value === owner,
    );
  }

  wanted(entry: ConfigEntryName): unknown {
    const item = this.get(entry);
    return item?.origin === 'record' && !this.prunes(entry) ? undefined : item?.value;
  }

  wasApplied(entry: ConfigEntryName): boolean {
    return this.history(entry).applied !== undefined;
  }

  /** Returns true for a user or key that is disabled, although no file has asked for that. */
  isDisabledByHand(subject: Subject): boolean {
    const entry = sibling(subject, 'disabled');
    return this.pool.values.get(entry) === true && this.history(entry).applied !== recordedForm(entry, true);
  }

  hadValue(entry: ConfigEntryName, value: unknown): boolean {
    return this.history(entry).past?.includes(recordedForm(entry, value)) === true;
  }

  isSharedWithOtherFile(subject: Subject, keys: readonly string[]): boolean {
    const subjects = [subject, ...keys.map((name): Subject => ({ kind: 'key', name }))];
    const entries = subjects.flatMap((each) => this.record.entriesOfSubject(subjectId(each)));
    return entries.some(([, { files = [] }]) => files.some((name) => name !== this.file.name));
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
      const rank = item.field === EXISTS ? Number.MIN_SAFE_INTEGER : getField(item).rank?.(item, item.value, this);
      return { item, phase, subject, rank: rank ?? 0 };
    });
    placed.sort((a, b) => a.phase - b.phase || a.subject - b.subject || a.rank - b.rank);
    return placed.map(({ item }) => item);
  }
}
