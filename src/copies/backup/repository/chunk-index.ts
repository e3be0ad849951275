/**
 * Finds chunks by their ids, in a log-structured merge tree of tables. The bytes at an extent never change, so an entry
 * is never wrong, but its extents may have been freed or damaged since. No restore needs the index.
 */
import { rank } from '../../../base/data/sorted.js';
import * as limits from '../limits.js';
import type { RepositoryDependencies } from './dependencies.js';
import type { SavedIndex } from './log.js';
import { Marks } from './marks.js';
import { coversPackRange, type PackExtent } from './packs/pack-format.js';
import { ignoreDamage } from './packs/pack-reader.js';
import type { PackWriter } from './packs/pack-writer.js';
import type { NodeRef } from './tree.js';
import type { BackupChunk, ChunkId } from './chunks/cutter.js';
import {
  type ChunkTableEntry,
  encodeChunkEntry,
  decodeChunkExtents,
  chunkEntryId,
  type ChunkTableReference,
  TableReader,
  writeTable,
} from './chunks/table.js';

type Pages = AsyncGenerator<ChunkTableEntry[], void, undefined>;

const countOf = (tables: readonly ChunkTableReference[]): number => tables.reduce((sum, { count }) => sum + count, 0);

/** Merges sorted sources. Of several entries for an id, that of the last source stays. */
async function* merged(sources: readonly (Pages | Iterator<ChunkTableEntry[], undefined>)[]): Pages {
  let cursors = sources.map((source) => ({ source, page: [] as ChunkTableEntry[] }));
  for (;;) {
    for (const cursor of cursors) {
      if (cursor.page.length === 0) cursor.page = (await cursor.source.next()).value ?? [];
    }
    cursors = cursors.filter(({ page }) => page.length > 0);
    const [lastId] = cursors.map(({ page }) => chunkEntryId(page.at(-1) ?? '')).sort();
    if (lastId === undefined) return;

    const byId = new Map<ChunkId, ChunkTableEntry>();
    for (const { page } of cursors) {
      for (const entry of page.splice(0, rank(page, `${lastId}\u0100`))) byId.set(chunkEntryId(entry), entry);
    }
    yield [...byId.values()].sort();
  }
}

export class ChunkIndex {
  /** Pieces of this epoch have all their chunks in the index. The loss of a table begins a new one. */
  epoch: number;
  lacksOldFiles: boolean;
  /** The number of entries in the tables that have become garbage. */
  replaced = 0;
  readonly #reader: TableReader;
  /** The oldest comes first. */
  #tables: ChunkTableReference[];
  #prunedCount: number | undefined;
  /** The entries that no table has, and those of the table that was written last. */
  #recent = new Map<ChunkId, ChunkTableEntry>();
  #previous = new Map<ChunkId, ChunkTableEntry>();
  #recentBytes = 0;

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly run: number,
    saved: SavedIndex | undefined,
  ) {
    this.#reader = new TableReader(store.packs);
    this.epoch = saved?.epoch ?? run;
    this.lacksOldFiles = saved?.lacksOldFiles ?? true;
    this.#tables = saved?.tables ?? [];
    this.#prunedCount = saved?.prunedCount;
  }

  get saved(): SavedIndex {
    return {
      epoch: this.epoch,
      lacksOldFiles: this.lacksOldFiles,
      tables: this.#tables,
      prunedCount: this.#prunedCount ?? countOf(this.#tables),
    };
  }

  /** `write` is due. */
  get isFull(): boolean {
    return this.#recentBytes >= limits.RECENT_ENTRY_BYTES;
  }

  add({ id, extents }: BackupChunk): void {
    if (id === undefined || extents.length > limits.CHUNK_EXTENTS_MAX) return;
    const entry = encodeChunkEntry(id, extents);
    this.#recent.set(id, entry);
    this.#recentBytes += entry.length;
  }

  /** Returns a chunk that this transfer has just written or read. */
  recent(id: ChunkId): PackExtent[] | undefined {
    const entry = this.#recent.get(id) ?? this.#previous.get(id);
    return entry === undefined ? undefined : decodeChunkExtents(entry);
  }

  /** Returns the newest extents of each chunk that the index has. */
  async find(ids: readonly ChunkId[]): Promise<Map<ChunkId, PackExtent[]>> {
    const found = new Map<ChunkId, PackExtent[]>();
    for (const id of ids) {
      const extents = this.recent(id);
      if (extents !== undefined) found.set(id, extents);
    }
    for (const table of this.#tables.toReversed()) {
      const wanted = ids.filter((id) => !found.has(id));
      if (wanted.length === 0) break;
      const entries = await this.#reader.find(table, wanted).catch((thrown: unknown) => this.#lose(table, thrown));
      for (const entry of entries ?? []) found.set(chunkEntryId(entry), decodeChunkExtents(entry));
    }
    return found;
  }

  #lose(table: ChunkTableReference, thrown: unknown): undefined {
    ignoreDamage(this.store.failureOf(thrown));
    this.#tables = this.#tables.filter((each) => each !== table);
    this.replaced += table.count;
    this.epoch = this.run;
    this.lacksOldFiles = true;
  }

  async *#pagesOf(table: ChunkTableReference): Pages {
    try {
      for await (const page of this.#reader.pages(table)) {
        await this.store.pause();
        yield page;
      }
    } catch (thrown) {
      this.#lose(table, thrown);
    }
  }

  /**
   * Writes the entries that were added before the call, together with the tables that they have outgrown.
   * @param flush flushes the writer, and may append more to it first
   */
  async write(writer: PackWriter, flush: () => Promise<void>): Promise<void> {
    if (this.#recent.size === 0) return flush();
    const entries = [...this.#recent.values()].sort();
    this.#previous = this.#recent;
    this.#recent = new Map();
    this.#recentBytes = 0;

    const isOutgrown = ({ count }: ChunkTableReference, at: number): boolean => {
      const newer = countOf(this.#tables.slice(at + 1)) + entries.length;
      return count < limits.TABLE_CHUNKS_MIN || newer >= limits.TABLE_GROWTH * count;
    };
    const first = this.#tables.findIndex(isOutgrown);
    const old = first < 0 ? [] : this.#tables.slice(first);
    const sources = [...old.map((table) => this.#pagesOf(table)), [entries].values()];
    const table = await writeTable(writer, merged(sources));
    await flush();
    this.#replace(old, table);
  }

  #replace(old: readonly ChunkTableReference[], table: ChunkTableReference | undefined): void {
    this.replaced += countOf(old);
    this.#tables = this.#tables.filter((each) => !old.includes(each));
    if (table !== undefined) this.#tables.push(table);
  }

  /** Drops the chunks that none of the trees needs, if the index has doubled since it last did. */
  async prune(writer: PackWriter, roots: readonly NodeRef[]): Promise<void> {
    const { tables, prunedCount } = this.saved;
    const count = countOf(tables);
    if (count < 2 * prunedCount + limits.GARBAGE_CHUNKS_MIN) return;

    // A bit for each entry gathers the results of all passes.
    const dead = new Uint8Array(Math.ceil(count / 8));
    const all = (): Pages => merged(tables.map((table) => this.#pagesOf(table)));
    const onFailure = (thrown: unknown): undefined => ignoreDamage(this.store.failureOf(thrown));
    for await (const marks of Marks.passes(this.store, roots, { onFailure })) {
      const isDead = ({ pack, offset, bytes }: PackExtent): boolean =>
        marks.isInPass(pack) && !coversPackRange(marks.packs.get(pack) ?? [], offset, offset + bytes);
      let at = 0;
      for await (const page of all()) {
        for (const entry of page) {
          if (decodeChunkExtents(entry).some(isDead)) dead[at >>> 3] = (dead[at >>> 3] ?? 0) | (1 << (at & 7));
          at++;
        }
      }
    }

    if (dead.some((bits) => bits !== 0)) {
      const table = await writeTable(writer, without(all(), dead));
      await writer.flush();
      this.#replace(tables, table);
    }
    this.#prunedCount = countOf(this.#tables);
  }
}

async function* without(pages: Pages, dead: Uint8Array): Pages {
  const isAlive = (at: number): boolean => ((dead[at >>> 3] ?? 0) & (1 << (at & 7))) === 0;
  let first = 0;
  for await (const page of pages) {
    yield page.filter((_, at) => isAlive(first + at));
    first += page.length;
  }
}
