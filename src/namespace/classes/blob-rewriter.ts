/**
 * Copies the used ranges of some blobs into one new blob of a class, and points their extents to it. A range that several extents share is
 * copied once, so copies, versions and snapshots still share it.
 *
 * The new blob is staged first. Bounded steps then replace each extent whose row has not changed, so a concurrent write wins. An old blob
 * is freed like any other (I5), once no index backup needs it (I14). A crash at any point loses and strands nothing (I10).
 */
import { Buffer } from 'node:buffer';
import { must } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import type { Pins } from '../../base/data/pins.js';
import { OperatingError } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { encodeExtent } from '../../index/schema/extent-row.js';
import type { Storage } from '../../storage/api/storage.js';
import type { KeptBlobs } from '../content/kept-blobs.js';
import type { BlobWriter } from '../content/blob-writer.js';
import type { Span } from '../content/saved-ranges.js';
import { abortWriteBack, stageBlob } from '../content/staged-blobs.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { exemptFromLocks } from '../transactions/lock-changes.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { locationOf, type BlobUser } from './blob-users.js';

export interface RewriterOptions {
  readonly metadataStore: MetadataStore;
  readonly storage: Storage;
  readonly writer: BlobWriter;
  readonly kept: KeptBlobs;
  readonly activeInodes: ActiveInodes;
  readonly pins: Pins;
  readonly clock: Clock;
  readonly epoch: number;
  readonly newWriteBackId: () => number;
}

/** The extents of one old blob that move together. */
export interface Source {
  readonly blob: BlobId;
  readonly users: readonly BlobUser[];
  /** The ranges of the blob that they cover, in order and apart from each other. */
  readonly spans: readonly Span[];
  readonly bytes: number;
}

export function sourceOf(blob: BlobId, unordered: readonly BlobUser[]): Source {
  const users = unordered.toSorted((a, b) => a.extent.blobOffset - b.extent.blobOffset);
  const spans: { start: number; end: number }[] = [];
  for (const { blobOffset: start, bytes } of users.map(({ extent }) => extent)) {
    const last = spans.at(-1);
    if (last !== undefined && start <= last.end) last.end = Math.max(last.end, start + bytes);
    else spans.push({ start, end: start + bytes });
  }
  return { blob, users, spans, bytes: spans.reduce((sum, { start, end }) => sum + end - start, 0) };
}

/** An extent, and the offset of its data in the new blob. */
interface Moved {
  readonly user: BlobUser;
  readonly blobOffset: number;
}

export interface Rewritten {
  /** The length of the extents that were replaced. Shared data counts once for each. */
  readonly extentBytes: number;
  /** The content of the new blob. */
  readonly blobBytes: number;
  /** Why a source could not be read. Its extents stay as they are. */
  readonly unreadable: string | undefined;
}

export class BlobRewriter {
  constructor(private readonly options: RewriterOptions) {}

  /**
   * @param sources together they must fit in a blob
   * @throws OperatingError if the blob cannot be stored with all of its shards; nothing has changed then
   */
  async rewrite(sources: readonly Source[], storageClass: number): Promise<Rewritten> {
    const { metadataStore, writer, epoch, clock, newWriteBackId } = this.options;
    const { parts, moved, blobBytes, unreadable } = await this.#readAll(sources);
    if (blobBytes === 0) return { extentBytes: 0, blobBytes, unreadable };
    const stored = await writer.gather(parts, storageClass);
    const { blob } = stored.location;
    const writeBackId = newWriteBackId();
    try {
      if (stored.missing.length > 0) throw new OperatingError('EIO', 'a disk went offline, so new blobs would lack shards');
      await metadataStore.change((change) => stageBlob(change, writeBackId, epoch, 0, blob));
    } catch (error) {
      await writer.abandon(stored);
      throw error;
    }
    let extentBytes = 0;
    try {
      for (let at = 0; at < moved.length; at += CHANGE_STEP_ROWS) {
        const step = moved.slice(at, at + CHANGE_STEP_ROWS);
        extentBytes += (await metadataStore.change((change) => this.#replace(change, blob, step))).value;
        await clock.yield();
      }
    } finally {
      await abortWriteBack(metadataStore, writeBackId, clock);
    }
    return { extentBytes, blobBytes, unreadable };
  }

  async #readAll(sources: readonly Source[]): Promise<{ parts: Buffer[]; moved: Moved[] } & Omit<Rewritten, 'extentBytes'>> {
    const parts: Buffer[] = [];
    const moved: Moved[] = [];
    let blobBytes = 0;
    let unreadable: string | undefined;
    for (const source of sources) {
      const data = await this.#read(source).catch((error: unknown) => {
        if (!(error instanceof OperatingError)) throw error;
        unreadable = `blob ${source.blob} cannot be read: ${error.message}`;
      });
      if (data === undefined) continue;
      let next = 0;
      for (const { start, end } of source.spans) {
        for (let user = source.users[next]; user !== undefined && user.extent.blobOffset < end; user = source.users[++next])
          moved.push({ user, blobOffset: blobBytes + user.extent.blobOffset - start });
        blobBytes += end - start;
      }
      parts.push(data);
    }
    return { parts, moved, blobBytes, unreadable };
  }

  /** Returns the spans joined together, or undefined if the blob is gone. One read is cheaper than many, even with the gaps. */
  async #read({ blob, spans }: Source): Promise<Buffer | undefined> {
    const { metadataStore, storage, pins } = this.options;
    const [first, last] = [must(spans[0], 'a source has extents'), must(spans.at(-1), 'a source has extents')];
    pins.pin(blob);
    try {
      const location = await locationOf(metadataStore, blob);
      if (location === undefined) return undefined;
      const data = Buffer.allocUnsafeSlow(last.end - first.start);
      await metadataStore.locations.read(storage, location, first.start, data);
      return first === last ? data : Buffer.concat(spans.map(({ start, end }) => data.subarray(start - first.start, end - first.start)));
    } finally {
      pins.unpin(blob);
    }
  }

  /** Returns the length of the extents that it has replaced. */
  async #replace(change: MetadataTransaction, blob: BlobId, step: readonly Moved[]): Promise<number> {
    exemptFromLocks(change, 'layout');
    let bytes = 0;
    for (const { user, blobOffset } of step) {
      const { key, value, ino, extent } = user;
      if ((await change.get(key))?.equals(value) !== true) continue;
      change.put(key, encodeExtent({ ...extent, blob, blobOffset }));
      change.addReferences(blob, 1);
      await this.options.kept.leave(change, extent.blob);
      change.onCommit(() => {
        const active = this.options.activeInodes.get(ino);
        if (active !== undefined) active.contentVersion++;
      });
      bytes += extent.bytes;
    }
    return bytes;
  }
}
