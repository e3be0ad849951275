/**
 * Turns a transfer into a point. New chunks go into packs. Changed rows gather in memory, and are merged into the
 * tree beside the transfer, one batch at a time. A checkpoint or the manifest is written only when all packs that it
 * refers to are durable.
 */
import { assert } from '../../../base/assert.js';
import { inParallel } from '../../../base/async/in-parallel.js';
import type { IncomingTransfer } from '../../../engine/namespace/api/mirrors.js';
import {
  type Change,
  type ContentChange,
  isContent,
  type NodeId,
  type ChangePosition,
  positionAfter,
  type ShareChange,
  type StructureChange,
} from '../../../engine/namespace/api/tree-changes.js';
import type { IncomingOptions, RestorePoint } from './api.js';
import * as limits from '../limits.js';
import type { RepositoryCheckpoint, RepositoryLogRecord, PointManifest, TreeReference } from './log.js';
import { ChunkIndex } from './chunk-index.js';
import { ChunkStore } from './chunk-store.js';
import type { Slice } from './chunks/cutter.js';
import { type Window, Windows } from './chunks/windows.js';
import type { Objects } from './packs/objects.js';
import { packRunPrefix } from './packs/pack-format.js';
import { PackWriter, Pending } from './packs/pack-writer.js';
import { manifestToPoint, type RepositoryDependencies } from './dependencies.js';
import { retainPoint } from './retention.js';
import * as rows from './rows.js';
import { ACCOUNTS, type BackupFilePiece, ROW, rowKey } from './rows.js';
import { SharedPieces } from './shared-pieces.js';
import { Edits, type NodeRef, TreeMerge } from './tree.js';
import { ignoreInCleanup, ignoreOptionalStep } from '../../../base/expected-errors.js';

interface Begun {
  /** The first record of this writer. */
  readonly record: RepositoryLogRecord;
  readonly checkpoint: RepositoryCheckpoint & { readonly run: number };
  /** The first run whose packs the point may need beside those of its base, and until when the latter are retained. */
  readonly firstRun: number;
  readonly retainedUntilSeconds: number;
  /**
   * The packs that already had this run's number. Numbers repeat in a repository that has returned to an earlier state.
   */
  readonly foundBytes: number;
  /** The base, or without one the newest point. This field and the next are as in `ChunkStoreOptions`. */
  readonly earlier: TreeReference | undefined;
  readonly unverifiedRun: number;
}

/** Returns the total size of the objects whose keys have a prefix. */
export async function bytesUnder(objects: Objects, prefix: string): Promise<number> {
  let sum = 0;
  for await (const page of objects.pages(prefix)) {
    for (const { bytes } of page) sum += bytes;
  }
  return sum;
}

export class StoreIncoming implements IncomingTransfer<RestorePoint> {
  readonly position: ChangePosition;
  readonly copiesData = true;
  readonly takesShares: boolean;
  readonly #shared: SharedPieces;
  readonly #data: PackWriter;
  readonly #treePacks: PackWriter;
  readonly #index: ChunkIndex;
  readonly #chunks: ChunkStore;
  readonly #windows: Windows;
  /** The window whose chunks are being hashed. */
  #waiting: Window | undefined;
  readonly #merging = new Pending();
  /** Only a merge changes these two. */
  #tree: TreeReference;
  #last: number;
  #edits = new Edits();
  #reached: ChangePosition;
  #top: NodeId;
  #node: NodeId;
  #base: NodeId;
  #size = 0;
  /** The last piece of the current file, which the next may continue. */
  #piece: BackupFilePiece | undefined;
  #saved: { readonly atMs: number; readonly position: ChangePosition; readonly packs: number };
  #fullPacks = 0;
  #merges = 0;
  /** The numbers that the packs have had after `run`. Each is that of a checkpoint. */
  readonly #laterRuns: number[] = [];
  /** False after a failure, which may have left a change half applied, and after `finish`. */
  #isOpen = true;

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly begun: Begun,
    private readonly options: IncomingOptions,
  ) {
    const { run, tree, position, node, base, baseRoot, scanned } = begun.checkpoint;
    this.#data = new PackWriter(store, run, limits.DATA_FRAME_BYTES);
    this.#treePacks = new PackWriter(store, run, limits.TREE_FRAME_BYTES, limits.METADATA_COPIES);
    this.#shared = new SharedPieces(store.trees, begun.checkpoint.baseRoot, () =>
      this.#merging.below(1).then(() => this.#tree.root),
    );
    this.#windows = new Windows(store.sealer);
    this.#index = new ChunkIndex(store, run, begun.record.chunks);
    this.#chunks = new ChunkStore(store, this.#index, this.#data, {
      ...begun,
      run,
      scanned,
      hasBase: baseRoot !== '',
      suspects: new Set(options.evidence?.suspects),
      resumedBytes: begun.checkpoint.addedBytes,
      onScan: options.onScan,
      saveIfDue: () => this.#saveIfDue(),
    });
    // A restore or deduplication shares other ranges than before, and the data between them would match no chunk.
    this.takesShares = baseRoot !== '' || begun.earlier === undefined;
    this.position = position;
    this.#reached = position;
    this.#tree = tree;
    this.#last = run;
    this.#top = tree.top;
    this.#node = node;
    this.#base = base;
    this.#saved = { atMs: store.clock.monotonicMs(), position, packs: 0 };
  }

  /** Brings the index of chunks up to date. @param roots those of all trees in the repository */
  prepare(roots: readonly NodeRef[]): Promise<void> {
    return this.#step(async () => {
      await this.#index.prune(this.#treePacks, roots);
      await this.#chunks.scanIfDue();
    });
  }

  add(changes: readonly Change[]): Promise<void> {
    return this.#step(() => this.#add(changes));
  }

  async #step(work: () => Promise<void>): Promise<void> {
    assert(this.#isOpen, 'the transfer is open');
    this.#isOpen = false;
    await work().catch(this.#rethrow);
    this.#isOpen = true;
  }

  /** A damaged base must not stop all later backups. */
  readonly #rethrow = (thrown: unknown): never => {
    const error = this.store.failureOf(thrown);
    if (error.code !== 'EBADMSG' || this.begun.checkpoint.baseRoot === '') throw error;
    throw this.store.objects.failure(
      'ESTALE',
      `the base of the transfer is damaged: ${error.message}`,
      'Send a whole copy.',
    );
  };

  async #add(changes: readonly Change[]): Promise<void> {
    await this.store.pause();
    await this.#merging.below(Infinity);
    for (const change of changes) {
      this.#windows.add(change);
      if (this.#windows.isFull) await this.#advance(this.#windows.take(false));
    }
    if (!this.#isLate) return;
    await this.#drain(false);
    await this.#saveIfDue();
  }

  async #drain(isLast: boolean): Promise<void> {
    await this.#advance(this.#windows.take(isLast));
    await this.#advance(undefined);
  }

  /** Applies the waiting window, and lets the next one wait. */
  async #advance(next: Window | undefined): Promise<void> {
    const window = this.#waiting;
    this.#waiting = next;
    if (window === undefined) return;
    await this.store.pause();
    await this.#prefetch(window);
    await this.#chunks.lookUp(window);
    for (const { change, slices } of window.changes) {
      if (isContent(change)) await this.#addContent(change, slices);
      else this.#addStructure(change);
      this.#reached = positionAfter(this.#reached, change);
      const hasFilledPack = change.kind === 'data' && (await this.#data.room());
      if (hasFilledPack) this.#fullPacks++;
      if (hasFilledPack && this.#isCheckpointDue(this.#fullPacks)) {
        await this.#save(true);
      } else if (this.#isFull) {
        await this.#save(false);
      }
    }
    this.#windows.release(window);
  }

  async #saveIfDue(): Promise<void> {
    if (this.#isLate || this.#isFull) await this.#save(this.#isLate);
  }

  get #isLate(): boolean {
    return this.store.clock.monotonicMs() - this.#saved.atMs > limits.CHECKPOINT_MS;
  }

  get #isFull(): boolean {
    const count = this.#edits.rows.size + this.#edits.cleared.size;
    return count >= limits.EDITS_MAX || this.#edits.bytes >= limits.EDIT_BYTES_MAX || this.#index.isFull;
  }

  #isCheckpointDue(packs: number): boolean {
    const intervalMax = limits.CHECKPOINT_BYTES_MAX / limits.PACK_BYTES;
    const interval = Math.min(packs * limits.CHECKPOINT_SHARE, intervalMax);
    return packs - this.#saved.packs >= interval;
  }

  /** Fetches the leaves of the base that a window needs at once, instead of one after another. */
  async #prefetch({ changes, rewritten }: Window): Promise<void> {
    const keys = rewritten.map((file) => rows.filePieceKey(file, 0));
    let base = this.#base;
    for (const { change } of changes) {
      if (change.kind === 'node') base = change.base;
      else if (change.kind === 'keep') keys.push(rows.filePieceKey(base, change.offset + 1));
    }
    await inParallel(keys, limits.REQUESTS_MAX, async (key) => {
      await this.store.trees.page(this.begun.checkpoint.baseRoot, key, key);
    });
  }

  #refuse(what: string): never {
    throw this.store.objects.failure('EPROTO', `the changes of the transfer are inconsistent: ${what}`);
  }

  #addStructure(change: StructureChange): void {
    this.#endPiece();
    if (change.kind === 'xattr') {
      if (this.#node === 0) this.#refuse('an attribute has no file');
      return this.#edits.set(rowKey(this.#node, ROW.xattr, change.name), change.value?.toString('latin1'));
    }
    this.#node = 0;
    this.#base = 0;
    switch (change.kind) {
      case 'locate':
        if (change.place.kind !== 'top' || change.id === this.#top) return;
        throw this.store.objects.failure(
          'ESTALE',
          'the backup holds another directory than the base of the transfer',
          'Send a whole copy.',
        );
      case 'unlink':
        if (change.isGone && change.id !== 0) this.#clear(change.id, ROW.end);
        return this.#edits.set(rows.linkKey(change), undefined);
      case 'node':
        this.#clear(change.id, ROW.name);
        this.#node = change.id;
        this.#base = change.base;
        this.#size = change.attributes.size;
        if (change.hasLinks) this.#edits.set(rowKey(change.id, ROW.linked), '');
        if (change.place.kind === 'top') this.#top = change.id;
        else this.#link({ id: change.id, place: change.place });
        return this.#edits.set(rowKey(change.id, ROW.attributes), rows.encodeAttributes(change.attributes));
      case 'update':
        this.#node = change.id;
        return this.#edits.set(rowKey(change.id, ROW.attributes), rows.encodeAttributes(change.attributes));
      case 'link':
        this.#edits.set(rowKey(change.id, ROW.linked), '');
        return this.#link(change);
      case 'marker':
        return this.#link({ id: 0, place: change.place, deleted: change.deleted });
      case 'bucket':
        return this.#edits.set(rowKey(change.id, ROW.bucket), change.bucket && rows.encodeCarriedBucket(change.bucket));
    }
  }

  #link(link: rows.BackupLink): void {
    this.#edits.set(rows.linkKey(link), rows.encodeLink(link));
  }

  /** Removes the rows of the base's node up to a kind. */
  #clear(id: NodeId, end: number): void {
    const start = rowKey(id, ROW.attributes);
    if (this.begun.checkpoint.baseRoot !== '' && (end === ROW.end || !this.#edits.cleared.has(start))) {
      this.#edits.cleared.set(start, rowKey(id, end));
    }
  }

  async #addContent(change: ContentChange, slices: readonly Slice[]): Promise<void> {
    const { offset, bytes } = change;
    if (this.#node === 0 || offset < this.#reached.offset) this.#refuse('content is out of order');
    if (change.kind === 'share') return this.#addShared(change);
    if (change.kind === 'data') return this.#addData(offset, slices);
    if (change.kind === 'lost') return this.#addPiece({ offset, bytes, extent: undefined });
    if (this.#base === 0) this.#refuse('a file keeps content, but has no base');

    const from = rows.filePieceKey(this.#base, offset + 1);
    const to = rowKey(this.#base, ROW.content + 1);
    for await (const [key, value] of this.store.trees.rows(this.begun.checkpoint.baseRoot, from, to)) {
      const piece = rows.decodePiece(key, value);
      // A file that keeps all its content has the same chunks, so its pieces keep their epoch.
      if (bytes === this.#size && piece.offset + piece.bytes <= bytes) this.#addPiece(piece);
      else if (piece.offset < offset + bytes) this.#addPiece(rows.slicePiece(piece, offset, offset + bytes));
      if (piece.offset + piece.bytes >= offset + bytes) break;
      if (this.#isFull) await this.#save(false);
    }
  }

  #addData(start: number, slices: readonly Slice[]): void {
    let offset = start;
    for (const slice of slices) {
      for (const extent of this.#chunks.put(slice)) {
        this.#addPiece({ offset, bytes: extent.bytes, extent, epoch: this.#index.epoch });
        offset += extent.bytes;
      }
    }
  }

  async #addShared(change: ShareChange): Promise<void> {
    if (change.node === this.#node) this.#endPiece();
    for (let at = change.offset; at < change.offset + change.bytes;) {
      const piece = (await this.#shared.at(change, at)) ?? this.#refuse('a file shares data that the backup lacks');
      this.#addPiece(piece);
      at += piece.bytes;
      if (this.#isFull) await this.#save(false);
    }
  }

  #addPiece(piece: BackupFilePiece): void {
    const last = this.#piece;
    const next = piece.extent;
    if (last?.extent !== undefined && last.extent.pack === next?.pack) {
      const bytes = last.bytes + piece.bytes;
      if (last.offset + last.bytes === piece.offset && last.extent.offset + last.bytes === next.offset) {
        const epoch = last.epoch === piece.epoch ? last.epoch : undefined;
        this.#piece = { offset: last.offset, bytes, extent: { ...last.extent, bytes }, epoch };
        return;
      }
    }
    this.#endPiece();
    this.#piece = piece;
  }

  #endPiece(): void {
    if (this.#piece === undefined) return;
    this.#shared.add(this.#node, this.#piece);
    this.#edits.set(
      rows.filePieceKey(this.#node, this.#piece.offset + this.#piece.bytes),
      rows.encodePiece(this.#piece),
    );
    this.#piece = undefined;
  }

  /** Starts to merge the gathered rows, once the previous merge has ended. */
  async #save(isCheckpoint: boolean): Promise<void> {
    await this.#merging.below(1);
    this.#endPiece();
    const edits = this.#edits;
    const top = this.#top;
    const progress = { position: this.#reached, node: this.#node, base: this.#base, scanned: this.#chunks.scanned };
    this.#edits = new Edits();
    this.#shared.clear();
    if (!isCheckpoint) return this.#merging.add(this.#merge(edits, top));
    this.#saved = { atMs: this.store.clock.monotonicMs(), position: this.#reached, packs: this.#fullPacks };

    const steps = [() => this.#data.flush(), () => this.#merge(edits, top)];
    const appendCheckpoint = (): Promise<void> =>
      this.#append({
        checkpoint: { ...this.begun.checkpoint, ...progress, tree: this.#tree, addedBytes: this.#addedBytes },
      });
    const durable = inParallel(steps, steps.length, (step) => step());
    this.#merging.add(durable.then(appendCheckpoint));
  }

  #merge(edits: Edits, top: NodeId): Promise<void> {
    return this.#index.write(this.#treePacks, () => this.#mergeTree(edits, top));
  }

  async #mergeTree(edits: Edits, top: NodeId): Promise<void> {
    let { nodes, bytes } = this.#tree;
    this.#merges++;
    const merge = new TreeMerge(this.store, this.#treePacks, edits, (key, value, sign) => {
      if (rows.rowKind(key) === ROW.attributes) {
        nodes += sign;
        bytes += sign * rows.decodeFileSize(value);
      }
    });
    const root = await merge.into(this.#tree.root).catch(this.store.rethrow);
    await this.#treePacks.flush();
    this.#tree = { root, top, nodes, bytes };
  }

  get #addedBytes(): number {
    return this.begun.checkpoint.addedBytes + this.#data.uploadedBytes + this.#treePacks.uploadedBytes;
  }

  async #append(changed: Partial<RepositoryLogRecord>): Promise<void> {
    await this.store.log.append(this.#last, { ...this.begun.record, chunks: this.#index.saved, ...changed });
    this.#last++;
    if (this.#fullPacks >= (this.#laterRuns.length + 1) * (this.options.prefixPacks ?? limits.PREFIX_PACKS)) {
      this.#data.run = this.#last;
      this.#laterRuns.push(this.#data.run);
    }
  }

  async finish(onProgress?: (fraction: number) => void): Promise<RestorePoint> {
    assert(this.#isOpen, 'the transfer is open');
    this.#isOpen = false;
    return this.#finish(onProgress).catch(this.#rethrow);
  }

  async #finish(onProgress?: (fraction: number) => void): Promise<RestorePoint> {
    await this.#drain(true);
    if (this.#top === 0) this.#refuse('the tree has no top');
    const { accounts, definitions } = this.options;
    const { checkpoint, record } = this.begun;
    this.#endPiece();
    this.#node = ACCOUNTS;
    this.#edits.cleared.set(rowKey(ACCOUNTS, ROW.attributes), rowKey(ACCOUNTS, ROW.end));
    for (let at = 0; at < (definitions?.length ?? 0); at += limits.TREE_NODE_BYTES) {
      this.#edits.set(rows.definitionsKey(at), definitions?.toString('latin1', at, at + limits.TREE_NODE_BYTES));
    }
    if (accounts !== undefined && accounts.length > 0) {
      this.#addPiece({ offset: 0, bytes: accounts.length, extent: this.#treePacks.append(accounts) });
    }

    const steps = [() => this.#data.flush(), () => this.#save(false).then(() => this.#merging.below(1))];
    await inParallel(steps, steps.length, (step) => step());
    onProgress?.(0.5);
    await this.#confirmPacks();

    const retainedUntilSeconds = await retainPoint(
      this.store,
      this.#tree.root,
      this.begun.firstRun,
      this.begun.retainedUntilSeconds,
    );
    const point: PointManifest = {
      transfer: checkpoint.transfer,
      tree: this.#tree,
      finishedSeconds: this.store.clock.now().seconds,
      addedBytes: this.#addedBytes,
      hasAccounts: accounts !== undefined,
      paths: this.options.paths,
      exclusionsId: this.options.exclusionsId,
      unconfirmedSince: this.options.unconfirmedSince,
      retainedUntilSeconds,
    };
    // Each merge after the first has replaced nodes that no point needs.
    const hasGarbage = this.#merges > 1 || this.#index.replaced >= limits.GARBAGE_CHUNKS_MIN;
    const garbage = record.garbage === 'none' && hasGarbage ? 'expired' : record.garbage;
    await this.#append({ point, garbage, checkpoint: undefined, points: [...record.points, this.#last + 1] });
    onProgress?.(1);
    return manifestToPoint(this.#last, point);
  }

  /** The repository may have returned to an earlier state during the transfer. */
  async #confirmPacks(): Promise<void> {
    const { objects } = this.store;
    const prefix = packRunPrefix(this.begun.checkpoint.run);
    let listedBytes = (await bytesUnder(objects, prefix)) - this.begun.foundBytes;
    for (const run of this.#laterRuns) listedBytes += await bytesUnder(objects, packRunPrefix(run));
    if (listedBytes >= this.#data.uploadedBytes + this.#treePacks.uploadedBytes) return;
    // The sweep of another writer is the likelier cause.
    await this.store.log.assertLast(this.#last);
    throw objects.unlisted(`a pack in ${prefix}`);
  }

  async close(): Promise<void> {
    if (this.#isOpen) await this.#step(() => this.#drain(true)).catch(ignoreInCleanup);
    if (this.#isOpen && this.#reached !== this.#saved.position) await this.#save(true).catch(ignoreOptionalStep);
    this.#isOpen = false;
    await this.#merging.ended();
    await Promise.all([this.#data.abandon(), this.#treePacks.abandon()]);
  }
}
