/**
 * Limits a restore from an undo snapshot to what the earlier restore has changed. As in snapper, that is the difference
 * between a snapshot from before it and one from after it.
 */
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { hasChanged } from './comparison.js';
import type { SavedState } from './saved-state.js';

/** Returns the name of the snapshot that a restore takes at its end. */
export const nameAfter = (undoSnapshot: string): string => undoSnapshot.replace(/^before-/, 'after-');

export class UndoneChanges {
  /** @param after the present state, if the restore has not reached its end */
  constructor(
    private readonly before: SavedState,
    private readonly after: SavedState,
    private readonly live: SavedState,
  ) {}

  /** Returns true if the earlier restore has changed the file or directory itself. */
  async hasChanged(source: InodeRow): Promise<boolean> {
    const row = await this.after.inode(source.ino);
    return row !== undefined && hasChanged({ state: this.before, row: source }, { state: this.after, row });
  }

  /** Returns true for a file that the earlier restore has replaced, and for a directory that may have such a file. */
  async covers(parent: Ino, name: string, source: InodeRow): Promise<boolean> {
    if (isDirectory(source.mode)) return (await this.live.dirent(parent, name))?.ino === source.ino;
    const entry = await this.after.dirent(parent, name);
    if (entry === undefined || entry.type === S_IFDIR) return false;
    return entry.ino !== source.ino || this.hasChanged(source);
  }
}
