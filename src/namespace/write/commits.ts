/**
 * Commits: a layer becomes the file's content. What is still in memory is stored (small runs ride in the transaction), then one transaction puts
 * the extents, the length and the times, and ends the upload (I2, I3). Only a commit that would not fit into one log entry is cut into several, each
 * of them a version that could as well have been committed had the writes come in another order.
 *
 *   frozen ──parts settled, runs stored──▶ prepared ──transaction──▶ committed
 *      └────────────any failure──────────────┴──▶ poisoned
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../base/assert.js';
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { allSettled, asOperatingError } from '../../base/errors.js';
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS, COMMIT_INLINE_BYTES_MAX } from '../../base/limits.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { sliceExtent } from '../../index/schema/extent-row.js';
import { changedInode, type InodeRow } from '../../index/schema/inode-row.js';
import { extentRange, packableKey } from '../../index/schema/tables.js';
import { encodeNumber } from '../../index/schema/work-rows.js';
import type { Storage, StoredBlob } from '../../storage/api/storage.js';
import type { BlobWriter } from '../content/blob-writer.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { clearRange, cutContent, dropContent, putExtent, type Step as Cleared, cutStep } from '../content/content.js';
import type { FreshExtent, FreshFile } from '../packing/fresh-files.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { ChunkMemory } from '../inodes/memory.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { withWriteBuffer } from '../inodes/active-inode.js';
import { abortWriteBack, dropStagedBlobs } from '../content/staged-blobs.js';
import type { Unsaved } from '../inodes/unsaved.js';
import { PACK_EXTENT_BYTES_MIN, YIELD_EXTENTS } from '../limits.js';
import type { WriteBack } from './write-back.js';

/** Dirty bytes that lie side by side in one window. */
interface Stretch {
  readonly start: number;
  end: number;
  readonly parts: Buffer[];
}

/** A blob that is being stored, and what is in it. */
interface Stores {
  readonly stretches: readonly Stretch[];
  readonly stored: Promise<StoredBlob>;
}

/** Extents to come, in order, and the blobs that are only for them. */
interface Prepared {
  readonly extents: Extent[];
  readonly blobs: StoredBlob[];
  readonly packableBytes: number;
}

/** Where the next step of a commit goes on. */
interface Cursor {
  readonly index: number;
  readonly offset: number;
}

/** A layer on its way. */
interface Run {
  readonly active: ActiveInode;
  readonly writeBuffer: WriteBuffer;
  /** Of the node, when it began. */
  readonly sequence: number;
  readonly leavingBytes: number;
  prepared: Prepared | undefined;
}

/** How a step of a commit ended. */
interface Stepped {
  readonly next: Cursor | undefined;
  /** Parts of the upload are still there. */
  readonly partsLeft: boolean;
  /** The inode is gone, or the layer is dead. */
  readonly gone: boolean;
}

/** What a step of a commit has come to. */
interface Step {
  readonly row: InodeRow;
  index: number;
  offset: number;
  size: number;
  allocatedBytes: number;
  fresh: FreshExtent[];
  /** Where inline extents may begin now. */
  inline: number[];
}

/** What a pack could hold of an inline extent. */
function packable(bytes: number): number {
  return bytes > PACK_EXTENT_BYTES_MIN ? bytes : 0;
}

export interface CommitterOptions {
  readonly metadataStore: MetadataStore;
  /** Lets others have their turn between the steps of what is long. */
  readonly clock: Pick<Clock, 'yield'>;
  readonly storage: Storage;
  readonly writer: BlobWriter;
  readonly writeBack: WriteBack;
  readonly memory: ChunkMemory;
  readonly unsaved: Unsaved;
  /** Inline bytes were committed that a pack could hold. `file`: they are all that the file has of the kind. Called among the effects of the commit. */
  readonly onPackable: (bytes: number, file?: FreshFile) => void;
  /** After a step of a commit inline extents may begin there. Called among its effects. */
  readonly onInline: (ino: number, offsets: readonly number[]) => void;
  /** A commit is over. */
  readonly onSettled: (active: ActiveInode) => void;
}

export class Committer {
  readonly #options: CommitterOptions;
  /** Cuts that an error interrupted: what they left must go before the file grows again. */
  readonly #unfinishedCuts = new Map<number, number>();

  constructor(options: CommitterOptions) {
    this.#options = options;
  }

  /** Commits everything written to the node before this call, or it is lost and told to its handles. Neither throws nor rejects. */
  commit(active: ActiveInode): Promise<void> | undefined {
    return this.#commitUpTo(active, active.sequence);
  }

  #commitUpTo(active: ActiveInode, target: number): Promise<void> | undefined {
    while (active.settledSequence < target) {
      if (active.commitDone === undefined && active.current === undefined) return undefined;
      const done = active.commitDone ?? this.#begin(active);
      if (done !== undefined) return done.then(() => this.#commitUpTo(active, target));
    }
    return undefined;
  }

  /** Undefined: it is over already. */
  #begin(active: ActiveInode): Promise<void> | undefined {
    const { writeBack, memory, onSettled } = this.#options;
    const { sequence } = active;
    const writeBuffer = writeBack.freeze(active);
    const leavingBytes = writeBuffer.dirtyMemoryBytes();
    memory.budget.leaving(leavingBytes);
    const run: Run = { active, writeBuffer, sequence, leavingBytes, prepared: undefined };
    let running: Awaitable<void> = undefined;
    try {
      running = this.#commit(run);
    } catch (error) {
      writeBack.poison(active, writeBuffer, asOperatingError(error));
    }
    const ending = running instanceof Promise ? this.#endLater(run, running) : this.#end(run);
    if (ending === undefined) onSettled(active);
    else
      active.commitDone = ending.finally(() => {
        active.commitDone = undefined;
        onSettled(active);
      });
    return active.commitDone;
  }

  #commit(run: Run): Awaitable<void> {
    const { active, writeBuffer } = run;
    this.#options.writeBack.staleSizes.committing(active, writeBuffer);
    return writeBuffer.parts.length > 0 ? this.#commitBehindParts(run) : this.#commitStored(run);
  }

  async #commitBehindParts(run: Run): Promise<void> {
    for (const chunk of run.writeBuffer.parts) await chunk.settled;
    await this.#commitStored(run);
  }

  #commitStored(run: Run): Awaitable<void> {
    const { active, writeBuffer } = run;
    if (writeBuffer.dead) return;
    return when(this.#prepare(writeBuffer), (prepared) => {
      run.prepared = prepared;
      if (writeBuffer.dead) return;
      return this.#apply(active, writeBuffer, prepared);
    });
  }

  async #endLater(run: Run, running: Promise<void>): Promise<void> {
    try {
      await running;
    } catch (error) {
      this.#options.writeBack.poison(run.active, run.writeBuffer, asOperatingError(error));
    }
    await this.#end(run);
  }

  #end({ active, writeBuffer, sequence, leavingBytes, prepared }: Run): Promise<void> | undefined {
    if (active.committing === writeBuffer) active.committing = undefined;
    active.settledSequence = active.current === undefined ? active.sequence : Math.max(active.settledSequence, sequence);
    this.#options.memory.budget.left(leavingBytes);
    this.#options.writeBack.unreserve(writeBuffer);
    // In this order, as this process may end in between: what the layer cut must not be cut again once it is forgotten what it wrote.
    if (!writeBuffer.dead) this.#options.unsaved.changed(active);
    this.#options.unsaved.ended(writeBuffer);
    this.#options.unsaved.settled(active);
    writeBuffer.close();
    return writeBuffer.dead ? this.#abandon(prepared) : undefined;
  }

  /** Blobs of a dead layer go to the collector. */
  async #abandon(prepared: Prepared | undefined): Promise<void> {
    for (const stored of prepared?.blobs ?? []) await this.#options.writer.abandon(stored);
  }

  /** Stores what is in memory. */
  #prepare(writeBuffer: WriteBuffer): Awaitable<Prepared> {
    return this.#prepareSmall(writeBuffer) ?? this.#prepareAny(writeBuffer);
  }

  /** As a small file mostly is: a few bytes in one piece, which ride in the transaction. */
  #prepareSmall({ ranges }: WriteBuffer): Prepared | undefined {
    const [only] = ranges.ranges;
    if (only === undefined || ranges.size > 1 || only.value.buffer === undefined) return undefined;
    const { start, end, value: chunk } = only;
    const bytes = end - start;
    if (chunk.stored !== undefined || bytes >= this.#options.storage.smallBytesMax || bytes > COMMIT_INLINE_BYTES_MAX) return undefined;
    const data = only.value.buffer.subarray(start - chunk.base, end - chunk.base);
    return { extents: [{ kind: 'inline', offset: start, bytes, data }], blobs: [], packableBytes: packable(bytes) };
  }

  #prepareAny(writeBuffer: WriteBuffer): Awaitable<Prepared> {
    const { storage } = this.#options;
    const extents: Extent[] = [];
    const small: Stretch[] = [];
    const stores: Stores[] = [];
    for (const stretch of this.#stretches(writeBuffer, extents)) {
      if (stretch.end - stretch.start < storage.smallBytesMax) small.push(stretch);
      else stores.push({ stretches: [stretch], stored: this.#storeStretches([stretch]) });
    }
    const inline = this.#gatherSmall(small, stores);
    let packableBytes = 0;
    for (const { start, parts } of inline) {
      // A view is enough: rows are encoded before the layer gives its memory back.
      const data = parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts);
      packableBytes += packable(data.length);
      extents.push({ kind: 'inline', offset: start, bytes: data.length, data });
    }
    return when(stores.length === 0 ? [] : this.#stored(stores, extents), (blobs) => {
      extents.sort((a, b) => a.offset - b.offset);
      return { extents, blobs, packableBytes };
    });
  }

  /** Waits for blobs that are being stored, and gives the extents that are in them to `extents`. */
  async #stored(stores: readonly Stores[], extents: Extent[]): Promise<StoredBlob[]> {
    // All of them settle before anything else happens to their memory.
    const settled = await allSettled(stores.map(({ stored }) => stored));
    const blobs: StoredBlob[] = [];
    let failure: Error | undefined;
    settled.forEach((result, at) => {
      if (result.status === 'rejected') {
        failure ??= asOperatingError(result.reason);
        return;
      }
      blobs.push(result.value);
      let blobOffset = 0;
      for (const { start, end } of stores[at]?.stretches ?? []) {
        const bytes = end - start;
        extents.push({ kind: 'blob', offset: start, bytes, blob: result.value.location.blob, blobOffset });
        blobOffset += bytes;
      }
    });
    if (failure !== undefined) {
      for (const stored of blobs) await this.#options.writer.abandon(stored);
      throw failure;
    }
    return blobs;
  }

  /** Dirty stretches of a layer. Parts that are stored already go to `extents`. */
  #stretches(writeBuffer: WriteBuffer, extents: Extent[]): Stretch[] {
    const stretches: Stretch[] = [];
    const { windowBytes } = this.#options.memory;
    for (const { start, end, value: chunk } of writeBuffer.ranges.ranges) {
      if (chunk.stored !== undefined) {
        const { blob } = chunk.stored.location;
        extents.push({ kind: 'blob', offset: start, bytes: end - start, blob, blobOffset: start - chunk.base });
        continue;
      }
      assert(chunk.buffer !== undefined, 'dirty bytes without memory');
      const bytes = chunk.buffer.subarray(start - chunk.base, end - chunk.base);
      const last = stretches.at(-1);
      if (last !== undefined && last.end === start && start % windowBytes !== 0) {
        last.end = end;
        last.parts.push(bytes);
      } else stretches.push({ start, end, parts: [bytes] });
    }
    return stretches;
  }

  #storeStretches(stretches: readonly Stretch[]): Promise<StoredBlob> {
    const parts = stretches.flatMap((stretch) => stretch.parts);
    const only = parts[0];
    return parts.length === 1 && only !== undefined ? this.#options.writer.store(only) : this.#options.writer.gather(parts);
  }

  /** Gathers small stretches into blobs when they are too many to ride along. Returns those that do ride. */
  #gatherSmall(small: Stretch[], stores: Stores[]): Stretch[] {
    const { storage } = this.#options;
    const bytes = small.reduce((sum, { start, end }) => sum + end - start, 0);
    if (bytes <= COMMIT_INLINE_BYTES_MAX) return small;
    let group: Stretch[] = [];
    let groupBytes = 0;
    const inline: Stretch[] = [];
    const close = (): void => {
      if (groupBytes >= storage.smallBytesMax) stores.push({ stretches: group, stored: this.#storeStretches(group) });
      else inline.push(...group);
      group = [];
      groupBytes = 0;
    };
    for (const stretch of small) {
      const stretchBytes = stretch.end - stretch.start;
      if (groupBytes + stretchBytes > storage.blobBytesMax) close();
      group.push(stretch);
      groupBytes += stretchBytes;
    }
    close();
    return inline;
  }

  /** The swap. */
  #apply(active: ActiveInode, writeBuffer: WriteBuffer, prepared: Prepared): Awaitable<void> {
    const { cutOffset } = writeBuffer;
    const cuts = cutOffset > 0 && cutOffset < active.row.size;
    const cut = cuts || this.#unfinishedCuts.has(active.ino) ? this.#cutLong(active, cuts ? cutOffset : undefined) : undefined;
    return when(cut, () =>
      when(this.#applyStep(active, writeBuffer, prepared, undefined), (stepped) =>
        stepped.next === undefined && !stepped.partsLeft ? undefined : this.#applyRest(active, writeBuffer, prepared, stepped),
      ),
    );
  }

  async #applyRest(active: ActiveInode, writeBuffer: WriteBuffer, prepared: Prepared, first: Stepped): Promise<void> {
    let stepped = first;
    while (stepped.next !== undefined) {
      await this.#options.clock.yield();
      stepped = await this.#applyStep(active, writeBuffer, prepared, stepped.next);
    }
    const { metadataStore, clock } = this.#options;
    if (stepped.partsLeft && writeBuffer.writeBackId !== undefined) await abortWriteBack(metadataStore, writeBuffer.writeBackId, clock);
  }

  /** @param from undefined: the first step, with what the layer cut off */
  #applyStep(active: ActiveInode, writeBuffer: WriteBuffer, prepared: Prepared, from: Cursor | undefined): Awaitable<Stepped> {
    const changed = this.#options.metadataStore.change((change) =>
      when(change.inode(active.ino), (row) => {
        if (row === undefined || writeBuffer.dead) return { next: undefined, partsLeft: true, gone: true };
        const shortened = from === undefined && writeBuffer.cutOffset < row.size ? this.#shortened(change, writeBuffer, row) : row;
        return when(shortened, (now) => this.#step(change, active, writeBuffer, prepared, from, now));
      }),
    );
    return when(changed, ({ value, position }) => {
      if (position > 0) active.position = position;
      if (value.gone) writeBuffer.dead = true;
      return value;
    });
  }

  /** The row after what the layer cut off. A content that is cut to nothing is replaced by a new, empty one. */
  #shortened(change: MetadataTransaction, writeBuffer: WriteBuffer, row: InodeRow): Awaitable<InodeRow> {
    const { cutOffset } = writeBuffer;
    if (cutOffset === 0)
      return when(dropContent(change, row), () =>
        changedInode(row, { size: 0, allocatedBytes: 0, generation: row.allocatedBytes === 0 ? row.generation : row.generation + 1 }),
      );
    return when(cutContent(change, row, cutOffset), ({ droppedBytes, reached }) => {
      assert(reached === Infinity, 'a long cut was not made before');
      change.count(0, -droppedBytes);
      return changedInode(row, { size: cutOffset, allocatedBytes: row.allocatedBytes - droppedBytes });
    });
  }

  /** Puts extents from `from` on, as many as one step takes; `next` is where the next step goes on, undefined after the last one. */
  #step(
    change: MetadataTransaction,
    active: ActiveInode,
    writeBuffer: WriteBuffer,
    prepared: Prepared,
    from: Cursor | undefined,
    row: InodeRow,
  ): Awaitable<Stepped> {
    const { index, offset } = from ?? { index: 0, offset: prepared.extents[0]?.offset ?? 0 };
    const { size, allocatedBytes } = row;
    const step: Step = { row, index, offset, size, allocatedBytes, fresh: [], inline: [] };
    return when(this.#putExtents(change, active, prepared, step), () => {
      // While others had their turn: nothing of it commits.
      if (writeBuffer.dead) throw must(active.lastError, 'a poisoned upload has its reason');
      const next = step.index < prepared.extents.length ? { index: step.index, offset: step.offset } : undefined;
      this.#putRow(change, writeBuffer, prepared, step, next === undefined);
      change.onCommit(() => {
        // Counted from now on, and neither twice nor not at all: others write while this waits for its turn, or for room in the log.
        this.#options.writeBack.unreserve(writeBuffer);
        active.contentVersion++;
        if (next === undefined && active.committing === writeBuffer) active.committing = undefined;
      });
      const dropped = next === undefined && writeBuffer.writeBackId !== undefined ? dropStagedBlobs(change, writeBuffer.writeBackId) : true;
      return when(dropped, (all) => ({ next, partsLeft: !all, gone: false }));
    });
  }

  /** @param puts of this step before */
  #putExtents(change: MetadataTransaction, active: ActiveInode, prepared: Prepared, step: Step, puts = 0): Awaitable<void> {
    const { extents } = prepared;
    for (let done = puts; step.index < extents.length; done++) {
      const extent = extents[step.index];
      assert(extent !== undefined && step.offset >= extent.offset, 'cursor behind its extent');
      if (done >= CHANGE_STEP_ROWS * 4 || (done > 0 && change.entryBytes > CHANGE_STEP_BYTES)) return;
      // Others have their turn while the transaction stays open: a commit is one of them (I3).
      if (done > puts && done % YIELD_EXTENTS === 0)
        return this.#options.clock.yield().then(() => this.#putExtents(change, active, prepared, step, done));
      // Nothing lies behind the end of a content.
      const end = extent.offset + extent.bytes;
      const cleared = step.offset >= step.size ? undefined : clearRange(change, step.row, step.offset, end, active.writesAnew);
      if (cleared instanceof Promise)
        return cleared.then((later) => {
          this.#putExtent(change, active, extents, step, later);
          return this.#putExtents(change, active, prepared, step, done + 1);
        });
      this.#putExtent(change, active, extents, step, cleared);
    }
  }

  /** @param cleared what made room for it, as far as there is room now */
  #putExtent(change: MetadataTransaction, active: ActiveInode, extents: readonly Extent[], step: Step, cleared: Cleared | undefined): void {
    const { offset, row } = step;
    const extent = must(extents[step.index], 'the step goes on');
    const end = extent.offset + extent.bytes;
    const { droppedBytes, reached } = cleared ?? { droppedBytes: 0, reached: end };
    active.writesAnew = cleared?.anew === true;
    if (extent.kind === 'blob' && this.#options.metadataStore.locations.expected(extent.blob) !== undefined)
      change.registerBlob(extent.blob);
    putExtent(change, row, sliceExtent(extent, offset, reached));
    const fresh = extent.kind === 'inline' && extent.bytes > PACK_EXTENT_BYTES_MIN ? [{ offset, bytes: reached - offset }] : [];
    // And what is left of one that it lies in the middle of.
    const inline = [offset, reached];
    if (step.inline.length === 0) {
      // Most steps put one extent, and a list that grows by a push has room for sixteen more.
      step.fresh = fresh;
      step.inline = inline;
    } else {
      step.fresh.push(...fresh);
      step.inline.push(...inline);
    }
    step.allocatedBytes += reached - offset - droppedBytes;
    step.size = Math.max(step.size, reached);
    step.offset = reached === end ? (extents[++step.index]?.offset ?? end) : reached;
  }

  #putRow(change: MetadataTransaction, writeBuffer: WriteBuffer, { packableBytes }: Prepared, step: Step, last: boolean): void {
    const { row, size, allocatedBytes, fresh, inline } = step;
    const { ino, generation } = row;
    change.count(0, allocatedBytes - row.allocatedBytes);
    change.putInode(withWriteBuffer(row, writeBuffer, { size: last ? writeBuffer.size : size, allocatedBytes }));
    if (packableBytes > 0) change.tx.put(packableKey(ino), encodeNumber(0));
    const bytes = fresh.reduce((sum, extent) => sum + extent.bytes, 0);
    const whole = row.allocatedBytes === 0 ? { ino, generation, extents: fresh, bytes } : undefined;
    change.onCommit(() => {
      this.#options.onInline(ino, inline);
      if (last && packableBytes > 0) this.#options.onPackable(packableBytes, whole);
    });
  }

  /** A cut that takes more extents than one transaction drops goes first, in steps that a crash may interrupt (`finishCuts`). */
  async #cutLong(active: ActiveInode, cutOffset: number | undefined): Promise<void> {
    const { metadataStore, clock } = this.#options;
    const { ino } = active;
    const { generation } = active.row;
    let offset = this.#unfinishedCuts.get(ino);
    if (cutOffset !== undefined) {
      const rows = await metadataStore.index.scan(extentRange(ino, generation, cutOffset, undefined, CHANGE_STEP_ROWS));
      if (rows.length === CHANGE_STEP_ROWS) offset = Math.min(offset ?? Infinity, cutOffset);
    }
    if (offset === undefined) return;
    const from = offset;
    this.#unfinishedCuts.set(ino, from);
    for (let done = false; !done;) {
      const step = await metadataStore.change((change) => {
        change.onCommit(() => {
          active.contentVersion++;
        });
        return cutStep(change, ino, from);
      });
      if (step.position > 0) active.position = step.position;
      done = step.value;
      if (!done) await clock.yield();
    }
    this.#unfinishedCuts.delete(ino);
  }
}
