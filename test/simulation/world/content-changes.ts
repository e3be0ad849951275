/**
 * Records when the content of each file was last changed. An inode row does not always show that: a client that dates
 * content itself may write without a new time, and only a pool that uses S3 counts its changes.
 */
import { type IndexPosition, isLater } from '../../../src/engine/durability/recover/index-backup-order.js';
import { visitWrites } from '../../../src/metadata/index/kv/entry.js';
import { KeyReader } from '../../../src/metadata/index/kv/keys.js';
import { TABLES } from '../../../src/metadata/index/schema/tables.js';
import type { LogEntry } from '../../../src/metadata/quorum/api/state-machine.js';

export class ContentChanges {
  readonly #last = new Map<number, IndexPosition>();

  /** A change of content writes a file's extents and its inode together. A move of data writes only the extents. */
  appended(entry: LogEntry): void {
    if (entry.kind !== 'data') return;
    const withInode = new Set<number>();
    const withExtents = new Set<number>();
    visitWrites(entry.payload, (key) => {
      if (key[0] === TABLES.inode) withInode.add(new KeyReader(key).number());
      if (key[0] === TABLES.extent) withExtents.add(new KeyReader(key).number());
    });
    for (const ino of withExtents) {
      if (withInode.has(ino)) this.#last.set(ino, entry.point);
    }
  }

  /** Returns the inodes whose content has changed after this point. */
  since(point: IndexPosition): Set<number> {
    const changed = [...this.#last].filter(([, last]) => isLater(last, point));
    return new Set(changed.map(([ino]) => ino));
  }
}
