/**
 * What an ageing history needs of a pool. The simulation and a real mount implement it. Paths are relative to the
 * pool's root.
 */

export interface Written {
  readonly offset: number;
  readonly data: Buffer;
}

export interface Drive {
  mkdir(path: string): Promise<void>;
  rmdir(path: string): Promise<void>;
  /** Creates a file, writes it and closes it. */
  create(path: string, data: Buffer): Promise<void>;
  /** Writes into an existing file, and syncs it. */
  overwrite(path: string, ranges: readonly Written[]): Promise<void>;
  link(from: string, to: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  read(path: string, snapshot?: string): Promise<Buffer>;
  /** Stores an object in a versioned bucket, and returns the version. */
  put(key: string, data: Buffer): Promise<string>;
  get(key: string, version: string): Promise<Buffer>;
  deleteVersion(key: string, version: string): Promise<void>;
  createSnapshot(name: string): Promise<void>;
  deleteSnapshot(name: string): Promise<void>;
}
