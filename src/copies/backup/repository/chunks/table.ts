/**
 * An immutable table from the ids of chunks to their extents, sorted by id. Its directory leads to sections. Each
 * section has a Bloom filter, which answers most searches for an absent id, and a list of its pages.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { inParallel } from '../../../../base/async/in-parallel.js';
import { ByteReader, ByteWriter } from '../../../../base/data/bytes.js';
import { rank } from '../../../../base/data/sorted.js';
import { KiB, MiB } from '../../../../base/limits.js';
import { REQUESTS_MAX } from '../../limits.js';
import { addExtent, type PackExtent, getExtent, putPackExtent } from '../packs/pack-format.js';
import type { PackReader } from '../packs/pack-reader.js';
import type { PackWriter } from '../packs/pack-writer.js';
import { type ChunkId, ID_BYTES } from './cutter.js';

/**
 * The sizes of a table's pages and sections. With them, a page and the filter of a section are each smaller than a
 * frame.
 */
const TABLE_PAGE_BYTES = 4 * KiB;
const SECTION_CHUNKS = 8192;
/**
 * The size of the cache for the tables of chunks. It holds all of an index with 1.5 million chunks, or the filters of
 * 50 million.
 */
const TABLE_CACHE_BYTES = 64 * MiB;

/** An id, the size of the rest (u16), and extents. It has one character for each byte, and sorts by its id. */
export type ChunkTableEntry = string;

/** Where a table is stored in the packs, and its number of entries. */
export interface ChunkTableReference {
  readonly count: number;
  readonly directory: PackExtent;
  /** All that the table occupies. */
  readonly extents: PackExtent[];
}

const HEAD_BYTES = ID_BYTES + 2;
/** The bits for each id and the probes of a Bloom filter. They let about one absent id in a hundred pass a filter. */
const FILTER_BITS = 10;
const FILTER_PROBES = 7;
/** What the cache takes for each item, apart from its text. */
const CACHED_ITEM_BYTES = 128;

const scratch = new ByteWriter();

export function encodeChunkEntry(id: ChunkId, extents: readonly PackExtent[]): ChunkTableEntry {
  scratch.reset();
  for (const extent of extents) putPackExtent(scratch, extent);
  const rest = scratch.view().toString('latin1');
  return id + String.fromCharCode(rest.length & 0xff, rest.length >> 8) + rest;
}

export const chunkEntryId = (entry: ChunkTableEntry): ChunkId => entry.slice(0, ID_BYTES);

export function decodeChunkExtents(entry: ChunkTableEntry): PackExtent[] {
  const reader = new ByteReader(Buffer.from(entry.slice(HEAD_BYTES), 'latin1'));
  const extents: PackExtent[] = [];
  while (reader.remaining > 0) extents.push(getExtent(reader));
  return extents;
}

const u16At = (text: string, at: number): number => text.charCodeAt(at) | (text.charCodeAt(at + 1) << 8);
const u24At = (text: string, at: number): number => u16At(text, at) | (text.charCodeAt(at + 2) << 16);
const endOfEntry = (page: string, at: number): number => at + HEAD_BYTES + u16At(page, at + ID_BYTES);

function entriesIn(page: string): ChunkTableEntry[] {
  const entries: ChunkTableEntry[] = [];
  for (let at = 0; at < page.length; at = endOfEntry(page, at)) entries.push(page.slice(at, endOfEntry(page, at)));
  return entries;
}

/** The ids of a section begin alike, so the bits come from their ends. */
const bitOf = (id: ChunkId, probe: number, filterBytes: number): number =>
  (u24At(id, ID_BYTES - 6) + probe * u24At(id, ID_BYTES - 3)) % (8 * filterBytes);

function filterOf(entries: readonly ChunkTableEntry[]): Buffer {
  const filter = Buffer.alloc(Math.ceil((entries.length * FILTER_BITS) / 8));
  for (const entry of entries) {
    for (let probe = 0; probe < FILTER_PROBES; probe++) {
      const bit = bitOf(entry, probe, filter.length);
      filter[bit >> 3] = (filter[bit >> 3] ?? 0) | (1 << (bit & 7));
    }
  }
  return filter;
}

function passes(filter: string, id: ChunkId): boolean {
  for (let probe = 0; probe < FILTER_PROBES; probe++) {
    const bit = bitOf(id, probe, filter.length);
    if ((filter.charCodeAt(bit >> 3) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
}

/**
 * Writes sorted entries into packs as a table. Returns undefined if there are no entries. The table can be read once
 * the writer has been flushed.
 */
export async function writeTable(
  writer: PackWriter,
  sorted: AsyncIterable<readonly ChunkTableEntry[]>,
): Promise<ChunkTableReference | undefined> {
  const extents: PackExtent[] = [];
  const append = (content: Buffer): PackExtent => {
    const extent = writer.append(content);
    addExtent(extents, extent);
    return extent;
  };
  const sections: ChunkTableEntry[] = [];
  const writeSection = async (entries: readonly ChunkTableEntry[]): Promise<void> => {
    const pages: ChunkTableEntry[] = [];
    let page = '';
    for (const [at, entry] of entries.entries()) {
      page += entry;
      if (page.length < TABLE_PAGE_BYTES && at + 1 < entries.length) continue;
      pages.push(encodeChunkEntry(chunkEntryId(page), [append(Buffer.from(page, 'latin1'))]));
      page = '';
      await writer.room();
    }
    const list = pages.join('');
    sections.push(
      encodeChunkEntry(chunkEntryId(list), [append(filterOf(entries)), append(Buffer.from(list, 'latin1'))]),
    );
  };

  let count = 0;
  const waiting: ChunkTableEntry[] = [];
  for await (const entries of sorted) {
    count += entries.length;
    for (const entry of entries) waiting.push(entry);
    while (waiting.length >= SECTION_CHUNKS) {
      const section = waiting.splice(0, SECTION_CHUNKS);
      await writeSection(section);
    }
  }
  if (waiting.length > 0) await writeSection(waiting);
  if (count === 0) return undefined;
  const directory = append(Buffer.from(sections.join(''), 'latin1'));
  return { count, directory, extents };
}

/** Divides ids among the entries of a directory or of a section. Each entry has the first id of what it leads to. */
function divide(list: string, ids: readonly ChunkId[]): [ChunkTableEntry, ChunkId[]][] {
  const entries = entriesIn(list);
  const groups = new Map<ChunkTableEntry, ChunkId[]>();
  for (const id of ids) {
    // The suffix is above any byte, so the id sorts after its own entry.
    const entry = entries[rank(entries, `${id}\u0100`) - 1];
    if (entry === undefined) continue;
    const group = groups.get(entry);
    if (group === undefined) groups.set(entry, [id]);
    else group.push(id);
  }
  return [...groups];
}

/** Reads the tables that map the ids of chunks to their extents. Its methods throw EBADMSG if a table is damaged. */
export class TableReader {
  readonly #cache = new LRUCache<string, string>({
    maxSize: TABLE_CACHE_BYTES,
    sizeCalculation: (content) => content.length + CACHED_ITEM_BYTES,
  });

  constructor(private readonly packs: PackReader) {}

  async #read(extent: PackExtent | undefined): Promise<string> {
    if (extent === undefined) return '';
    const content = await this.packs.readCached(extent);
    return content.toString('latin1');
  }

  async #cached(extent: PackExtent | undefined): Promise<string> {
    const key = `${extent?.pack} ${extent?.offset}`;
    const content = this.#cache.get(key) ?? (await this.#read(extent));
    this.#cache.set(key, content);
    return content;
  }

  /** Returns the entries that the table has for these ids. */
  async find({ directory }: ChunkTableReference, ids: readonly ChunkId[]): Promise<ChunkTableEntry[]> {
    const sections = divide(await this.#cached(directory), ids);
    const pages = await inParallel(sections, REQUESTS_MAX, async ([section, wanted]) => {
      const [filterExtent, listExtent] = decodeChunkExtents(section);
      const filter = await this.#cached(filterExtent);
      const likely = wanted.filter((id) => passes(filter, id));
      return likely.length === 0 ? [] : divide(await this.#cached(listExtent), likely);
    });

    const found: ChunkTableEntry[] = [];
    await inParallel(pages.flat(), REQUESTS_MAX, async ([listed, wanted]) => {
      const page = await this.#cached(decodeChunkExtents(listed)[0]);
      for (const id of wanted) {
        // An id in the middle of an entry is as unlikely as a collision of two hashes.
        const at = page.indexOf(id);
        if (at >= 0) found.push(page.slice(at, endOfEntry(page, at)));
      }
    });
    return found;
  }

  async *pages({ directory }: ChunkTableReference): AsyncGenerator<ChunkTableEntry[], void, undefined> {
    for (const section of entriesIn(await this.#read(directory))) {
      const list = await this.#read(decodeChunkExtents(section)[1]);
      for (const listed of entriesIn(list)) {
        const page = await this.#read(decodeChunkExtents(listed)[0]);
        yield entriesIn(page);
      }
    }
  }
}
