/**
 * The steps of one purge. It keeps no position: each transaction leaves valid trees, and a new run finds what is left.
 * README.md describes the order.
 */
import { Buffer } from 'node:buffer';
import { OperatingError, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { changeKey, parseChangeKey, parseContentKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey, TABLES } from '../../../metadata/index/schema/tables.js';
import type { Purge } from '../../namespace/api/path-history.js';
import type { PoolSpace } from '../../namespace/content/space.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { Timeline } from '../../namespace/transactions/timeline.js';
import type { HistoryDependencies } from '../search/pool-history.js';
import { type HistoryLink, TreeHistory } from '../search/tree-history.js';
import { releaseRanges, STEP_ITEMS } from '../snapshots/release.js';
import { SavedState } from '../snapshots/saved-state.js';
import { type Removal, removeLink } from './link-removal.js';
import { RowEditor } from './row-editor.js';

/** The links that one transaction removes. Each takes about ten reads and six writes. */
const STEP_LINKS = 32;

export interface PurgeRunDependencies extends HistoryDependencies {
  readonly space: Pick<PoolSpace, 'indexHasRoom' | 'makeIndexRoom' | 'paceDeletion'>;
}

/** The sets of states refer to the list of snapshots, so a walk begins again when that changes. */
class SnapshotsChanged extends OperatingError {
  constructor() {
    super('EAGAIN', 'the snapshots have changed');
  }
}

/** Abandons a transaction that would take the index's last room, which deletions need. */
export class NoRoomToPurge extends OperatingError {
  constructor() {
    super('ENOSPC', 'the pool is too full to remove files from its snapshots that it still has itself', {
      hint: 'Delete a snapshot, and run the purge again.',
    });
  }
}

export class PurgeRun {
  removedNames = 0;

  constructor(
    private readonly dependencies: PurgeRunDependencies,
    private readonly purge: Purge,
  ) {}

  /** @throws NoRoomToPurge; DecodeError; OperatingError */
  async removeNames(): Promise<void> {
    for (;;) {
      try {
        return await this.#walk();
      } catch (thrown) {
        if (thrown instanceof SnapshotsChanged) continue;
        if (!(thrown instanceof NoRoomToPurge)) throw thrown;
        await this.releaseData();
        const hasRoom = await this.dependencies.space.makeIndexRoom();
        if (!hasRoom) throw thrown;
      }
    }
  }

  async #walk(): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    const { path, snapshots } = this.purge;
    const timeline = new Timeline(metadataStore.index, metadataStore.snapshots.live);
    const states = snapshots.reduce((all, id) => all | timeline.of(id), 0n);
    const tree = await TreeHistory.open(timeline, { clock, onExamined: () => this.#checkRunning() });
    const waiting: Removal[] = [];
    const flush = async (): Promise<void> => {
      while (waiting.length > 0) {
        const count = await this.#step((change) => this.#remove(change, timeline, waiting));
        waiting.splice(0, count);
        this.removedNames += count;
      }
    };
    const remove = async (link: HistoryLink, isTop: boolean): Promise<void> => {
      waiting.push({ link, isTop, buckets: tree.bucketsAt(link.ino) });
      if (waiting.length >= STEP_LINKS) await flush();
    };
    const resolved = await tree.resolve(path, states);
    await tree.eachKeyAt(path, resolved, (link) => remove(link, true));
    for (const top of resolved.links) await tree.walk(top, path, (link) => remove(link, link === top));
    await flush();
    // What was read outside a transaction may have lacked the rows of a deleted snapshot.
    if (metadataStore.snapshots.live !== timeline.snapshots) throw new SnapshotsChanged();
  }

  /** Returns the number of links that are gone. */
  async #remove(change: MetadataTransaction, walked: Timeline, removals: readonly Removal[]): Promise<number> {
    const { snapshots } = change;
    if (snapshots.live !== walked.snapshots) throw new SnapshotsChanged();
    const editor = new RowEditor(change, new Timeline(change, snapshots.live));
    let count = 0;
    for (const removal of removals) {
      const isRemoved = change.entryBytes <= CHANGE_STEP_BYTES && (await removeLink(change, editor, removal));
      if (!isRemoved) break;
      count++;
    }
    if (editor.addedRows > 0 && !this.dependencies.space.indexHasRoom) throw new NoRoomToPurge();
    change.onCommit(() => snapshots.forgetViewers());
    return count;
  }

  /** Frees the saved ranges of the files that the snapshots no longer have, or moves them to an older one that does. */
  async releaseData(): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    const { index } = metadataStore;
    for (const id of this.purge.snapshots) {
      const state = new SavedState(index, { id }, clock);
      const start = changeKey(id, Buffer.of(TABLES.savedRange));
      const end = changeKey(id, Buffer.of(TABLES.savedRange + 1));
      for await (const rows of pages(index, { start, end, limit: CHANGE_STEP_ROWS }, clock)) {
        this.#checkRunning();
        const waiting: Buffer[] = [];
        for (const { key } of rows) {
          const { ino } = parseContentKey(parseChangeKey(key).key);
          if ((await state.get(inodeKey(ino))) === undefined) waiting.push(key);
        }
        while (waiting.length > 0) {
          const count = await this.#step((change) => releaseContents(change, waiting));
          waiting.splice(0, count);
        }
      }
    }
  }

  async #step(body: (change: MetadataTransaction) => Promise<number>): Promise<number> {
    const { metadataStore, clock, space } = this.dependencies;
    this.#checkRunning();
    await space.paceDeletion();
    const { value } = await metadataStore.cleanUp(body);
    await clock.yield();
    return value;
  }

  #checkRunning(): void {
    if (this.dependencies.stopped()) refuse('ECANCELED', 'the pool is closing; its next start completes the purge');
  }
}

/** Returns the number of contents that have no range left. @param listings their keys in the table of changes */
async function releaseContents(change: MetadataTransaction, listings: readonly Buffer[]): Promise<number> {
  const budget = { items: STEP_ITEMS };
  let count = 0;
  for (const listing of listings) {
    const isReleased = await releaseRanges(change, listing, parseChangeKey(listing), budget);
    if (!isReleased) break;
    count++;
  }
  return count;
}
