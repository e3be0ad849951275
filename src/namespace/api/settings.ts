/** The settings that a namespace reads while it is open. */

/** The namespace reads a value each time it needs it. All but `writeBackBytesMax` may change while the namespace is open. */
export interface NamespaceSettings {
  /** Data written to a file that stays open is committed after this time. */
  readonly commitIntervalMs: number;
  /** With 'close', closing a file and changing a name wait until the change is durable. */
  readonly durability: 'interval' | 'close';
  /** Writers wait when this much dirty data is in memory. */
  readonly writeBackBytesMax: number;
  /** The size of the cache of blob contents. */
  readonly readCacheBytesMax: number;
}
