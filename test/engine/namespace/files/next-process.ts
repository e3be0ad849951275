/**
 * Simulates a takeover: the memory in which a namespace leaves its state, and the next namespace that serves the same
 * mount.
 */
import { COLUMNS, SlotTable } from '../../../../src/base/data/slot-table.js';
import type { TakenOverFile } from '../../../../src/engine/namespace/files/files.js';
import type { OpenHandle, Ino } from '../../../../src/engine/namespace/api/namespace.js';
import { decodeUnsavedFiles } from '../../../../src/engine/namespace/inodes/unsaved-records.js';
import type { LogEntry } from '../../../../src/metadata/quorum/api/state-machine.js';
import { openPool, type Pool, type Test } from '../fixture.js';

export const newTable = (): SlotTable => new SlotTable(new Float64Array(COLUMNS * 1000), true);

/** What a pool's index has been through before it was opened. */
const earlier = new WeakMap<Pool, readonly LogEntry[]>();

/**
 * Returns what the next process finds if this one ends now.
 * @param written the record of what this process wrote; without it, the kernel is not asked for those pages
 */
export async function next(
  t: Test,
  pool: Pool,
  unsaved: SlotTable,
  files: readonly TakenOverFile[],
  written?: SlotTable,
): Promise<Pool> {
  const inherited = {
    files,
    lastHandle: Math.max(0, ...files.map(({ handle }) => handle)),
    unsaved: decodeUnsavedFiles(unsaved, written),
    ghosts: pool.namespace.ghosts(),
  };
  const entries = [...(earlier.get(pool) ?? []), ...pool.log.entries];
  const epoch = pool.storage.epoch + 1;
  const after = await openPool(t, {
    storage: pool.storage.copy(),
    entries,
    epoch,
    unsaved,
    ...(written && { written }),
    inherited,
  });
  earlier.set(after, entries);
  return after;
}

export const opened = (ino: Ino, handle: OpenHandle, writes = true): TakenOverFile => ({
  ino,
  handle,
  writes,
  linkable: false,
});
