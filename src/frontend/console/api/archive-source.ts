/** The files of a download, which come from the pool or from a backup. Names have one character for each byte. */
import type { EntryDetails, PoolPath } from '../../../engine/namespace/api/path-store.js';

export interface ArchiveEntry {
  readonly path: PoolPath;
  /** The file type bits of the mode. */
  readonly type: number;
  /** The entry's details. Undefined if the entry is damaged. */
  readonly details: Omit<EntryDetails, 'protection'> | undefined;
}

export interface ArchiveSource {
  /** A directory precedes its entries. */
  entries(): AsyncGenerator<ArchiveEntry, void, undefined>;
  /** Yields exactly `size` bytes, which the caller may keep. Files are read once, in the order of `entries`. */
  read(path: PoolPath, size: number): AsyncGenerator<Uint8Array, void, undefined>;
  close?(): Promise<void>;
}

/** Some paths of one point of a backup, which are to be downloaded. */
export interface BackupSelection {
  readonly backup: string;
  readonly point: string;
  readonly paths: readonly PoolPath[];
}
