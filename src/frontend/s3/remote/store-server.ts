/**
 * The owner's side of one worker's object store. It runs the worker's calls, and keeps what the worker has open. When
 * the worker has ended, `close` releases all of that (I10). A worker's mistake with a handle or a range fails its call,
 * and does not end the owner.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Cancel } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { totalLength } from '../../../base/data/bytes.js';
import { crashOnBug, OperatingError, refuse, asOperatingError } from '../../../base/errors.js';
import type * as api from '../../../engine/namespace/api/object-store.js';
import { ObjectError, type ObjectRange } from '../../../engine/namespace/api/object-store.js';
import type { PinnedRange } from '../../../data/storage/api/direct.js';
import type { OtherPartitions, SourceStore } from '../api/partition.js';
import { withCondition } from '../calls/condition.js';
import type { WorkerChannel } from './channel.js';
import { packListing } from './packed-listing.js';
import type {
  Approved,
  BucketName,
  DraftContent,
  WorkerHandle,
  NewDraft,
  OpenedReader,
  Rechecked,
  StoreCalls,
  StoreNotices,
} from './protocol.js';
import { storedBytes } from './protocol.js';
import { SettingsFeed } from './settings.js';
import { viewSharedRange, type SharedMemoryRange, type Slabs } from './shared-memory.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** A new worker gets the accounts and buckets in messages of this many rows, each of which takes a few milliseconds. */
export const SETTINGS_ROWS_AT_A_TIME = 1000;

/** Copies a range of an object from the read cache into the buffers of a worker, in order. */
class ServedRange implements ObjectRange {
  readonly #reading = new Mutex();
  /** The rest of the last piece. */
  #rest: Uint8Array = new Uint8Array(0);
  #failure: OperatingError | undefined;

  constructor(private readonly pieces: AsyncGenerator<Uint8Array, void, undefined>) {}

  /** Calls may overlap. After a failure, all later ones fail too. @throws OperatingError */
  fill(target: Uint8Array): Promise<void> {
    return this.#reading.enqueue(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      try {
        for (let at = 0; at < target.length;) {
          if (this.#rest.length === 0) this.#rest = await this.#next();
          const bytes = Math.min(this.#rest.length, target.length - at);
          target.set(this.#rest.subarray(0, bytes), at);
          this.#rest = this.#rest.subarray(bytes);
          at += bytes;
        }
      } catch (thrown) {
        this.#failure = asOperatingError(thrown);
        throw this.#failure;
      }
    });
  }

  close(): Promise<void> {
    return this.#reading.enqueue(async () => {
      this.#failure ??= new OperatingError('EBADF', 'the range is closed');
      await this.pieces.return();
    });
  }

  async #next(): Promise<Uint8Array> {
    const piece = await this.pieces.next();
    if (piece.done === true) throw new OperatingError('EIO', 'the content does not have the announced length');
    return piece.value;
  }
}

export interface StoreServerOptions {
  readonly store: api.ObjectStore;
  readonly others?: OtherPartitions | undefined;
  readonly channel: Pick<
    WorkerChannel<StoreNotices>,
    'serve' | 'call' | 'notify' | 'sendSoon' | 'beforeSending' | 'close'
  >;
  readonly slabs: Slabs;
  /**
   * Returns the generation of the settings, which the caller raises at each change before it calls `settingsChanged`.
   */
  readonly generation: () => number;
}

type ContentCall =
  | 'open'
  | 'partsOfObject'
  | 'beginRange'
  | 'read'
  | 'draft'
  | 'append'
  | 'share'
  | 'put'
  | 'putPart'
  | 'listen'
  | 'release';
type DirectCall = 'appendFrom' | 'pinRange' | 'nextSpan' | 'readSpan';

interface HostedDraft {
  readonly draft: api.OwnDraft;
  readonly bytesMax: number;
}

const misused = (what: string): never => refuse('EPROTO', `a worker has ${what}`);

/** Makes a change only if the object has the metadata for which the worker has authorised it. */
async function ifApproved(
  approved: Approved,
  change: (check: api.MetadataCheck | undefined) => Promise<boolean>,
): Promise<Rechecked> {
  if (approved === 'any') return change(undefined);
  const refusal = new OperatingError('ESTALE', 'the metadata of the object has changed');
  let found: api.Metadata = new Map();
  try {
    return await change((metadata) => {
      found = metadata;
      if (!isDeepStrictEqual(found, approved)) throw refusal;
    });
  } catch (thrown) {
    if (thrown !== refusal) throw thrown;
    return found;
  }
}

export class StoreServer {
  readonly #options: StoreServerOptions;
  readonly #feed: SettingsFeed;
  /** The worker's limit on requests in flight bounds these. */
  readonly #drafts = new Map<WorkerHandle, HostedDraft>();
  readonly #readers = new Map<WorkerHandle, api.ObjectReader>();
  readonly #ranges = new Map<WorkerHandle, api.ObjectRange>();
  readonly #pinned = new Map<WorkerHandle, PinnedRange>();
  readonly #listeners = new Map<WorkerHandle, Cancel>();
  /** The readers of other partitions. Each holds a slot, for which a running `open` may wait. */
  readonly #foreign = new WeakSet<api.ObjectReader>();
  #isClosing = false;
  #hasChanges = true;
  /** Until the worker has had all settings it serves nothing, so they may arrive in parts. */
  #rowsMax = SETTINGS_ROWS_AT_A_TIME;

  constructor(options: StoreServerOptions) {
    this.#options = options;
    const { channel, store } = this.#options;
    this.#feed = new SettingsFeed(store);
    channel.serve<StoreCalls>({ ...this.#contentCalls(), ...this.#directCalls(), ...this.#plainCalls() });
    channel.beforeSending = () => this.#sendSettings();
    channel.sendSoon();
  }

  /** What the worker has open. */
  get handles(): number {
    return this.#drafts.size + this.#readers.size + this.#ranges.size + this.#pinned.size + this.#listeners.size;
  }

  settingsChanged(): void {
    this.#hasChanges = true;
    this.#options.channel.sendSoon();
  }

  /** A call that has started runs to its end, so a change is made entirely or not at all (I3). */
  async close(): Promise<void> {
    this.#isClosing = true;
    const ended = this.#options.channel.close();
    for (const [handle, reader] of this.#readers) {
      if (this.#foreign.has(reader)) await this.#release(handle);
    }
    await ended;
    for (const open of [this.#listeners, this.#ranges, this.#pinned, this.#drafts, this.#readers]) {
      for (const handle of open.keys()) await this.#release(handle);
    }
  }

  #sendSettings(): void {
    const { channel, generation } = this.#options;
    if (!this.#hasChanges) return;
    const change = this.#feed.next(generation(), this.#rowsMax);
    channel.notify('settings', change);
    if (change.generation === undefined) {
      queueMicrotask(() => channel.sendSoon());
    } else {
      this.#hasChanges = false;
      this.#rowsMax = Infinity;
    }
  }

  /** @throws ObjectError NoSuchBucket */
  #bucket(named: BucketName, found = this.#options.store.buckets.get(named[0])): api.Bucket {
    const [name, directory, owner, requester] = named;
    if (found?.directory !== directory || found.owner !== owner) {
      throw new ObjectError('NoSuchBucket', `there is no bucket "${name}"`);
    }
    return requester === undefined ? found : { ...found, requester };
  }

  #onSource<T>(named: BucketName, read: (store: SourceStore, bucket: api.Bucket) => Promise<T>): Promise<T> {
    const { store, others } = this.#options;
    if (named[4] !== true || others === undefined) return read(store, this.#bucket(named));
    return others.source(named[0]).then((source) => read(source?.store ?? store, this.#bucket(named, source?.bucket)));
  }

  async #release(handle: WorkerHandle): Promise<void> {
    const open =
      this.#drafts.get(handle)?.draft ??
      this.#readers.get(handle) ??
      this.#ranges.get(handle) ??
      this.#pinned.get(handle);
    this.#listeners.get(handle)?.();
    for (const table of [this.#drafts, this.#readers, this.#ranges, this.#pinned, this.#listeners]) {
      table.delete(handle);
    }
    await open?.close().catch(ignoreInCleanup);
  }

  #reader(handle: WorkerHandle, start = 0, end = 0): api.ObjectReader {
    const reader = this.#readers.get(handle) ?? misused('used a reader that is not open');
    const exists =
      Number.isInteger(start) && Number.isInteger(end) && start >= 0 && start <= end && end <= storedBytes(reader.info);
    return exists ? reader : misused('asked for bytes that an object lacks');
  }

  #draft(handle: WorkerHandle): HostedDraft {
    return this.#drafts.get(handle) ?? misused('used a draft that is not open');
  }

  async #newDraft([bucket, key, bytes, ...rest]: NewDraft): Promise<HostedDraft> {
    return {
      draft: await this.#options.store.draft(this.#bucket(bucket), key, bytes, ...rest),
      bytesMax: bytes ?? Infinity,
    };
  }

  #contentAt({ draft, bytesMax }: HostedDraft, places: readonly SharedMemoryRange[]): Uint8Array[] {
    const { slabs, store } = this.#options;
    const blobs = places.map((place) => viewSharedRange(slabs, place));
    const areBlobs = blobs.every(({ length }) => length > 0 && length <= store.blobBytesMax);
    const fits = areBlobs && draft.size + totalLength(blobs) <= bytesMax;
    return fits ? blobs : misused('sent content that does not fit its draft');
  }

  async #publish<T>([given, last]: DraftContent, publish: (draft: api.Draft) => Promise<T>): Promise<T> {
    const hosted = typeof given === 'number' ? this.#draft(given) : await this.#newDraft(given);
    if (typeof given === 'number') this.#drafts.delete(given);
    try {
      const [rest] = last === undefined ? [] : this.#contentAt(hosted, [last]);
      if (rest !== undefined) await hosted.draft.appendLast(rest);
      return await publish(hosted.draft);
    } finally {
      await hosted.draft.close();
    }
  }

  async #open(
    reader: api.ObjectReader,
    handle: WorkerHandle,
    wanted: 'handle' | 'info' | SharedMemoryRange,
  ): Promise<OpenedReader> {
    const { info } = reader;
    let left: OpenedReader['left'] = 'handle';
    // The parts of a multipart object must be read from the same version.
    if (info.upload === 0 && wanted === 'info') {
      left = 'none';
    } else if (info.upload === 0 && typeof wanted === 'object' && storedBytes(info) <= wanted[1]) {
      try {
        const target = viewSharedRange(this.#options.slabs, wanted);
        let at = 0;
        for await (const piece of reader.read(0, storedBytes(info))) {
          at += piece.length;
          target.set(piece, at - piece.length);
        }
        left = 'content';
      } catch (thrown) {
        // The request may not need the content, or may be refused. Otherwise its own read fails.
        crashOnBug(thrown);
      }
    }
    if (left === 'handle' && !this.#isClosing) this.#readers.set(handle, reader);
    else await reader.close();
    return { info, left, canPin: left === 'handle' && reader.pinRange !== undefined };
  }

  /** The calls that use handles or shared memory. */
  #contentCalls(): Pick<StoreCalls, ContentCall> {
    const { store, slabs, channel } = this.#options;
    return {
      open: async (named, key, version, handle, wanted) => {
        const reader = await this.#onSource(named, (source, bucket) => source.open(bucket, key, version));
        if (reader !== undefined && named[4] === true) this.#foreign.add(reader);
        return reader && this.#open(reader, handle, wanted);
      },
      partsOfObject: (reader) => this.#reader(reader).parts(),
      beginRange: (handle, range, start, end, isDirect) => {
        const reader = this.#reader(handle, start, end);
        this.#ranges.set(
          range,
          (isDirect === true ? reader.readDirectly?.(start, end) : undefined) ??
            new ServedRange(reader.read(start, end)),
        );
      },
      read: (range, into) =>
        (this.#ranges.get(range) ?? misused('read a range that is not open')).fill(viewSharedRange(slabs, into)),
      draft: async (handle, wanted) => void this.#drafts.set(handle, await this.#newDraft(wanted)),
      append: (handle, blobs) => {
        const hosted = this.#draft(handle);
        return hosted.draft.appendRun(this.#contentAt(hosted, blobs));
      },
      share: (draft, reader, start, end) =>
        this.#draft(draft).draft.share(this.#reader(reader, start, end), start, end),
      put: (bucket, key, content, options) =>
        this.#publish(content, (draft) => store.put(this.#bucket(bucket), key, draft, withCondition(options))),
      putPart: (bucket, name, content, part) =>
        this.#publish(content, (draft) => store.uploads.putPart(this.#bucket(bucket), name, draft, part)),
      listen: async (bucket, handle, requester) => {
        this.#listeners.set(
          handle,
          await store.outbox.listen(
            bucket && this.#bucket(bucket),
            (event) => channel.notify('event', handle, event),
            requester,
          ),
        );
      },
      release: (handle) => this.#release(handle),
    };
  }

  /** The calls for content that another node transfers. */
  #directCalls(): Pick<StoreCalls, DirectCall> {
    const { slabs, channel } = this.#options;
    const pinned = (range: WorkerHandle): PinnedRange =>
      this.#pinned.get(range) ?? misused('read a range that is not open');
    return {
      appendFrom: async (handle, length) => {
        const { draft, bytesMax } = this.#draft(handle);
        if (!Number.isInteger(length) || length <= 0 || draft.size + length > bytesMax) {
          misused('offered content that does not fit its draft');
        }
        const stored = draft.appendFrom?.({
          length,
          encode: (recipe) => channel.call('encodeBlob', handle, recipe),
          write: (places) => channel.call('writeBlob', handle, places),
        });
        return stored ?? false;
      },
      pinRange: (reader, range, start, end) =>
        void this.#pinned.set(
          range,
          this.#reader(reader, start, end).pinRange?.(start, end) ?? misused('pinned an object of another pool'),
        ),
      nextSpan: (range, bytesMax) => pinned(range).next(bytesMax),
      readSpan: (range, offset, into) => pinned(range).read(offset, viewSharedRange(slabs, into)),
    };
  }

  #plainCalls(): Omit<StoreCalls, ContentCall | DirectCall> {
    const { store, others } = this.#options;
    const { buckets, uploads, versions, outbox } = store;
    return {
      settled: () => store.settled(),
      checkWritable: () => store.checkWritable(),
      space: () => store.space(),
      isInMirror: (bucket, key) => store.isInMirror(this.#bucket(bucket), key),
      head: (named, key, version) => this.#onSource(named, (source, bucket) => source.head(bucket, key, version)),
      bySourceId: (named, key, id) =>
        this.#onSource(named, (source, bucket) => source.versions.bySourceId(bucket, key, id)),
      marker: (named, key, version) =>
        this.#onSource(named, (source, bucket) => source.versions.marker(bucket, key, version)),
      list: async (bucket, options) => packListing(await store.list(this.#bucket(bucket), options)),
      delete: (bucket, key, options) => store.delete(this.#bucket(bucket), key, withCondition(options)),
      updateMetadata: (bucket, key, changes, version, approved, cause) =>
        ifApproved(approved, (check) =>
          store.updateMetadata(this.#bucket(bucket), key, changes, version, check, cause),
        ),
      lock: (bucket, key, change, version, approved, cause) =>
        ifApproved(approved, (check) => versions.lock(this.#bucket(bucket), key, change, version, check, cause)),
      listVersions: (bucket, options) => versions.list(this.#bucket(bucket), options),
      versionsOf: (bucket, ...rest) => versions.of(this.#bucket(bucket), ...rest),
      createUpload: (bucket, upload) => uploads.create(this.#bucket(bucket), upload),
      getUpload: (bucket, name) => uploads.get(this.#bucket(bucket), name),
      listUploads: (bucket, options) => uploads.list(this.#bucket(bucket), options),
      partsOfUpload: (bucket, ...rest) => uploads.parts(this.#bucket(bucket), ...rest),
      usageOfUpload: (upload) => uploads.usage(upload),
      abortUpload: (bucket, name) => uploads.abort(this.#bucket(bucket), name),
      completeUpload: (bucket, name, parts, options, trailer) =>
        uploads.complete(this.#bucket(bucket), name, parts, withCondition(options), trailer),
      createBucket: (bucket) => buckets.create(bucket),
      deleteBucket: (bucket, keepFiles) => buckets.delete(this.#bucket(bucket), keepFiles),
      configureBucket: (bucket, name, value) => buckets.configure(this.#bucket(bucket), name, value),
      setVersioning: (bucket, change) => buckets.setVersioning(this.#bucket(bucket), change),
      // The rest of a target holds its secrets.
      targets: () =>
        outbox.targets().map(({ name, buckets: allowed, destination }) => ({ name, buckets: allowed, destination })),
      setRules: (bucket, rules) => outbox.setRules(this.#bucket(bucket), () => rules),
      enableOutbox: () => outbox.enable(),
      replicationStatus: (bucket, key, version) => outbox.replicationStatus(this.#bucket(bucket), key, version),
      othersExist: async () => (await others?.exist()) ?? false,
      otherBuckets: async () => (await others?.buckets()) ?? [],
      otherBucket: async (name) => (await others?.source(name))?.bucket,
    };
  }
}
