/**
 * The interface of a flat store of objects, on which `object-disk.ts` builds a disk. An S3 bucket and a range of etcd
 * keys implement it.
 */
import type { StoreSpace } from '../../../base/data/store-space.js';
import { OperatingError } from '../../../base/errors.js';

/** A setting of a store that may be harmful, but could not be understood. It warns, and refuses nothing. */
export class UnclearSetting extends OperatingError {}

export interface ListedObject {
  /** Relative to the store's prefix, like every key here. */
  readonly key: string;
  readonly bytes: number;
  /** When the object was last written, by the store's clock, if the store says. */
  readonly modifiedMs?: number | undefined;
  /** The store has moved the object to a class from which it cannot be read at once. */
  readonly isArchived?: boolean | undefined;
}

export interface StoreListOptions {
  readonly prefix: string;
  /** Keys that have a slash after `prefix` are reported once, in `prefixes`, up to and including that slash. */
  readonly delimited?: boolean;
  /** Lists only what sorts after this key. */
  readonly after?: string | undefined;
  /** The `next` of the previous page. */
  readonly token?: string | undefined;
  /** The most objects and prefixes on a page. The default is 1000. */
  readonly limit?: number;
}

export interface ObjectReadRange {
  readonly offset: number;
  readonly bytes: number;
  /** Memory of at least that size, which the result may use. Nothing writes to it once the read has succeeded. */
  readonly into?: Buffer | undefined;
  /** The store may answer from its memory. The result then does not show that its disks still hold the data (I15). */
  readonly allowsCache?: boolean;
}

export interface ListedPage {
  /** In the order of their keys. */
  readonly objects: readonly ListedObject[];
  readonly prefixes: readonly string[];
  /** Undefined on the last page. An earlier page may be empty. */
  readonly next: string | undefined;
}

/**
 * A client of a flat store of objects. Every call has a time limit, retries what may be retried, and rejects with an
 * OperatingError: ENOENT for a missing object, ENXIO for a missing bucket, EACCES for refused credentials, ENOSPC for a
 * full store, ETIMEDOUT or ENOTCONN for an unreachable one, and otherwise EIO.
 */
export interface ObjectClient {
  /** The address of the store, without credentials. */
  readonly address: string;
  /** The most bytes that the pool may keep in the store. Without it, the store never counts as full. */
  readonly capacityBytes?: number | undefined;
  /**
   * Asks a host's store for its space. Resolves with undefined for any other store, and for that of an earlier release.
   */
  space?(): Promise<StoreSpace | undefined>;
  /**
   * Creates an object, which is durable when this resolves. An attempt that timed out may still arrive later, so a
   * caller must never write two different contents under one key. It may reuse the buffers after a success.
   * @throws OperatingError EEXIST if the key has other content. A store that ignores conditional writes cannot detect
   * this.
   */
  create(key: string, content: readonly Uint8Array[]): Promise<void>;
  /** Reads a range, or the whole object. The result is shorter than the range only at the end of the object. */
  read(key: string, range?: ObjectReadRange, signal?: AbortSignal): Promise<Buffer>;
  /** Deletes objects. A missing one is no error. */
  delete(keys: readonly string[]): Promise<void>;
  list(options: StoreListOptions): Promise<ListedPage>;
  /** Whether the store has just shown a sign of life, so that a late call is waiting for a busy link. */
  isAlive?(): boolean;
  /**
   * Resolves with a setting of the store that makes it unsuitable as a disk, if there is one. The result may be a
   * minute old.
   */
  harmfulSetting?(): Promise<OperatingError | undefined>;
  close(): void;
}
