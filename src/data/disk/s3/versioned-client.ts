/** What a backup needs of an S3 store beyond `ObjectClient`: versions, Object Lock and a bandwidth limit. */
import type { ListedObject, ObjectClient, ObjectReadRange } from '../object/object-client.js';

export interface WriteOptions {
  /** Is awaited before each piece of the body is sent. */
  readonly pace?: ((bytes: number) => Promise<void>) | undefined;
  /** A bucket with Object Lock refuses even a small body without a checksum. */
  readonly needsChecksum?: boolean;
  /** The share of its reserve that a directory must still have free afterwards. A bucket has no known size. */
  readonly reserveShare?: number | undefined;
}

export type RetentionMode = 'GOVERNANCE' | 'COMPLIANCE';

/**
 * The versioning and Object Lock settings of a bucket. A setting that the store lacks or does not show counts as off
 * here. `risks` reports one that it does not show.
 */
export interface BucketProtection {
  readonly isVersioned: boolean;
  readonly hasLock: boolean;
  /** What Object Lock gives each new object. */
  readonly retention?: { readonly mode: RetentionMode; readonly seconds: number } | undefined;
}

export interface StoreVersion extends ListedObject {
  readonly version: string;
  readonly isMarker: boolean;
}

export interface VersionCursor {
  readonly key: string;
  readonly version: string | undefined;
}

export interface StoreVersionPage {
  /** In the order of their keys. A key's versions are listed newest first, apart from its delete markers. */
  readonly versions: readonly StoreVersion[];
  readonly next: VersionCursor | undefined;
}

/** The operations on the versions of a bucket's objects. */
export interface StoreVersions {
  protection(): Promise<BucketProtection>;
  list(prefix: string, from?: VersionCursor): Promise<StoreVersionPage>;
  /**
   * Deletes a version for good. A missing one is no error.
   * @throws OperatingError EACCES if the store refuses, as Object Lock does
   */
  delete(key: string, version: string): Promise<void>;
  /** Makes the retention of a version last at least until this time. */
  retain(key: string, version: string, mode: RetentionMode, untilSeconds: number): Promise<void>;
}

/** Something outside a backup's objects that can destroy them, or make them unreadable. */
export interface Risk {
  /** False if it could not be examined, or does harm only if something else happens too. */
  readonly isCertain: boolean;
  /** Whole sentences, with the remedy. */
  readonly message: string;
}

export interface VersionedClient extends ObjectClient {
  /** Examines the settings of the bucket. */
  risks?(): Promise<readonly Risk[]>;
  readonly versions: StoreVersions;
  /** Whether the objects are files, so that a large read is no long request that may have to be repeated. */
  readonly isLocal?: boolean;
  create(key: string, content: readonly Uint8Array[], options?: WriteOptions): Promise<void>;
  read(key: string, range?: ObjectReadRange, signal?: AbortSignal, version?: string): Promise<Buffer>;
}
