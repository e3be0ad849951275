/**
 * Stores which entries of the pool a file of `ostraka apply` manages, and the value that the file gave each last.
 * admin/apply/README.md defines the entries, and the rules that use this record.
 *
 * The record is divided among a fixed number of setting rows, so a release that does not know it ignores it. All
 * entries of one subject lie in one row. The rows are sealed, because they hold digests of secrets.
 */
import * as v from 'valibot';
import { Mutex } from '../base/async/mutex.js';
import { sha256Of } from '../base/crypto/sha256.js';
import type { StoredSecrets } from '../base/crypto/stored-secrets.js';
import { flag, text, texts, type Infer } from '../base/data/schemas.js';
import { crashOnBug } from '../base/errors.js';
import { readOnlyError, type IndexStore } from '../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, managedEntriesKey } from '../metadata/index/schema/pool-rows.js';

/** The rows that hold the record of `ostraka apply`. The number places the entries, so it must not change. */
export const MANAGED_ROWS = 32;
/** The tombstones in each of those rows, which makes about 10,000. Beyond that, the pool forgets the oldest. */
const MANAGED_TOMBSTONES_MAX = 320;

const entryFields = {
  /** The first is the name of the entry's file. An entry without any is a tombstone, or belongs to another pool. */
  files: v.optional(texts),
  /** The file no longer has the entry, so another may take it. */
  hasLeft: v.optional(flag),
  /** The value that a file has applied last. */
  applied: v.optional(text),
  /** The value in the server's file at its last start. */
  started: v.nullish(text),
  /** The secrets of a key that a command has revoked. */
  past: v.optional(texts),
  /** The id of the pool from which the entry was imported. */
  source: v.optional(text),
};
const settledSchema = v.object(entryFields);
const entrySchema = v.object({
  ...entryFields,
  /** A change that has begun: the value that it gives the pool, and what then replaces this entry. */
  pending: v.optional(v.object({ value: text, entry: v.optional(settledSchema) })),
});
const rowSchema = v.pipe(text, v.parseJson(), v.array(v.tuple([text, entrySchema])));

/** The form in which the record travels with the accounts. */
export const exportedEntriesSchema = v.array(v.tuple([text, settledSchema]));
export type ExportedEntries = Infer<typeof exportedEntriesSchema>;
export type ManagedEntry = Infer<typeof entrySchema>;

/** An id begins with the kind and the name of its subject. */
function rowNumber(id: string): number {
  const subject = id.split('/', 2).join('/');
  return sha256Of(subject).readUInt8(0) % MANAGED_ROWS;
}

const isTombstone = ({ files, source, pending }: ManagedEntry): boolean => (files ?? source ?? pending) === undefined;
const isPoolWide = (id: string): boolean => /^(setting|snapshots)\//.test(id);

/** A copy of the record in memory. Its changes reach the pool only through `save`. */
export class ManagedRecord {
  readonly #rows = Array.from({ length: MANAGED_ROWS }, () => new Map<string, ManagedEntry>());
  readonly #changedRows = new Set<number>();
  readonly #lostRows = new Set<number>();

  constructor(
    private readonly index: IndexStore,
    private readonly secrets: StoredSecrets,
  ) {}

  async load(): Promise<void> {
    for (const [number, entries] of this.#rows.entries()) {
      const value = await this.index.get(managedEntriesKey(number));
      const stored = value === undefined ? [] : this.#decode(value);
      if (stored === undefined) this.#lostRows.add(number);
      for (const [id, entry] of stored ?? []) entries.set(id, entry);
    }
  }

  /** Returns undefined if the row is damaged, or if the pool has lost the key of its secrets. */
  #decode(value: Buffer): [string, ManagedEntry][] | undefined {
    try {
      const parsed = v.safeParse(rowSchema, this.secrets.open(decodeSetting(value)));
      return parsed.success ? parsed.output : undefined;
    } catch (error) {
      crashOnBug(error);
      return undefined;
    }
  }

  get hasLosses(): boolean {
    return this.#lostRows.size > 0;
  }

  /** Returns true if the row that would hold this entry could not be read. */
  isLost(id: string): boolean {
    return this.#lostRows.has(rowNumber(id));
  }

  get(id: string): ManagedEntry | undefined {
    return this.#rows[rowNumber(id)]?.get(id);
  }

  entries(): [string, ManagedEntry][] {
    return this.#rows.flatMap((entries) => [...entries]);
  }

  /** Returns the entries whose ids begin with a subject's kind and name. */
  entriesOfSubject(subject: string): [string, ManagedEntry][] {
    const row = this.#rows[rowNumber(subject)] ?? [];
    return [...row].filter(([id]) => id.startsWith(`${subject}/`));
  }

  /** Replaces an entry. An entry without any field is deleted. */
  set(id: string, entry: ManagedEntry = {}): void {
    const number = rowNumber(id);
    const entries = this.#rows[number];
    const before = JSON.stringify(v.parse(entrySchema, entries?.get(id) ?? {}));
    const after = JSON.stringify(v.parse(entrySchema, entry));
    if (before === after) return;

    // The entry moves to the end, so that the oldest tombstones come first.
    entries?.delete(id);
    if (after !== '{}') entries?.set(id, entry);
    this.#changedRows.add(number);
  }

  /** Writes nothing if no entry has changed, so that a read-only pool can start. @throws OperatingError */
  async save(): Promise<void> {
    for (const number of this.#changedRows) {
      if (!this.index.writable) throw readOnlyError('EROFS');
      const entries = [...(this.#rows[number] ?? [])];
      const tombstones = entries.filter(([, entry]) => isTombstone(entry));
      const dropped = new Set(tombstones.slice(0, -MANAGED_TOMBSTONES_MAX));
      const kept = entries.filter((each) => !dropped.has(each));
      const key = managedEntriesKey(number);
      const value = kept.length === 0 ? undefined : encodeSetting(await this.secrets.seal(JSON.stringify(kept)));
      await this.index.transact((tx) => (value === undefined ? tx.delete(key) : tx.put(key, value)));
      this.#changedRows.delete(number);
    }
  }
}

export class ManagedEntries {
  /** What the server could not apply, as a sentence for the pool's health. A file that cannot be read has no name. */
  problem: { readonly file?: string; readonly message: string } | undefined;
  readonly #editing = new Mutex();

  constructor(
    private readonly index: IndexStore,
    private readonly secrets: StoredSecrets,
  ) {}

  async read(): Promise<ManagedRecord> {
    const record = new ManagedRecord(this.index, this.secrets);
    await record.load();
    return record;
  }

  /** Runs `work` while no other caller can change the record. */
  edit<T>(work: (record: ManagedRecord) => Promise<T>): Promise<T> {
    return this.#editing.enqueue(async () => work(await this.read()));
  }

  /** Equal records give equal results. */
  async export(): Promise<ExportedEntries> {
    const record = await this.read();
    const ofSubjects = record.entries().filter(([id]) => !id.startsWith('released/'));
    const entries = ofSubjects.map(([id, entry]) => [id, v.parse(settledSchema, entry)] as const);
    return entries.sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /**
   * Adds the entries of another pool, so that this one knows what was revoked there. The pool's own entries stay.
   *
   * A pool that is restored also takes over what each file managed, unless it has a file of that name which has
   * nothing in common with it. That file would then prune another pool's accounts (I17).
   * @param source the id of the sending pool
   * @returns the names of the files that a restore has not taken over
   */
  import(sent: ExportedEntries, source: string, isRestore: boolean): Promise<string[]> {
    return this.edit(async (record) => {
      const sentIds = new Set(sent.map(([id]) => id));
      const absent = record.entries().filter(([id]) => !sentIds.has(id));
      const isUnrelated = (name: string): boolean => {
        const own = record.entries().filter(([id, { files }]) => files?.includes(name) === true && !isPoolWide(id));
        return own.length > 0 && !own.some(([id]) => sentIds.has(id));
      };
      const names = new Set(sent.flatMap(([, { files = [] }]) => files));
      const unrelated = [...names].filter(isUnrelated);
      for (const [id, entry] of absent) {
        if (entry.source === source) record.set(id);
      }
      for (const [id, entry] of sent) {
        const present = record.get(id);
        if (present !== undefined && present.source !== source) continue;
        const takesOver = isRestore && !unrelated.some((name) => entry.files?.includes(name));
        if (takesOver) record.set(id, entry);
        else if (!isPoolWide(id)) record.set(id, { ...entry, files: undefined, source });
      }
      await record.save();
      return isRestore ? unrelated : [];
    });
  }
}
