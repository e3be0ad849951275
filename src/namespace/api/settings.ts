/** The settings that a namespace reads while it is open. */

/** Looked at each time; all but `writeBackBytesMax` may change while the namespace is open. */
export interface NamespaceSettings {
  /** ms after which what was written to an open file is committed. */
  readonly commitIntervalMs: number;
  /** close: closing a file and changing names wait until durable. */
  readonly durability: 'interval' | 'close';
  /** Dirty bytes in memory before writers wait. */
  readonly writeBackBytesMax: number;
  /** Blob contents kept for readers. */
  readonly readCacheBytesMax: number;
}
