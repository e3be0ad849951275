/**
 * Collects the changes at the end of the log that a recovery discards, so that the operator sees the affected paths
 * beforehand. The first of them points to data that only the missing disks hold. All later ones are discarded too, so
 * that the history stays a prefix (I4).
 */
import type { Clock } from '../../base/async/clock.js';
import { visitWrites } from '../../metadata/index/kv/entry.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { KeyReader } from '../../metadata/index/kv/keys.js';
import { decodeDirent } from '../../metadata/index/schema/dirent-row.js';
import { decodeInode } from '../../metadata/index/schema/inode-row.js';
import { TABLES } from '../../metadata/index/schema/tables.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import type { LogEntry } from '../../metadata/quorum/api/state-machine.js';
import { directoryPaths, pathsByInode } from '../jobs/inode-paths.js';

interface Name {
  readonly parent: number;
  readonly name: string;
}

export class DiscardedChanges {
  /** The same entry may be noted more than once. */
  readonly #positions = new Set<number>();
  readonly #names = new Map<string, Name>();
  /** The inodes that these changes created or renamed. */
  readonly #named = new Map<number, Name>();
  /** Files whose content or attributes changed. */
  readonly #files = new Set<number>();

  get changes(): number {
    return this.#positions.size;
  }

  note({ point, payload }: LogEntry): void {
    this.#positions.add(point.position);
    visitWrites(payload, (key, value) => {
      const reader = new KeyReader(key);
      if (reader.tag === TABLES.dirent) {
        const name = { parent: reader.number(), name: reader.restText() };
        this.#names.set(`${name.parent}/${name.name}`, name);
        if (value !== undefined) this.#named.set(decodeDirent(value).ino, name);
      } else if (reader.tag === TABLES.inode && value !== undefined) {
        const ino = reader.number();
        // A directory's row changes with each name in it.
        if (!isDirectory(decodeInode(ino, value).mode)) this.#files.add(ino);
      }
    });
  }

  /**
   * Returns the sorted paths that the changes created, modified or deleted, with one character for each byte.
   * @param index the index without these changes
   */
  async paths(index: Pick<IndexStore, 'get' | 'scan'>, clock: Pick<Clock, 'yield'>): Promise<string[]> {
    const known = await directoryPaths(index, clock, [
      ...new Set([...this.#names.values()].map(({ parent }) => parent)),
    ]);
    const folder = (ino: number, depth = 0): string => {
      const path = known.get(ino);
      const name = this.#named.get(ino);
      if (path !== undefined || name === undefined || depth > this.#named.size) return path ?? '…';
      return join(folder(name.parent, depth + 1), name.name);
    };
    const changed = await pathsByInode(index, clock, [...this.#files]);
    return [
      ...new Set([
        ...changed.values(),
        ...[...this.#names.values()].map(({ parent, name }) => join(folder(parent), name)),
      ]),
    ].sort();
  }
}

function join(folder: string, name: string): string {
  return folder === '' ? name : `${folder}/${name}`;
}
