/**
 * The packer gathers small data: inline extents, which every voter's log and replica carries in full, become ranges of coded blobs, neighbours
 * together. Files made one after the other have neighbouring numbers, so the order of inodes is the order of a directory's files.
 *
 * What was committed a moment ago is packed from memory (`fresh-files.ts`): its rows are replaced before the durable replicas ever see them. All else is
 * found by a queue in the index.
 *
 * While disks are out small data waits: every voter has all of it, and a blob that lacks shards would be less.
 *
 * What deleting and writing here and there leaves behind is put in order in between (`repacker.ts`).
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { BACKGROUND_INTERVAL_MS, CHANGE_STEP_ROWS, INDEX_WAITERS_MAX } from '../../base/limits.js';
import type { Storage } from '../../storage/api/storage.js';
import type { Range, Row } from '../../index/api/index-store.js';
import { keyAfter } from '../../index/kv/keys.js';
import { Mutex } from '../../base/async/mutex.js';
import { decodeExtent } from '../../index/schema/extent-row.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import { extentKey, extentRange, packableKey, parseExtentKey, parseNumberKey, tableRange, TABLES } from '../../index/schema/tables.js';
import type { Background } from '../../base/async/background.js';
import { repeatEvery } from '../../base/async/repeater.js';
import type { Pins } from '../../base/data/pins.js';
import type { BlobWriter } from '../content/blob-writer.js';
import { extentOfRow } from '../content/content.js';
import { FreshFiles, type FreshFile } from './fresh-files.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { packedRow, PackStore, type Packed } from './pack-store.js';
import { Repacker, type Repacked } from './repacker.js';
import { SmallExtents } from './small-extents.js';
import type { Space } from '../content/space.js';
import {
  PACK_BYTES_MAX,
  PACK_EXTENT_BYTES_MIN,
  PACK_EXTENTS_MAX,
  PACK_FILE_EXTENTS_MAX,
  PACK_IDLE_MS,
  PACK_LACKING_BYTES_MIN,
  PACK_WAITING_BYTES_MIN,
  PACKS_AT_A_TIME_MAX,
  REPACK_BUSY_INTERVAL_MS,
  REPACK_DROPS_MIN,
  REPACK_DROPS_SHARE,
  REPACK_INTERVAL_MS,
} from '../limits.js';

/** What one pack will hold. */
interface Pack {
  readonly extents: Packed[];
  readonly bytes: number;
  /** Files with nothing left to pack once this pack is done. */
  readonly files: number[];
  /** Where the next search begins. */
  readonly next: Buffer | undefined;
}

/** An inline extent that is worth packing. */
interface Inline {
  readonly row: Row;
  readonly data: Buffer;
}

function packable(row: Row): Inline | undefined {
  const extent = extentOfRow(row);
  return extent.kind === 'inline' && extent.bytes > PACK_EXTENT_BYTES_MIN ? { row, data: extent.data } : undefined;
}

/** A full pool refuses packs until something is deleted. */
const RETRY_MS = 60_000;

export interface PackerOptions {
  readonly metadataStore: MetadataStore;
  readonly storage: Storage;
  readonly writer: BlobWriter;
  readonly activeInodes: ActiveInodes;
  readonly clock: Clock;
  readonly background: Background;
  readonly epoch: number;
  readonly newWriteBackId: () => number;
  readonly pins: Pins;
  readonly space: Space;
}

export class Packer {
  readonly #options: PackerOptions;
  readonly #packs: PackStore;
  readonly #repacker: Repacker;
  readonly #packBytesMax: number;
  readonly #fresh = new FreshFiles();
  readonly #small = new SmallExtents();
  /** About: what commits of this session brought. After a start, more than nothing, to look once. */
  #waitingBytes = 1;
  #lastMs: number;
  #repackedMs: number;
  /** When packing was given up last, and not tried since. */
  #failedMs: number | undefined;
  #timer: Cancel | undefined;
  readonly #mutex = new Mutex(INDEX_WAITERS_MAX);
  #running = false;
  /** Extents that were looked at since others had their turn. */
  #rowsInTurn = 0;
  #stopped = false;

  constructor(options: PackerOptions) {
    this.#options = options;
    this.#packBytesMax = Math.min(PACK_BYTES_MAX, options.storage.blobBytesMax);
    this.#lastMs = options.clock.monotonicMs();
    this.#repackedMs = this.#lastMs;
    // What was found in the index is not packed from memory once more.
    this.#packs = new PackStore({ ...options, onPacked: (ino) => this.#fresh.forget(ino) });
    this.#repacker = new Repacker({
      ...options,
      packs: this.#packs,
      stopped: () => this.#stopped || !options.storage.storesInFull,
      between: () => this.#keepUp(),
    });
    // What went before the start nobody counted.
    options.metadataStore.partialDrops = Infinity;
    options.metadataStore.onContent = (ino) => {
      this.#waitingBytes += this.#fresh.forget(ino);
    };
  }

  start(): void {
    this.#timer = repeatEvery(this.#options.clock, BACKGROUND_INTERVAL_MS, () => {
      if (!this.#stopped && !this.#running) this.#begin();
    });
  }

  /** What is most urgent. */
  #begin(): void {
    const { clock, storage, background } = this.#options;
    const now = clock.monotonicMs();
    const idle = now - this.#lastMs >= PACK_IDLE_MS;
    if (this.#failedMs !== undefined && now - this.#failedMs >= RETRY_MS) this.#waitingBytes ||= 1;
    if (idle && this.#fresh.bytes >= storage.smallBytesMax) this.#packFresh(storage.smallBytesMax);
    else if (this.#waitingBytes >= (idle ? 1 : PACK_WAITING_BYTES_MIN)) this.#packQueue();
    else if (this.#repackDue(idle)) background.run('packing of sparse packs', this.repackAll());
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.();
  }

  /** A commit brought so many bytes that a pack could hold. Call it among its effects when it says all that there is of a file. */
  note(bytes: number, file?: FreshFile): void {
    this.#lastMs = this.#options.clock.monotonicMs();
    // Where blobs are small, one commit may bring more than goes into one.
    const isFresh = file !== undefined && file.bytes <= this.#packBytesMax && this.#fresh.add(file);
    if (!isFresh) this.#waitingBytes += bytes;
    if (this.#running || this.#stopped) return;
    // At once: what is packed soon enough the durable replicas never see.
    if (isFresh && this.#fresh.bytes >= this.#packBytesMax) this.#packFresh(this.#packBytesMax);
    else if (this.#waitingBytes >= PACK_WAITING_BYTES_MIN) this.#packQueue();
  }

  /** A commit put inline extents of a file there. Call it among its effects. */
  noteExtents(ino: number, offsets: Iterable<number>): void {
    this.#small.note(ino, offsets);
  }

  /** Extents came from another file, some of them such that a pack could hold so many bytes of them. */
  noteCopied(ino: number, bytes: number): void {
    this.#small.forget(ino);
    this.note(bytes);
  }

  /** One at a time; who closes the namespace waits for it. */
  #alone<T>(work: () => Promise<T>): Promise<T> {
    const running = this.#inTurn(work);
    this.#options.background.track(running);
    return running;
  }

  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.#mutex.lock();
    if (turn !== undefined) await turn;
    this.#running = true;
    try {
      return await work();
    } finally {
      this.#running = false;
      this.#mutex.unlock();
    }
  }

  /** Until disks are back, or too much waits. */
  get #waitsForDisks(): boolean {
    return !this.#options.storage.storesInFull && this.#waitingBytes < PACK_LACKING_BYTES_MIN;
  }

  #packFresh(bytesMin: number): void {
    this.#options.background.run(
      'packing of new files',
      this.#alone(() => this.#packWaiting(bytesMin)),
    );
  }

  #packQueue(): void {
    if (!this.#waitsForDisks) this.#options.background.run('packing of small files', this.packAll());
  }

  /** Packs from memory as long as so much waits there. What is not packed now, or while disks are out, is for the queue. */
  async #packWaiting(bytesMin: number): Promise<void> {
    const fresh = this.#fresh;
    while (!this.#stopped && fresh.bytes >= bytesMin) {
      if (!this.#options.storage.storesInFull) {
        this.#waitingBytes += fresh.clear();
        return;
      }
      const files = fresh.take(this.#packBytesMax, PACK_EXTENTS_MAX);
      let stored = false;
      try {
        const extents = await this.#extentsOf(files);
        stored = extents.length > 0 && (await this.#packs.store(extents));
      } finally {
        if (!stored) for (const { bytes } of files) this.#waitingBytes += bytes;
        fresh.done(files);
      }
      await this.#options.clock.yield();
    }
  }

  /** Of fresh files that were taken. One that has changed since is left to the queue. */
  async #extentsOf(files: readonly FreshFile[]): Promise<Packed[]> {
    const extents: Packed[] = [];
    let blobOffset = 0;
    for (const file of files) {
      const same = (): boolean => this.#fresh.holds(file);
      for (const { offset } of file.extents) {
        const key = extentKey(file.ino, file.generation, offset);
        const got = this.#options.metadataStore.index.get(key);
        const value = got instanceof Promise ? await got : got;
        const extent = value !== undefined && same() ? decodeExtent(offset, value) : undefined;
        if (extent?.kind !== 'inline') break;
        extents.push({ key, data: extent.data, blobOffset, same, last: offset === file.extents.at(-1)?.offset });
        blobOffset += extent.bytes;
      }
    }
    return extents;
  }

  /** Packs what is worth it, blob by blob. */
  packAll(): Promise<void> {
    return this.#alone(async () => {
      this.#failedMs = this.#options.clock.monotonicMs();
      await this.#packAll();
      this.#failedMs = undefined;
    });
  }

  async #packAll(): Promise<void> {
    const { storage } = this.#options;
    // It goes by the queue alone.
    if (!storage.storesInFull) this.#waitingBytes += this.#fresh.clear();
    if (this.#waitsForDisks) return;
    const mayLack = !storage.storesInFull;
    this.#waitingBytes = 0;
    await this.#packWaiting(storage.smallBytesMax);
    let from: Buffer | undefined;
    for (let packs = 0; !this.#stopped; packs++) {
      // What is written anew while it is being packed would keep this going for ever.
      if (packs === PACKS_AT_A_TIME_MAX) {
        this.#waitingBytes += PACK_WAITING_BYTES_MIN;
        return;
      }
      const pack = await this.#collect(from);
      const worthIt = pack.bytes >= storage.smallBytesMax;
      if (worthIt) {
        if (!(await this.#storeFound(pack, mayLack))) return;
      } else if (pack.extents.length === 0) await this.#forget(pack.files);
      // A blob with less in it costs more than it saves; it waits for company.
      else this.#giveBack(pack.extents);
      if (pack.next === undefined) return;
      from = worthIt || pack.extents.length === 0 ? pack.next : keyAfter(pack.next);
      await this.#options.clock.yield();
    }
  }

  /** While something else goes on that may take minutes: new files have only so much memory, and what a database writes shall not pile up in the index. */
  async #keepUp(): Promise<void> {
    if (this.#waitingBytes >= PACK_WAITING_BYTES_MIN) await this.#packAll();
    else await this.#packWaiting(this.#packBytesMax);
  }

  /** False: disks went out. */
  async #storeFound({ extents, files, bytes }: Pack, mayLack: boolean): Promise<boolean> {
    let stored = false;
    try {
      stored = await this.#packs.store(extents, { mayLack, settled: () => this.#forget(files) });
    } finally {
      if (!stored) this.#giveBack(extents);
    }
    if (!stored) this.#waitingBytes += bytes;
    return stored;
  }

  /** @param idle nothing small was written for a moment; what is written to all the time has its turn later */
  #repackDue(idle: boolean): boolean {
    const { clock, metadataStore, storage } = this.#options;
    if (!storage.storesInFull || clock.monotonicMs() - this.#repackedMs < (idle ? REPACK_INTERVAL_MS : REPACK_BUSY_INTERVAL_MS))
      return false;
    return metadataStore.partialDrops >= Math.max(REPACK_DROPS_MIN, metadataStore.counters.inodes * REPACK_DROPS_SHARE);
  }

  /** Puts in order what is left in sparse blobs, and files in many pieces. */
  repackAll(): Promise<Repacked> {
    return this.#alone(async () => {
      const { metadataStore, clock, storage } = this.#options;
      const drops = metadataStore.partialDrops;
      try {
        metadataStore.partialDrops = 0;
        return await this.#repacker.run();
      } finally {
        if (!storage.storesInFull) metadataStore.partialDrops += drops;
        this.#repackedMs = clock.monotonicMs();
      }
    });
  }

  /** Looks for inline extents, file by file from the queue. */
  async #collect(from: Buffer | undefined): Promise<Pack> {
    const { metadataStore } = this.#options;
    const bytesMax = this.#packBytesMax;
    const extents: Packed[] = [];
    const files: number[] = [];
    let bytes = 0;
    let range = tableRange(TABLES.packable, CHANGE_STEP_ROWS);
    if (from !== undefined) range = { ...range, start: from };
    for (;;) {
      const queue = await metadataStore.index.scan(range);
      for (const { key } of queue) {
        const ino = parseNumberKey(key);
        if (this.#isChanging(ino)) {
          this.#waitingBytes ||= 1;
          continue;
        }
        const inline = await this.#inlineExtents(ino).catch((error: unknown) => {
          // Those that were taken to be packed are found again when it is looked through.
          this.#small.forget(ino);
          return metadataStore.passOver(`inode ${ino}`, error);
        });
        if (inline === undefined) continue;
        const { found, complete } = inline;
        for (const [at, { row, data }] of found.entries()) {
          if (extents.length >= PACK_EXTENTS_MAX || bytes + data.length > bytesMax) {
            this.#giveBack(found.slice(at).map((inline) => inline.row));
            return { extents, bytes, files, next: key };
          }
          extents.push(packedRow(row, data, bytes));
          bytes += data.length;
        }
        if (!complete) return { extents, bytes, files, next: key };
        files.push(ino);
      }
      const last = queue.at(-1);
      if (last === undefined || queue.length < CHANGE_STEP_ROWS) return { extents, bytes, files, next: undefined };
      if (files.length >= PACK_EXTENTS_MAX) return { extents, bytes, files, next: keyAfter(last.key) };
      range = { ...range, start: keyAfter(last.key) };
      await this.#options.clock.yield();
    }
  }

  /** All of it may be replaced in a moment. Not of a large file: a database is always about to change. */
  #isChanging(ino: number): boolean {
    const active = this.#options.activeInodes.get(ino);
    return active?.top !== undefined && active.row.size < this.#options.storage.blobBytesMax;
  }

  /** The first inline extents of a file that are worth packing. `complete`: there are no more. */
  async #inlineExtents(ino: number): Promise<{ found: Inline[]; complete: boolean }> {
    const { metadataStore } = this.#options;
    const inode = await metadataStore.inode(ino);
    if (inode === undefined) return { found: [], complete: true };
    if ((this.#small.count(ino) ?? 0) < PACK_FILE_EXTENTS_MAX && this.#small.end(ino) < Infinity) {
      const looked = await this.#lookThrough(inode);
      if (this.#small.count(ino) === undefined) return looked;
    }
    const found: Inline[] = [];
    for (const offset of this.#small.take(ino, PACK_FILE_EXTENTS_MAX)) {
      const key = extentKey(ino, inode.generation, offset);
      const value = await metadataStore.index.get(key);
      const inline = value === undefined ? undefined : packable({ key, value });
      if (inline !== undefined) found.push(inline);
    }
    return { found, complete: this.#small.count(ino) === 0 && this.#small.end(ino) === Infinity };
  }

  /**
   * Looks at the extents of a file, from where it was not looked through yet. With many it is known from then on where the small ones are (of very many, where
   * the first ones are); otherwise the first of them are returned.
   */
  async #lookThrough({ ino, generation }: InodeRow): Promise<{ found: Inline[]; complete: boolean }> {
    const { metadataStore } = this.#options;
    const small = this.#small;
    const found: Inline[] = [];
    let start = small.end(ino);
    for (;;) {
      const rows = await metadataStore.index.scan(extentRange(ino, generation, start, undefined, CHANGE_STEP_ROWS));
      const last = rows.at(-1);
      const ended = last === undefined || rows.length < CHANGE_STEP_ROWS;
      const end = ended ? Infinity : parseExtentKey(last.key).offset + 1;
      const some = rows.flatMap((row) => packable(row) ?? []);
      // What is committed from now on is noted.
      if (small.count(ino) !== undefined || (start === 0 && !ended)) {
        const offsets = some.map(({ row }) => parseExtentKey(row.key).offset);
        small.found(ino, offsets, end);
      }
      if (found.length < PACK_FILE_EXTENTS_MAX) found.push(...some);
      await this.#pause(rows.length);
      // What is known of it may have been forgotten meanwhile, with small ones that were found before.
      if (ended) return { found, complete: start === 0 || small.count(ino) !== undefined };
      const enough = small.count(ino) === undefined ? found.length >= PACK_FILE_EXTENTS_MAX : small.end(ino) < end;
      if (enough) return { found: found.slice(0, PACK_FILE_EXTENTS_MAX), complete: false };
      start = end;
    }
  }

  /** Others have their turn after so many rows, whether they are one file's or those of many. */
  async #pause(rows: number): Promise<void> {
    this.#rowsInTurn += rows;
    if (this.#rowsInTurn < CHANGE_STEP_ROWS) return;
    this.#rowsInTurn = 0;
    await this.#options.clock.yield();
  }

  /** They were not packed after all. */
  #giveBack(extents: readonly { readonly key: Buffer }[]): void {
    for (const { key } of extents) {
      const { ino, offset } = parseExtentKey(key);
      this.#small.note(ino, [offset]);
    }
  }

  /** Takes files off the queue, unless something small was written to them meanwhile. */
  async #forget(files: readonly number[]): Promise<void> {
    const { metadataStore, clock } = this.#options;
    for (let at = 0; at < files.length; await clock.yield()) {
      const rest = files.slice(at, at + CHANGE_STEP_ROWS);
      const { value: looked } = await metadataStore.change(async (change) => {
        // Files in many pieces are fewer a step.
        let rows = 0;
        const scan = async (range: Range): Promise<Row[]> => {
          const found = await change.tx.scan(range);
          rows += found.length;
          return found;
        };
        for (const [count, ino] of rest.entries()) {
          if (rows >= CHANGE_STEP_ROWS) return count;
          if (!(await this.#hasSmall(scan, ino))) change.tx.delete(packableKey(ino));
        }
        return rest.length;
      });
      at += looked;
    }
  }

  /** Has this file an inline extent worth packing among its first ones? */
  async #hasSmall(scan: (range: Range) => Promise<Row[]>, ino: number): Promise<boolean> {
    const inode = this.#options.metadataStore.cachedInode(ino) ?? (await this.#options.metadataStore.inode(ino));
    if (inode === undefined) return false;
    const known = this.#small.count(ino);
    if (known !== undefined) return known > 0 || this.#small.end(ino) < Infinity;
    const first = await scan(extentRange(ino, inode.generation, 0, undefined, PACK_FILE_EXTENTS_MAX));
    return first.some((row) => packable(row) !== undefined);
  }
}
