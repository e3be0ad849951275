/**
 * Yields the keys of a bucket in order, from any starting point, at a cost that does not depend on the keys before it.
 * It takes no lock. A key that exists during the whole walk is always found.
 */
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_ROWS, KEY_BYTES_MAX } from '../../base/limits.js';
import { keyAfter, KeyReader } from '../../metadata/index/kv/keys.js';
import { decodeDirent, type DirentRow } from '../../metadata/index/schema/dirent-row.js';
import { type InodeRow, hasName } from '../../metadata/index/schema/inode-row.js';
import { direntKey, direntRange } from '../../metadata/index/schema/tables.js';
import { S_IFDIR, S_IFREG } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import {
  CONTINUED,
  ESCAPED_KEYS_DIRECTORY,
  ESCAPED_NAME_BYTES,
  escapedKeyPath,
  escapeKey,
  isReserved,
  isText,
  unescapeKey,
} from './keys.js';

/** The first scan of a directory is short, because a listing with a delimiter often needs only one entry. */
const SCAN_ROWS_MIN = 4;

export interface WalkedKey {
  readonly key: string;
  readonly row: InodeRow;
}

/** Yields the keys from `from` (inclusive) to `end` (exclusive). */
export type Keys = (from: string, end: string) => AsyncGenerator<WalkedKey, void, undefined>;

/** Decides which directories a walk enters, and which files it yields. */
interface Visibility {
  mayListDirectory(ino: Ino): Promise<boolean>;
  mayListFile(row: InodeRow): Promise<boolean>;
  mayListEscaped(key: string): Promise<boolean>;
}

interface Entry extends DirentRow {
  readonly name: string;
}

export class KeyWalker {
  #rowsSinceYield = 0;
  #yieldsAll = false;
  #visibility: Visibility | undefined;

  /**
   * @param isBucket false for another directory, in which no name is reserved
   * @param onUnreadable gets the error of an entry. If it returns, the walk goes on without that entry.
   */
  constructor(
    private readonly metadataStore: MetadataStore,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly bucket: Ino,
    private readonly isBucket = true,
    private readonly onUnreadable = (error: unknown): undefined => {
      throw error;
    },
  ) {}

  /** Leaves out what a requester may not see. */
  visibleTo(visibility: Visibility | undefined): this {
    this.#visibility = visibility;
    return this;
  }

  /** The keys that are paths. */
  readonly paths: Keys = (from, end) => this.#paths(this.bucket, '', from, end);

  /**
   * Works like `paths`, and also yields the entries that are no keys. Each directory on the way to `from` comes first.
   */
  readonly entries: Keys = (from, end) => {
    const walker = new KeyWalker(this.metadataStore, this.clock, this.bucket);
    walker.#yieldsAll = true;
    return walker.paths(from, end);
  };

  /** The keys below `.s3-keys`. */
  readonly escaped: Keys = (from, end) => this.#escapedTop(from, end);

  /** @param from the least key, without `base` */
  async *#paths(directory: Ino, base: string, from: string, end: string): AsyncGenerator<WalkedKey, void, undefined> {
    // A directory sorts as its name with a slash, so it waits here while names such as "a.txt" pass it. The last one is
    // the least.
    const waiting = await this.#directoriesBefore(directory, from);
    for await (const entries of this.#scan(directory, from)) {
      for (const entry of entries) {
        const { name, type } = entry;
        for (let next = waiting.at(-1); next !== undefined && `${next.name}/` < name; next = waiting.at(-1)) {
          waiting.pop();
          yield* this.#subdirectory(next, base, from, end);
        }
        if (base + name >= end) return yield* this.#rest(waiting, base, from, end);
        if (type === S_IFDIR) waiting.push(entry);
        if (this.#yieldsAll ? type === S_IFDIR : type !== S_IFREG || !this.#isListed(base, name)) continue;
        const row = await this.#file(directory, entry);
        if (row !== undefined) yield { key: base + name, row };
      }
    }
    yield* this.#rest(waiting, base, from, end);
  }

  async *#rest(waiting: Entry[], base: string, from: string, end: string): AsyncGenerator<WalkedKey, void, undefined> {
    for (const next of waiting.reverse()) yield* this.#subdirectory(next, base, from, end);
  }

  /** Returns the directories whose names are less than `from`, but whose keys may not be. */
  async #directoriesBefore(directory: Ino, from: string): Promise<Entry[]> {
    const found: Entry[] = [];
    for (let length = 1; length < from.length && from[length - 1] !== '/'; length++) {
      if ((from[length] ?? '') > '/') continue;
      const name = from.slice(0, length);
      try {
        const entry = await this.metadataStore.dirent(directory, name);
        if (entry?.type === S_IFDIR) found.push({ ...entry, name });
      } catch (error) {
        this.onUnreadable(error);
      }
    }
    return found;
  }

  async *#subdirectory(
    { name, ino }: Entry,
    base: string,
    from: string,
    end: string,
  ): AsyncGenerator<WalkedKey, void, undefined> {
    const step = `${name}/`;
    const key = base + step;
    const isWanted = this.#yieldsAll
      ? base + name !== ESCAPED_KEYS_DIRECTORY
      : this.#isListed(base, name) && key.length <= KEY_BYTES_MAX;
    if (key >= end || !isWanted) return;
    if (this.#visibility !== undefined && !(await this.#visibility.mayListDirectory(ino))) return;
    const rest = from.startsWith(step) ? from.slice(step.length) : '';
    let row: InodeRow | undefined;
    try {
      if (rest === '' || this.#yieldsAll) row = await this.metadataStore.inode(ino);
    } catch (error) {
      this.onUnreadable(error);
    }
    if (row !== undefined && (row.etag !== '' || this.#yieldsAll)) yield { key, row };
    yield* this.#paths(ino, key, rest, end);
  }

  #isListed(base: string, name: string): boolean {
    return (
      base.length + name.length <= KEY_BYTES_MAX &&
      isText(name) &&
      !(base === '' && this.isBucket && isReserved(this.bucket, name))
    );
  }

  async *#escapedTop(from: string, end: string): AsyncGenerator<WalkedKey, void, undefined> {
    const top = await this.metadataStore.dirent(this.bucket, ESCAPED_KEYS_DIRECTORY);
    if (top?.type === S_IFDIR) yield* this.#escaped(top.ino, [], escapeKey(from), escapeKey(end));
  }

  /** @param from the least escaped key, without the part that `above` stands for */
  async *#escaped(
    directory: Ino,
    above: readonly string[],
    from: string,
    end: string,
  ): AsyncGenerator<WalkedKey, void, undefined> {
    if (this.#visibility !== undefined && !(await this.#visibility.mayListDirectory(directory))) return;
    const base = above.map((name) => name.slice(0, -CONTINUED.length)).join('');
    for await (const entries of this.#scan(directory, from.slice(0, ESCAPED_NAME_BYTES))) {
      for (const entry of entries) {
        const { name, type } = entry;
        if (type === S_IFDIR) {
          const step = name.slice(0, -CONTINUED.length);
          if (step.length < ESCAPED_NAME_BYTES || base.length > 2 * KEY_BYTES_MAX) continue;
          if (from.startsWith(step)) yield* this.#escaped(entry.ino, [...above, name], from.slice(step.length), end);
          else if (step > from) yield* this.#escaped(entry.ino, [...above, name], '', end);
          continue;
        }
        if (base + name >= end) return;
        const key = unescapeKey(base + name);
        if (type !== S_IFREG || name < from || key.length > KEY_BYTES_MAX || !isText(key)) continue;
        // The mount can make names here that no key maps to.
        if (escapedKeyPath(key).slice(1).join('/') !== [...above, name].join('/')) continue;
        if (this.#visibility !== undefined && !(await this.#visibility.mayListEscaped(key))) continue;
        const row = await this.#file(directory, entry);
        if (row !== undefined) yield { key, row };
      }
    }
  }

  /** Returns the file that has this name now, if it is visible. It may have been replaced since the scan. */
  async #file(directory: Ino, { name, ino }: Entry): Promise<InodeRow | undefined> {
    const { metadataStore } = this;
    for (let at = ino; ;) {
      try {
        const row = await metadataStore.inode(at);
        if (row !== undefined && hasName(row)) {
          return this.#visibility === undefined || (await this.#visibility.mayListFile(row)) ? row : undefined;
        }
        const entry = await metadataStore.dirent(directory, name);
        if (entry?.type !== S_IFREG || entry.ino === at) return undefined;
        at = entry.ino;
      } catch (error) {
        return this.onUnreadable(error);
      }
    }
  }

  /** Yields a directory's entries from the name `from` on, in growing batches. */
  async *#scan(directory: Ino, from: string): AsyncGenerator<Entry[], void, undefined> {
    let start = direntKey(directory, from);
    for (let limit = SCAN_ROWS_MIN; ; limit = Math.min(4 * limit, CHANGE_STEP_ROWS)) {
      if (this.#rowsSinceYield >= CHANGE_STEP_ROWS) {
        this.#rowsSinceYield = 0;
        await this.clock.yield();
      }
      const rows = await this.metadataStore.index.scan({ ...direntRange(directory, limit), start });
      this.#rowsSinceYield += Math.max(rows.length, SCAN_ROWS_MIN);
      const entries: Entry[] = [];
      for (const { key, value } of rows) {
        try {
          const reader = new KeyReader(key);
          reader.number();
          const { ino, type, cookie } = decodeDirent(value);
          entries.push({ ino, type, cookie, name: reader.restText() });
        } catch (error) {
          this.onUnreadable(error);
        }
      }
      yield entries;
      const last = rows.at(-1);
      if (last === undefined || rows.length < limit) return;
      start = keyAfter(last.key);
    }
  }
}
