/**
 * Reads the rows and contents of the tree as they were at a snapshot, by merging what was saved since then over the
 * live rows.
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_BYTES, NAME_BYTES_MAX } from '../../../base/limits.js';
import type { IndexStore, IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { compareKeys, keyAfter, startKey, KeyReader, prefixEnd } from '../../../metadata/index/kv/keys.js';
import { decodeDirent, type DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { decodeExtent, type Extent } from '../../../metadata/index/schema/extent-row.js';
import { decodeInode, type InodeRow, hasName } from '../../../metadata/index/schema/inode-row.js';
import {
  decodeSavedRange,
  decodeSavedRow,
  savedRangeKey,
  savedRangesPrefix,
  savedRowKey,
  savedRowRange,
  type SavedRange,
  type SnapshotRow,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { direntKey, extentKey, extentRange, inodeKey } from '../../../metadata/index/schema/tables.js';
import { holdsRow, findTableTraits } from '../../../metadata/index/schema/traits.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { extentOfRow, type ContentId } from '../../namespace/content/content.js';
import {
  clipped,
  savedContent,
  findSavedSpans,
  slices,
  subtractSpans,
  type OffsetSpan,
} from '../../namespace/content/saved-ranges.js';
import { ExcludedEntries } from './excluded-entries.js';

/** The part of the index's interface that reads rows. */
export type RowSource = Pick<IndexStore, 'get' | 'scan'>;

/** The least number of saved rows that a scan reads at a time. */
const SAVED_ROWS_MIN = 32;
/** The extents that are read at a time. Inline ones have up to 128 KiB each. */
const EXTENT_ROWS = 32;
/** The ranges of a content that one call pieces together. */
const PIECES_MAX = 256;
/** The snapshots whose saved ranges are examined between two yields. */
const YIELD_SNAPSHOTS = 64;

/**
 * Extents in order, cut to the range that was asked for. The list is complete up to `end`, which is past the start of
 * that range.
 */
export interface Extents {
  readonly extents: readonly Extent[];
  readonly end: number;
}

/** Returns the first extents in a range of a content. */
async function extentsIn(
  from: RowSource,
  { ino, generation }: ContentId,
  { start, end }: OffsetSpan,
): Promise<Extents> {
  const before = start === 0 ? [] : await from.scan(extentRange(ino, generation, 0, start, 1, true));
  const rows = await from.scan(extentRange(ino, generation, start, end, EXTENT_ROWS));
  return limited(
    slices([...before, ...rows].map(extentOfRow), [{ start, end }]),
    rows.length < EXTENT_ROWS ? end : undefined,
  );
}

/** Shortens a list to what one transaction can write. Without `end`, the list is complete up to its last extent. */
function limited(all: readonly Extent[], end: number | undefined): Extents {
  let inlineBytes = 0;
  const count = all.findIndex(({ kind, bytes }, at) => {
    if (kind === 'inline') inlineBytes += bytes;
    return at >= PIECES_MAX || (at > 0 && inlineBytes > CHANGE_STEP_BYTES);
  });
  const extents = count < 0 ? all : all.slice(0, count);
  const last = extents.at(-1);
  return { extents, end: (count < 0 ? end : undefined) ?? (last?.offset ?? 0) + (last?.bytes ?? 0) };
}

/** Returns the key that follows all entries of the directory to which an entry belongs. */
function keyAfterDirectory(key: Buffer): Buffer {
  const directory = new KeyReader(key).number();
  return startKey(key.readUInt8(0))
    .number(directory + 1)
    .end();
}

/** What a reader must know of a snapshot. Without `excluded`, it also sees the rows whose contents are not saved. */
export type StateChoice = Pick<SnapshotRow, 'id' | 'excluded'>;

/** Chooses the live rows. */
export const PRESENT: StateChoice = { id: Infinity };

export class SavedState {
  /** The id of the snapshot, or Infinity for the live rows. */
  readonly id: number;
  readonly #excluded: ExcludedEntries | undefined;

  /**
   * @param clock is used to yield during a long scan
   * @param full see `SnapshotRow`; a table that the snapshot does not hold appears empty
   */
  constructor(
    private readonly source: RowSource,
    { id, excluded }: StateChoice,
    private readonly clock: Pick<Clock, 'yield'>,
    readonly full = false,
  ) {
    this.id = id;
    this.#excluded = excluded && new ExcludedEntries({ get: (key) => this.#stored(key) }, excluded);
  }

  /** True if the state leaves out the contents of some directories. */
  get hasExclusions(): boolean {
    return this.#excluded !== undefined;
  }

  get(key: Uint8Array): Awaitable<Buffer | undefined> {
    if (this.#excluded === undefined) return this.#stored(key);
    return when(this.#excluded.hides(key), (isHidden) => (isHidden ? undefined : this.#stored(key)));
  }

  /**
   * The live row is read first. If a commit replaces it between the two reads, it saves the row, so no lock is needed.
   */
  #stored(key: Uint8Array): Awaitable<Buffer | undefined> {
    const { source, id } = this;
    if (id === Infinity) return source.get(key);
    if (!holdsRow(this, key)) return undefined;
    return when(source.get(key), (live) =>
      when(source.scan(savedRowRange(key, id, 1)), ([saved]) =>
        saved === undefined ? live : decodeSavedRow(saved).value,
      ),
    );
  }

  /** Scans forward, in a range of one of the saved tables. */
  scan(range: IndexRange): Promise<Row[]> {
    return this.#excluded === undefined ? this.#scanStored(range) : this.#scanShown(range, this.#excluded);
  }

  async #scanShown({ start, end, limit }: IndexRange, excluded: ExcludedEntries): Promise<Row[]> {
    const found: Row[] = [];
    let from = start;
    for (;;) {
      const rows = await this.#scanStored({ start: from, end, limit });
      for (const row of rows) {
        if (!(await excluded.hides(row.key))) found.push(row);
      }
      const last = rows.at(-1);
      if (last === undefined || rows.length < limit || found.length >= limit) return found.slice(0, limit);
      from = last === found.at(-1) ? keyAfter(last.key) : keyAfterDirectory(last.key);
      if (compareKeys(from, end) >= 0) return found;
      await this.clock.yield();
    }
  }

  async #scanStored({ start, end, limit }: IndexRange): Promise<Row[]> {
    if (this.id === Infinity) return this.source.scan({ start, end, limit });
    if (!this.full && findTableTraits(start)?.saved !== 'always') return [];
    const found: Row[] = [];
    let from = start;
    for (;;) {
      const { rows, next } = await this.#page({ start: from, end, limit });
      // The rows of younger inodes were never saved, and follow all others.
      const held = rows.filter(({ key }) => holdsRow(this, key));
      found.push(...held);
      if (next === undefined || held.length < rows.length || found.length >= limit) return found.slice(0, limit);
      from = next;
      await this.clock.yield();
    }
  }

  /** Returns the rows up to `next`, or to the end of the range. */
  async #page(range: IndexRange): Promise<{ rows: Row[]; next: Buffer | undefined }> {
    const live = await this.source.scan(range);
    const lastLive = live.length < range.limit ? undefined : live.at(-1);
    const liveEnd = lastLive && keyAfter(lastLive.key);
    const limit = Math.max(SAVED_ROWS_MIN, 2 * range.limit);
    const savedRange = { start: savedRowKey(range.start, 0), end: savedRowKey(liveEnd ?? range.end, 0), limit };
    const saved = (await this.source.scan(savedRange)).map(decodeSavedRow);
    if (saved.length === 0) return { rows: live, next: liveEnd };
    const merged = new Map<string, { key: Buffer; value: Buffer | undefined }>(
      live.map((row) => [row.key.toString('latin1'), row]),
    );
    for (const row of saved.toReversed()) {
      if (row.id >= this.id) merged.set(row.key.toString('latin1'), row);
    }
    // The page may end among the saved rows of one key.
    const cut = saved.length < limit ? undefined : saved.at(-1)?.key;
    if (cut !== undefined) merged.set(cut.toString('latin1'), { key: cut, value: await this.#stored(cut) });
    const rows = [...merged.values()].flatMap(({ key, value }) =>
      value === undefined || (cut !== undefined && compareKeys(key, cut) > 0) ? [] : { key, value },
    );
    return { rows: rows.sort((a, b) => compareKeys(a.key, b.key)), next: cut === undefined ? liveEnd : keyAfter(cut) };
  }

  /** Returns the row of an inode that has a name. */
  inode(ino: number): Awaitable<InodeRow | undefined> {
    return when(this.#anyInode(ino), (row) => (row !== undefined && hasName(row) ? row : undefined));
  }

  /** Returns the row of an inode that has a name or is an older version. */
  async linkedInode(ino: number): Promise<InodeRow | undefined> {
    const row = await this.#anyInode(ino);
    return row !== undefined && (hasName(row) || (await this.get(versionLinkKey(ino))) !== undefined) ? row : undefined;
  }

  #anyInode(ino: number): Awaitable<InodeRow | undefined> {
    return when(this.#stored(inodeKey(ino)), (value) => {
      const row = value && decodeInode(ino, value);
      return row === undefined || this.#excluded === undefined ? row : this.#excluded.shown(row);
    });
  }

  dirent(parent: number, name: string): Awaitable<DirentRow | undefined> {
    if (name.length > NAME_BYTES_MAX) return undefined;
    return when(this.get(direntKey(parent, name)), (value) => value && decodeDirent(value));
  }

  /** Returns the first snapshot from `id` on for which ranges of a content are saved, or Infinity. */
  async firstSaving(content: ContentId, id = this.id): Promise<number> {
    return (await this.#firstRange(content, id))?.id ?? Infinity;
  }

  #firstRange({ ino, generation }: ContentId, id: number): Awaitable<SavedRange | undefined> {
    if (id === Infinity) return undefined;
    const range = {
      start: savedRangeKey({ ino, generation, id, start: 0 }),
      end: prefixEnd(savedRangesPrefix(ino, generation)),
      limit: 1,
    };
    return when(this.source.scan(range), ([row]) => row && decodeSavedRange(row));
  }

  /**
   * Returns an extent that begins with all bytes of a file, or undefined if `extents` must be asked. It needs no lock:
   * the live extent is read first, as in `get`, and a saved one that moves to an older snapshot meanwhile is merely not
   * found.
   */
  wholeExtent(row: InodeRow): Awaitable<Extent | undefined> {
    const covering = ({ ino, generation }: ContentId): Awaitable<Extent | undefined> =>
      when(this.source.get(extentKey(ino, generation, 0)), (value) => {
        const extent = value && decodeExtent(0, value);
        return extent !== undefined && extent.bytes >= row.size ? extent : undefined;
      });
    return when(covering(row), (live) =>
      when(this.#firstRange(row, this.id), (saved) => {
        if (saved === undefined) return live;
        return saved.start === 0 && saved.end >= row.size ? covering(savedContent(row.ino, saved.id)) : undefined;
      }),
    );
  }

  /**
   * Returns the first extents in a range of a file. Each byte comes from the first snapshot that has saved it, or else
   * from the live content. The source must not change meanwhile: it is a view, or the caller holds the lock of the
   * `MetadataStore`.
   */
  async extents(content: ContentId, range: OffsetSpan): Promise<Extents> {
    const { source } = this;
    let { end } = range;
    let left: OffsetSpan[] = [range];
    const found: Extent[] = [];
    for (let id = this.id, examined = 1; ; id++, examined++) {
      const first = left[0];
      const last = left.at(-1);
      if (first === undefined || last === undefined) break;
      if (examined % YIELD_SNAPSHOTS === 0) await this.clock.yield();
      const wanted = { start: first.start, end: last.end };
      if (id < Infinity) id = await this.firstSaving(content, id);
      const saved =
        id === Infinity ? { spans: [wanted], reached: wanted.end } : await findSavedSpans(source, content, id, wanted);
      if (saved.reached < wanted.end) end = saved.reached;
      const rest = subtractSpans(left, saved.spans);
      const taken = clipped(subtractSpans(left, rest), range.start, end);
      const span = { start: taken[0]?.start ?? 0, end: taken.at(-1)?.end ?? 0 };
      if (taken.length > 0) {
        const run = await extentsIn(source, id === Infinity ? content : savedContent(content.ino, id), span);
        if (run.end < span.end) end = run.end;
        found.push(...slices(run.extents, taken));
      }
      end = Math.min(end, rest[PIECES_MAX]?.start ?? end);
      left = clipped(rest, range.start, end);
    }
    found.sort((a, b) => a.offset - b.offset);
    return limited(slices(found, [{ start: range.start, end }]), end);
  }
}
