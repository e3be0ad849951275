/** What the page needs of the pool's files. The operator gets them from the file routes, and a user through S3. */
import type { ReplacedFiles } from '../ui/undo.js';
import type { ShareReport } from '../../admin/access/reports.js';
import type { EntryReport, ListingReport, TagsReport } from '../../frontend/console/files/messages.js';
import { ApiError } from '../api/client.js';
import type { BrowserPath } from '../ui/names.js';
import type { VersionReport } from '../../admin/versions/operations.js';

export type ListedEntry = EntryReport;
export type FolderListing = ListingReport;
export type Version = Pick<VersionReport, 'id' | 'latest' | 'delete_marker' | 'modified_at' | 'size'> &
  Partial<Pick<VersionReport, 'retention' | 'legal_hold'>>;

/** A folder, and how it is shown. */
export interface View {
  readonly path: BrowserPath;
  readonly snapshot: string | undefined;
  /** The deleted files of a versioned bucket are listed too. */
  readonly deleted: boolean;
}

/** An entry, and where it was listed. */
export interface Item {
  readonly view: View;
  readonly folder: Pick<FolderListing, 'ino' | 'bucket'>;
  readonly entry: ListedEntry;
}

/** An upload in progress. Its parts are sent in order, and each may be sent again. */
export interface UploadTransfer {
  readonly partBytes: number;
  send(offset: number, part: Blob, signal: AbortSignal): Promise<void>;
  /** May be repeated. @param within the folder that must still exist */
  finish(path: BrowserPath, within: BrowserPath): Promise<void>;
  cancel(): Promise<void>;
}

export interface FileSource {
  /** True for the operator, who sees the whole tree. For a user, the top folders are the buckets. */
  readonly isWholePool: boolean;
  list(
    view: View,
    page: { readonly prefix: string; readonly after?: string },
    signal?: AbortSignal,
  ): Promise<FolderListing>;
  url(item: Item, options?: { readonly version?: string; readonly inline?: boolean }): string;
  /** Returns the first bytes of a file that is not empty. */
  head(item: Item, bytes: number, signal: AbortSignal): Promise<ArrayBuffer>;
  tags(item: Item): Promise<TagsReport['tags']>;
  /** Returns at most VERSIONS_PAGE versions, newest first. */
  versions(item: Item, after?: string): Promise<readonly Version[]>;
  /** Resolves with what it has replaced, unless an older version keeps that. */
  restoreVersion(item: Item, id: string): Promise<ReplacedFiles>;
  deleteVersion(item: Item, id: string): Promise<unknown>;
  /** Only the operator can choose the signer and the address. */
  share(
    item: Item,
    seconds: number,
    options: { readonly user?: string; readonly endpoint?: string },
  ): Promise<ShareReport>;
  makeFolder(path: BrowserPath): Promise<void>;
  /** Removes a file, or a folder with its contents. It yields the number of entries that each step has removed. */
  remove(item: Item): AsyncGenerator<number, void, undefined>;
  /**
   * Renames without replacing anything. Only the operator has it, since S3 would have to copy and delete each object.
   */
  readonly rename?: (item: Item, to: BrowserPath) => Promise<void>;
  /**
   * Returns the address of a folder's ZIP archive. Only the operator has it. A browser does not say why a download
   * fails, so this first asks the server whether it can make the archive, and throws its refusal.
   */
  readonly archiveUrl?: (view: View) => Promise<string>;
  /** Without `overwrite`, this or a method of the transfer fails with EEXIST if the file exists. */
  upload(path: BrowserPath, file: File, overwrite: boolean): Promise<UploadTransfer>;
}

/** The size of a page of the `version-list` request. */
export const VERSIONS_PAGE = 100;

export const itemPath = ({ view, entry }: Item): BrowserPath => [...view.path, entry.name];

/**
 * Matches a lone surrogate. One stands for a byte of a file name that is not valid UTF-8, which no S3 key can contain.
 */
const LONE_SURROGATE = /\p{Cs}/u;

/** Returns the S3 address of a file. @throws ApiError if it has none */
export function itemObjectAddress({ folder: { bucket }, entry }: Item): {
  readonly bucket: string;
  readonly key: string;
} {
  if (bucket === undefined || LONE_SURROGATE.test(entry.name)) {
    throw new ApiError('EINVAL', 'No S3 key leads to this file.', 400);
  }
  return { bucket: bucket.name, key: bucket.prefix + entry.name };
}
