/**
 * Works off the queue of conversions. One pass collects the blobs of queued inodes that do not match their class, a
 * batch at a time. It finds all other extents of those blobs, and rewrites the data once for each class that wants it.
 * An inode leaves the queue when a scan of its extents finds nothing to convert, so a pass needs no cursor and can be
 * repeated after a crash.
 *
 * An extent wants the class of its inode. That includes what snapshots have saved of the file. If the inode has no
 * links, its row in the queue may name a class. Otherwise the extent stays with an extent that shares its data, or else
 * keeps the class of its blob.
 */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { inodeStorageClass, conversionKey } from '../../../metadata/index/schema/class-rows.js';
import { extentKey, parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { PoolSpace } from '../../namespace/content/space.js';
import { CONVERT_EXTENTS_MAX, CONVERT_SCAN_ROWS, PACK_BYTES_MAX, PACK_EXTENTS_MAX } from '../../namespace/limits.js';
import { queuedConversion } from '../../namespace/transactions/class-watch.js';
import {
  BlobRewriter,
  buildRepackSource,
  type RewriterOptions,
  type RepackSource,
} from '../../namespace/packing/blob-rewriter.js';
import {
  BlobBatch,
  tryDecodeBlobUser,
  findBlobLocation,
  countReferences,
  unchangedUsers,
  type BlobUser,
} from '../../namespace/packing/blob-users.js';

/**
 * A conversion stops when less than this share of a class's capacity is free, so that it does not take the last room
 * from writers.
 */
const CONVERT_FREE_SHARE = 0.02;

export interface ConverterOptions extends RewriterOptions {
  readonly space: PoolSpace;
}

/** Lets the caller pace, pause or end a pass. Both functions may wait or throw. */
export interface PassControl {
  /** Is called between the pages of a scan, and before each blob. */
  readonly pause: () => Promise<void>;
  /** Is called after each new blob. */
  readonly stored: (extentBytes: number, blobBytes: number) => Promise<void>;
}

export interface PassResult {
  /** The inodes that have left the queue, and those that this pass could not finish. */
  files: number;
  leftFiles: number;
  blobs: number;
  /** A blob had less parity than its own class has now. */
  metWeakBlob: boolean;
  /** A class had no room for a blob. */
  lackedRoom: boolean;
  /** Why some data could not be converted. */
  readonly obstacles: Set<string>;
}

export class Converter {
  /**
   * The inodes that are being scanned for the last time. One that is queued again meanwhile leaves this set, and stays
   * in the queue.
   */
  readonly #scanned = new Set<number>();
  /**
   * The blobs of the last pass whose extents had changed since the search. The next pass converts what it can of them.
   */
  #raced = new Set<BlobId>();

  constructor(private readonly options: ConverterOptions) {}

  /** Records that a commit has queued an inode. */
  queued(ino: number): void {
    this.#scanned.delete(ino);
  }

  /** Only one pass may run at a time. */
  async pass(control: PassControl): Promise<PassResult> {
    const pass = new Pass(this.options, control, this.#scanned, this.#raced);
    try {
      await pass.run();
      return pass.result;
    } finally {
      this.#scanned.clear();
      this.#raced = pass.raced;
    }
  }
}

class Pass {
  readonly result: PassResult = {
    files: 0,
    leftFiles: 0,
    blobs: 0,
    metWeakBlob: false,
    lackedRoom: false,
    obstacles: new Set(),
  };
  readonly raced = new Set<BlobId>();
  readonly #rewriter: BlobRewriter;
  /** The classes that can take no blob now. */
  readonly #blocked = new Set<number>();
  /** The sources that wait for a common blob, by class. */
  readonly #packs = new Map<number, RepackSource[]>();
  #batch: BlobBatch;
  /** The inodes whose blobs are all in the batch, or converted. */
  #files: number[] = [];
  #rowsSincePause = 0;
  #unreadable: string | undefined;

  constructor(
    private readonly options: ConverterOptions,
    private readonly control: PassControl,
    private readonly scanned: Set<number>,
    private readonly racedBefore: ReadonlySet<BlobId>,
  ) {
    this.#rewriter = new BlobRewriter(options);
    this.#batch = new BlobBatch(options);
  }

  async run(): Promise<void> {
    const { metadataStore } = this.options;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.conversion, CHANGE_STEP_ROWS))) {
      for (const { key } of rows) {
        const ino = parseNumberKey(key);
        await this.#count(1);
        if ((await queuedConversion(metadataStore.index, ino))?.bytes === 0) continue;
        for await (const { user, storageClass } of this.#mismatches(ino)) {
          if (this.#blocked.has(storageClass)) continue;
          if (this.#batch.isFull && !this.#batch.has(user.extent.blob)) await this.#convertBatch();
          await this.#batch.add(user.extent.blob);
        }
        this.#files.push(ino);
        if (this.#files.length >= CONVERT_EXTENTS_MAX) await this.#convertBatch();
      }
    }
    await this.#convertBatch();
    if (this.#unreadable !== undefined) this.result.obstacles.add(this.#unreadable);
  }

  /** Pauses after a fixed number of rows, whether they belong to one file or to many. */
  async #count(rows: number): Promise<void> {
    this.#rowsSincePause += rows;
    if (this.#rowsSincePause < CONVERT_SCAN_ROWS) return;
    this.#rowsSincePause = 0;
    await this.control.pause();
  }

  /** Returns the class that the extents of an inode want, if any. */
  async #wantedBy(ino: number): Promise<number | undefined> {
    const { metadataStore } = this.options;
    try {
      const row = await metadataStore.inode(ino);
      const wanted =
        row !== undefined && row.links > 0
          ? inodeStorageClass(row)
          : (await queuedConversion(metadataStore.index, ino))?.storageClass;
      return wanted === undefined ? undefined : metadataStore.classes.get(wanted).number;
    } catch (error) {
      return metadataStore.skipDamaged(`inode ${ino}`, error);
    }
  }

  /** Yields the extents of all generations of an inode that are in the wrong kind of blob. */
  async *#mismatches(ino: number): AsyncGenerator<{ user: BlobUser; storageClass: number }, void, undefined> {
    const { metadataStore } = this.options;
    const { index, classes } = metadataStore;
    const wanted = await this.#wantedBy(ino);
    for await (const rows of pages(index, {
      start: extentKey(ino, 0, 0),
      end: extentKey(ino + 1, 0, 0),
      limit: CONVERT_SCAN_ROWS,
    })) {
      await this.#count(rows.length);
      const decoded = rows.map((row) => tryDecodeBlobUser(metadataStore, row)).filter((user) => user !== undefined);
      for (const user of decoded) {
        const location = await findBlobLocation(metadataStore, user.extent.blob);
        if (location !== undefined && !classes.matches(location, wanted)) {
          yield { user, storageClass: classes.get(wanted ?? location.storageClass).number };
        }
      }
    }
  }

  async #convertBatch(): Promise<void> {
    const batch = this.#batch;
    const files = this.#files;
    this.#batch = new BlobBatch(this.options);
    this.#files = [];
    for (const [blob, users] of await batch.users(this.control.pause)) await this.#convertBlob(blob, users);
    for (const storageClass of [...this.#packs.keys()]) await this.#storePack(storageClass);
    for (let at = 0; at < files.length; at += CHANGE_STEP_ROWS) {
      await this.#dequeue(files.slice(at, at + CHANGE_STEP_ROWS));
    }
  }

  async #convertBlob(blob: BlobId, found: readonly BlobUser[]): Promise<void> {
    const { metadataStore, storage } = this.options;
    await this.control.pause();
    const users = await unchangedUsers(metadataStore, found, this.control.pause);
    const location = await findBlobLocation(metadataStore, blob);
    if (location === undefined) return;
    this.result.metWeakBlob ||= location.m < metadataStore.classes.get(location.storageClass).m;
    // An extent that is left behind would no longer share its data with the others, so the next pass searches once
    // more.
    const isComplete = users.length >= Math.min(await countReferences(metadataStore, blob), CONVERT_EXTENTS_MAX);
    if (!isComplete && this.raced.size < CONVERT_EXTENTS_MAX) {
      this.raced.add(blob);
      if (!this.racedBefore.has(blob)) return;
    }
    const packBytesMax = Math.min(PACK_BYTES_MAX, storage.blobBytesMax);
    for (const [storageClass, own] of await this.#byClass(location, users)) {
      if (metadataStore.classes.matches(location, storageClass)) continue;
      const source = buildRepackSource(blob, own);
      if (source.bytes >= packBytesMax) {
        await this.#store([source], storageClass);
        continue;
      }
      const pack = [...(this.#packs.get(storageClass) ?? []), source];
      const sum = (of: (each: RepackSource) => number): number => pack.reduce((total, each) => total + of(each), 0);
      const fits = sum(({ bytes }) => bytes) <= packBytesMax && sum((each) => each.users.length) <= PACK_EXTENTS_MAX;
      if (!fits) await this.#storePack(storageClass);
      this.#packs.set(storageClass, fits ? pack : [source]);
    }
  }

  /** Sorts the extents of a blob by the class that is to hold them. */
  async #byClass(location: Location, users: readonly BlobUser[]): Promise<Map<number, BlobUser[]>> {
    const own = this.options.metadataStore.classes.get(location.storageClass).number;
    const groups = new Map<number, BlobUser[]>([[own, []]]);
    const indifferent: BlobUser[] = [];
    for (const user of users) {
      const wanted = await this.#wantedBy(user.ino);
      if (wanted === undefined) {
        indifferent.push(user);
      } else {
        const group = groups.get(wanted);
        if (group === undefined) groups.set(wanted, [user]);
        else group.push(user);
      }
      await this.#count(1);
    }
    const covered = [...groups].map(([storageClass, group]) => ({
      storageClass,
      spans: buildRepackSource(location.blob, group).spans,
    }));
    for (const user of indifferent) {
      const { blobOffset, bytes } = user.extent;
      const sharer = covered.find(({ spans }) =>
        spans.some(({ start, end }) => start < blobOffset + bytes && end > blobOffset),
      );
      groups.get(sharer?.storageClass ?? own)?.push(user);
      await this.#count(1);
    }
    return new Map([...groups].filter(([, group]) => group.length > 0));
  }

  async #storePack(storageClass: number): Promise<void> {
    const sources = this.#packs.get(storageClass);
    this.#packs.delete(storageClass);
    if (sources !== undefined) await this.#store(sources, storageClass);
  }

  /** A class that cannot take the blob is skipped for the rest of the pass. */
  async #store(sources: readonly RepackSource[], storageClass: number): Promise<void> {
    if (this.#blocked.has(storageClass)) return;
    const bytes = sources.reduce((sum, source) => sum + source.bytes, 0);
    const rewritten = await this.#checkRoom(storageClass, bytes)
      .then(() => this.#rewriter.rewrite(sources, storageClass))
      .catch((error: unknown) => {
        this.#blocked.add(storageClass);
        this.result.lackedRoom ||= asOperatingError(error).code === 'ENOSPC';
        this.result.obstacles.add(
          `class "${this.options.metadataStore.classes.nameOf(storageClass)}": ${asOperatingError(error).message}`,
        );
      });
    if (rewritten === undefined) return;
    this.#unreadable ??= rewritten.unreadable;
    if (rewritten.extentBytes > 0) this.result.blobs++;
    await this.control.stored(rewritten.extentBytes, rewritten.blobBytes);
  }

  /** @throws OperatingError if a new blob would lack shards, or would use the last free space */
  async #checkRoom(storageClass: number, bytes: number): Promise<void> {
    const { storage, space } = this.options;
    if (!storage.storesInFullAs(storageClass)) {
      throw new OperatingError('EIO', 'too few of its disks are online, so new blobs would lack shards');
    }
    const need = { bytes: bytes + space.usableBytesOf(storageClass) * CONVERT_FREE_SHARE, storageClass };
    const hasRoom = (): boolean => space.freeBytesOf(storageClass) >= need.bytes;
    while (!hasRoom()) {
      if (!(await space.reclaim(need)) && !hasRoom()) {
        throw new OperatingError('ENOSPC', 'its disks are nearly full; delete data or add a disk');
      }
    }
  }

  /** Removes the inodes from the queue that have nothing left to convert. */
  async #dequeue(files: readonly number[]): Promise<void> {
    const { scanned, result } = this;
    for (const ino of files) {
      scanned.add(ino);
      if ((await this.#mismatches(ino).next()).done !== true) scanned.delete(ino);
      await this.#count(1);
    }
    const { value: removed } = await this.options.metadataStore.cleanUp((change) => {
      const done = files.filter((ino) => scanned.has(ino));
      for (const ino of done) change.delete(conversionKey(ino));
      return done.length;
    });
    scanned.clear();
    result.files += removed;
    result.leftFiles += files.length - removed;
  }
}
