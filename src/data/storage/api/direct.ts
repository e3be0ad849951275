/** What lets another node of a cluster write or read the shards of a blob. All arguments and results are plain data. */
import type { BlobId, Uuid } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';

/** Says how to compress and encrypt a new blob. */
export interface BlobRecipe {
  readonly blob: BlobId;
  readonly k: number;
  readonly compressionLevel: number;
  /** The key serves this blob alone. */
  readonly secret: { readonly salt: Uint8Array; readonly key: Uint8Array } | undefined;
}

/** The fields of a location that result from compressing and encrypting a blob. */
export type EncodedFields = Pick<Location, 'codec' | 'bytes' | 'encoding'>;

/** Records of one blob, described for a process that has not opened the pool. */
export interface BlobPlaces {
  readonly pool: Uuid;
  readonly location: Location;
  /** The address of each shard's store, or undefined if the shard is not to be used. */
  readonly stores: readonly (string | undefined)[];
  /** The pool's setting for the time-out of stores. */
  readonly timeoutMs: number;
}

/** What another process needs to read a blob's shards itself. */
export interface BlobSource extends BlobPlaces {
  /** The key of this blob, if the pool is encrypted. */
  readonly key: Uint8Array | undefined;
}

/** The process that has the content of a new blob. Its calls must end in bounded time. */
export interface BlobSender {
  /**
   * Compresses and encrypts the content as the recipe says. It is not called for a blob that is neither compressed nor
   * encrypted.
   */
  encode: (recipe: BlobRecipe) => Promise<EncodedFields>;
  /** Writes all of these records or fails, and resolves with the digests of all k+m shards. */
  write: (places: BlobPlaces) => Promise<readonly number[]>;
}

/** A blob whose content is in another process. */
export interface RemoteContent extends BlobSender {
  readonly length: number;
}

/** The part of a draft that lets another node write its blobs to the stores. */
export interface DirectDraft {
  /**
   * Appends one blob, ahead of any bytes that are written. Resolves with false, and changes nothing, if it cannot be
   * stored in this way.
   */
  appendFrom?(content: RemoteContent): Promise<boolean>;
}

/** The next bytes of an object. Without a source, only the pool's owner can read them. */
export interface DirectSpan {
  readonly bytes: number;
  readonly from?: { readonly source: BlobSource; readonly offset: number } | undefined;
}

/** A range of an object whose blobs are pinned (I5). Offsets are those in the object. */
export interface PinnedRange {
  /** Returns the next span. The one before it stays pinned too. */
  next(bytesMax: number): Promise<DirectSpan>;
  /** Reads a part of these two spans in the pool's owner, which reports any damage. */
  read(offset: number, target: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** The part of an object's reader that lets another node read its blobs from the stores. */
export interface DirectReader {
  readonly pinRange?: ((start: number, end: number) => PinnedRange) | undefined;
}
