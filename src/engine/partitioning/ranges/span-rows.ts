/**
 * Finds the rows of a bucket in a span of keys. An entry that is no key, such as a symbolic link, has the place that
 * its path would have.
 */
import { holds, KEYS_END, type KeySpan } from '../../../base/data/bucket-layout.js';
import { CHANGE_STEP_ROWS, KEY_BYTES_MAX, MiB } from '../../../base/limits.js';
import type { IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { startKey } from '../../../metadata/index/kv/keys.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeUpload, type UploadRow } from '../../../metadata/index/schema/object-rows.js';
import { parseReplicationKey } from '../../../metadata/index/schema/outbox-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeVersion, type VersionRow } from '../../../metadata/index/schema/version-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { KeyWalker, type WalkedKey } from '../../objects/key-walker.js';
import type { RangeDependencies } from './dependencies.js';

/**
 * In the size of a step of a move, this much data, which has four extents, counts like a file. An upload counts like
 * many files.
 */
const MOVE_WEIGHT_BYTES = 32 * MiB;
const MOVE_UPLOAD_WEIGHT = 20;
/** The middle of a range is found among this many evenly spaced keys, or at least half as many. */
const MIDDLE_SAMPLES = 1024;

interface Keyed {
  readonly key: string;
}

const weightOf = (row: { readonly allocatedBytes: number } | undefined): number =>
  1 + (row?.allocatedBytes ?? 0) / MOVE_WEIGHT_BYTES;

export class SpanRows {
  readonly #walker: KeyWalker;

  constructor(
    private readonly dependencies: Pick<RangeDependencies, 'metadataStore' | 'clock'>,
    private readonly directory: Ino,
    private readonly span: KeySpan,
  ) {
    this.#walker = new KeyWalker(dependencies.metadataStore, dependencies.clock, directory);
  }

  /** See `KeyWalker.entries`. */
  entries(): AsyncIterable<WalkedKey> {
    return this.#walker.entries(this.span.start, this.span.end);
  }

  escaped(): AsyncIterable<WalkedKey> {
    return this.#walker.escaped(this.span.start, this.span.end);
  }

  versions(): AsyncIterable<VersionRow> {
    return this.#table(TABLES.version, decodeVersion);
  }

  /** Yields the inodes of all versions. It leaves out the directories that only lead to keys. */
  async *files(): AsyncGenerator<InodeRow, void, undefined> {
    for await (const { key, row } of this.entries()) {
      if (!isDirectory(row.mode) || (holds(this.span, key) && (row.etag !== '' || row.size === 0))) yield row;
    }
    for await (const { row } of this.escaped()) yield row;
    for await (const { ino } of this.versions()) {
      const row = await this.dependencies.metadataStore.inode(ino);
      if (row !== undefined) yield row;
    }
  }

  uploads(): AsyncIterable<UploadRow> {
    return this.#table(TABLES.upload, decodeUpload);
  }

  replications(): AsyncIterable<Keyed & { readonly version: number }> {
    return this.#table(TABLES.replication, ({ key }) => parseReplicationKey(key));
  }

  async *#table<T>(table: number, decode: (row: Row) => T): AsyncGenerator<T, void, undefined> {
    const { directory, span, dependencies } = this;
    const at = (key: string): Buffer => startKey(table).number(directory).text(key).number(0).end();
    const all = startKey(table).number(directory).range(CHANGE_STEP_ROWS);
    const range: IndexRange = { ...all, start: at(span.start), end: span.end === KEYS_END ? all.end : at(span.end) };
    for await (const rows of pages(dependencies.metadataStore.index, range, dependencies.clock)) {
      yield* rows.map(decode);
    }
  }

  /**
   * Returns the beginning of the span, with about this many files of each kind. The versions of one key always stay
   * together.
   */
  async head(files: number): Promise<KeySpan> {
    const { start } = this.span;
    let { end } = this.span;
    const shorten = async <T extends Keyed>(
      items: AsyncIterable<T>,
      weigh: (item: T) => number | Promise<number>,
    ): Promise<void> => {
      let weight = 0;
      for await (const item of items) {
        const key = item.key.slice(0, KEY_BYTES_MAX);
        if (weight >= files && key > start && key < end) end = key;
        if (key >= end) return;
        if (key >= start) weight += await weigh(item);
      }
    };
    await shorten(this.entries(), ({ row }) => weightOf(row));
    await shorten(this.escaped(), ({ row }) => weightOf(row));
    await shorten(this.versions(), async ({ ino }) => weightOf(await this.dependencies.metadataStore.inode(ino)));
    await shorten(this.uploads(), () => MOVE_UPLOAD_WEIGHT);
    return { start, end };
  }

  /**
   * Counts the versions in the span, and returns a key that about half of them precede. There is none with fewer than
   * two keys.
   */
  async middle(): Promise<{ count: number; key: string | undefined }> {
    let samples: string[] = [];
    let stride = 1;
    let count = 0;
    for (const items of [this.#walker.paths(this.span.start, this.span.end), this.escaped(), this.versions()]) {
      for await (const { key } of items) {
        if (count % stride === 0) samples.push(key);
        count++;
        if (samples.length > MIDDLE_SAMPLES) {
          samples = samples.filter((_, at) => at % 2 === 0);
          stride = 2 * stride;
        }
      }
    }
    samples.sort();
    return { count, key: samples.slice(samples.length >> 1).find((key) => key !== samples[0]) };
  }
}
