/**
 * Stores the small objects of concurrent uploads in one blob, where each shard costs a request to a store. An object
 * waits only while other such blobs are being written. Its extent is then like that of a packed file, so the repacker
 * reclaims the space of those that are deleted (I18).
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { allSettled } from '../../base/errors.js';
import type { Storage } from '../../data/storage/api/storage.js';
import type { NamespaceDependencies } from '../namespace/dependencies.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { ignoreOptionalStep } from '../../base/expected-errors.js';

/** On stores, an object of up to this share of a blob may share its blob with others. */
const SHARED_OBJECT_SHARE = 1 / 16;
/** The objects in such a blob. One transaction creates the inodes of all. */
const SHARED_BLOB_OBJECTS_MAX = 32;
/** Objects wait while this many of those blobs are being written, but at most for this time. */
const SHARED_BLOBS_IN_FLIGHT = 2;
const SHARED_BLOB_WAIT_MS = 250;

export interface SharedBlobsOptions extends Pick<NamespaceDependencies, 'metadataStore' | 'writer'> {
  readonly storage: Pick<Storage, 'blobBytesMax' | 'hasStores'>;
  readonly clock: Pick<Clock, 'after'>;
}

/** An upload that waits to share a blob with others. */
export interface SmallObject {
  readonly data: Uint8Array;
  /** Adds the object's extent, in the transaction that registers the blob. */
  readonly attach: (change: MetadataTransaction, blob: BlobId, blobOffset: number) => Promise<void>;
  /** Stores the object in a blob of its own. */
  readonly storeAlone: () => Promise<void>;
}

interface Batch {
  readonly members: { readonly object: SmallObject; readonly stored: PromiseWithResolvers<void> }[];
  bytes: number;
  readonly cancelTimer: Cancel;
}

export class SharedBlobs {
  /** By storage class. */
  readonly #waiting = new Map<number, Batch>();
  #inFlight = 0;

  constructor(private readonly options: SharedBlobsOptions) {}

  takes(bytes: number): boolean {
    const { storage } = this.options;
    return bytes <= SHARED_OBJECT_SHARE * storage.blobBytesMax && storage.hasStores === true;
  }

  /** @throws OperatingError that of `storeAlone` */
  store(object: SmallObject, storageClass: number): Promise<void> {
    const { clock, storage } = this.options;
    const batch = this.#waiting.get(storageClass) ?? {
      members: [],
      bytes: 0,
      cancelTimer: clock.after(SHARED_BLOB_WAIT_MS, () => void this.#start(storageClass)),
    };
    const stored = Promise.withResolvers<void>();
    batch.members.push({ object, stored });
    batch.bytes += object.data.length;
    this.#waiting.set(storageClass, batch);
    const isFull = batch.members.length >= SHARED_BLOB_OBJECTS_MAX || batch.bytes >= storage.blobBytesMax / 2;
    if (isFull || this.#inFlight < SHARED_BLOBS_IN_FLIGHT) void this.#start(storageClass);
    return stored.promise;
  }

  async #start(storageClass: number): Promise<void> {
    const batch = this.#waiting.get(storageClass);
    if (batch === undefined) return;
    this.#waiting.delete(storageClass);
    batch.cancelTimer();
    this.#inFlight++;
    const objects = batch.members.map(({ object }) => object);
    const areStored = objects.length > 1 && (await this.#storeTogether(objects, storageClass));
    // After a failure, each object gets its own outcome (I16).
    for (const { object, stored } of batch.members) stored.resolve(areStored ? undefined : object.storeAlone());
    await allSettled(batch.members.map(({ stored }) => stored.promise));
    this.#inFlight--;
    const [oldest] = this.#waiting.keys();
    if (oldest !== undefined && this.#inFlight < SHARED_BLOBS_IN_FLIGHT) void this.#start(oldest);
  }

  /** Resolves with false if nothing was committed. */
  async #storeTogether(objects: readonly SmallObject[], storageClass: number): Promise<boolean> {
    const { writer, metadataStore } = this.options;
    const parts = objects.map(({ data }) => data);
    const stored = await writer.gather(parts, storageClass).catch(ignoreOptionalStep);
    if (stored === undefined) return false;
    const { blob } = stored.location;
    try {
      await metadataStore.change(async (change) => {
        change.registerBlob(blob);
        let blobOffset = 0;
        for (const { data, attach } of objects) {
          await attach(change, blob, blobOffset);
          blobOffset += data.length;
        }
      });
      return true;
    } catch (thrown) {
      ignoreOptionalStep(thrown);
      await writer.abandon(stored);
      return false;
    }
  }
}
