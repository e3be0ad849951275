/**
 * The answers of the routes below /api/files. Times are seconds since 1970.
 *
 * File names are bytes. In an answer, a byte B that is not part of valid UTF-8 is the code unit 0xdc00 + B, as in
 * `decodeName`. In a query parameter, any byte may be written as %XX, and a percent sign must be. A path is a list of
 * such names, separated by slashes.
 */

export interface EntryReport {
  readonly name: string;
  readonly type: 'file' | 'directory' | 'symlink' | 'special';
  /** A listing of versions has no inode numbers. */
  readonly ino?: number | undefined;
  /** For a directory, the number of its entries. */
  readonly size?: number | undefined;
  readonly modified_at?: number | undefined;
  /** Completes the sentence "The file …" if a lock protects it. */
  readonly protection?: string | undefined;
  /** The content is encrypted with a key that only its S3 client has. */
  readonly customer_key?: boolean | undefined;
  /** The target of a symbolic link. */
  readonly target?: string | undefined;
  /** The latest version is a delete marker. */
  readonly deleted?: boolean | undefined;
}

/** The bucket that a directory is in. */
export interface EnclosingBucket {
  readonly name: string;
  /** The keys of the directory's files begin with this. */
  readonly prefix: string;
  readonly versioned: boolean;
}

export interface ListingReport {
  readonly ino?: number | undefined;
  readonly bucket?: EnclosingBucket | undefined;
  readonly entries: readonly EntryReport[];
  /** The value of `after` for the next page. The last page has none. */
  readonly next?: string | undefined;
}

export interface TagsReport {
  readonly tags: readonly (readonly [key: string, value: string])[];
}

export interface StartedUploadReport {
  readonly id: string;
}

export interface RemovalReport {
  readonly removed: number;
  /** If this is false, the same request removes more. */
  readonly done: boolean;
}
