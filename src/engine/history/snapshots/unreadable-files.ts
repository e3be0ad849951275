/** Tells whether a file of a snapshot has data that is known to be unreadable. It reads only doubtful blobs. */
import type { Clock } from '../../../base/async/clock.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isRegular } from '../../namespace/api/modes.js';
import type { UnreadableData } from '../../namespace/read/unreadable-data.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { SavedState } from './saved-state.js';

export interface UnreadableFilesDependencies {
  readonly metadataStore: MetadataStore;
  readonly unreadable: Pick<UnreadableData, 'judge' | 'mayExist'>;
  readonly clock: Pick<Clock, 'yield'>;
}

/**
 * Finds out whether files have data that is known to be unreadable. An instance serves one operation, because it asks
 * only once whether the pool has any such data.
 */
export class UnreadableFiles {
  #mayExist: Promise<boolean> | undefined;

  constructor(private readonly dependencies: UnreadableFilesDependencies) {}

  async has(state: SavedState, row: InodeRow): Promise<boolean> {
    const { metadataStore, unreadable, clock } = this.dependencies;
    this.#mayExist ??= metadataStore.features.has('lost-data') ? Promise.resolve(true) : unreadable.mayExist();
    if (!(await this.#mayExist) || !isRegular(row.mode)) return false;
    for (let start = 0; start < row.size;) {
      const { extents, end } = await metadataStore.exclusively(() => state.extents(row, { start, end: row.size }));
      for (const extent of extents) {
        if (extent.kind !== 'blob') continue;
        if (extent.blob === GIVEN_UP || (await unreadable.judge(extent)) !== undefined) return true;
      }
      start = end;
      await clock.yield();
    }
    return false;
  }
}
