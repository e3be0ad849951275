/** Finds out what a purge would remove and free, and whether a lock forbids it. */
import { IdSet } from '../../../base/data/id-set.js';
import { refuse } from '../../../base/errors.js';
import { INODE_COMPLIANCE, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { explainProtection } from '../../namespace/api/locks.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { PurgeSurvey } from '../../namespace/api/path-history.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { ContentId } from '../../namespace/content/content.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { SnapshotViewers } from '../../namespace/transactions/snapshot-viewers.js';
import type { States } from '../../namespace/transactions/timeline.js';
import { withBindingRetention } from '../../objects/versioning-rules.js';
import { SURVEYED_LINKS_MAX } from '../limits.js';
import { pathText } from '../mirrors/tree-states.js';
import type { HistoryLink, TreeHistory } from '../search/tree-history.js';
import { FreedSpace } from '../snapshots/freed-space.js';
import type { RestorePath } from '../snapshots/restore-run.js';

interface InodeVersion {
  readonly row: InodeRow;
  readonly states: States;
}

/** The number of a file's links that the purge removes in some states. */
interface RemovedLinks {
  readonly states: States;
  readonly count: number;
}

/** Counts one more link in these states. */
function withLink(before: readonly RemovedLinks[], states: States): RemovedLinks[] {
  const known = before.reduce((all, each) => all | each.states, 0n);
  const divided = before.flatMap((each) => [
    { states: each.states & ~states, count: each.count },
    { states: each.states & states, count: each.count + 1 },
  ]);
  return [...divided, { states: states & ~known, count: 1 }].filter((each) => each.states !== 0n);
}

/** Returns the states in which no link is left. */
function statesWithoutLink(versions: readonly InodeVersion[], removed: readonly RemovedLinks[]): States {
  let gone = 0n;
  for (const { row, states } of versions) {
    for (const each of removed) {
      if (each.count >= row.links) gone |= states & each.states;
    }
  }
  return gone;
}

export class PurgeSurveyor {
  #files = 0;
  #elsewhere: PurgeSurvey['elsewhere'];
  readonly #seen = new IdSet();
  /** The files that some of the purged snapshots have under a name that the walk has not reached, or will not. */
  readonly #undecided = new Map<Ino, RemovedLinks[]>();
  readonly #freed: FreedSpace;
  readonly #viewers: SnapshotViewers;

  /**
   * @param states the snapshots that are purged
   * @param skipped the other states that have the path
   */
  constructor(
    private readonly metadataStore: MetadataStore,
    private readonly tree: TreeHistory,
    private readonly states: States,
    private readonly skipped: States,
  ) {
    this.#freed = new FreedSpace(tree.timeline.source, tree.clock);
    this.#viewers = new SnapshotViewers(tree.timeline);
  }

  async run(path: RestorePath): Promise<PurgeSurvey> {
    const { tree } = this;
    const resolved = await tree.resolve(path, this.states);
    await tree.eachKeyAt(path, resolved, (link, below) => this.#visit(link, [...path, ...below]));
    for (const top of resolved.links) await tree.walk(top, path, (link, at) => this.#visit(link, at));
    for (const [ino, removed] of this.#undecided) {
      const versions = await tree.inodeRows(ino);
      await this.#count(ino, versions, statesWithoutLink(versions, removed));
      await tree.pause();
    }
    const elsewhere = this.#elsewhere;
    return { files: this.#files, freedBytes: await this.#freed.total(), ...(elsewhere && { elsewhere }) };
  }

  async #visit({ ino, type, states }: HistoryLink, path: RestorePath): Promise<void> {
    if (ino === 0) return;
    if (this.metadataStore.mirrors.get(ino) !== undefined) {
      refuse('EROFS', 'the path holds a mirror, which needs its snapshots', 'Purge the paths beside it, or in it.');
    }
    const versions = await this.tree.inodeRows(ino);
    const protection = this.#protection(versions);
    if (protection !== undefined) refuse('EPERM', `"${pathText(path)}" ${protection}`, 'Nothing was changed.');
    if (type === S_IFDIR) return;
    const earlier = this.#undecided.get(ino);
    if (!this.#seen.has(ino)) this.#files++;
    else if (earlier === undefined) return;
    this.#seen.add(ino);
    const removed = withLink(earlier ?? [], states);
    const gone = statesWithoutLink(versions, removed);
    const isDecided = versions.every((each) => (each.states & this.states & ~gone) === 0n);
    if (isDecided) {
      this.#undecided.delete(ino);
      await this.#count(ino, versions, gone);
    } else if (earlier !== undefined || this.#undecided.size < SURVEYED_LINKS_MAX) {
      this.#undecided.set(ino, removed);
    }
  }

  /** A lock that has been lifted no longer counts. A retention in compliance mode cannot be lifted. */
  #protection(versions: readonly InodeVersion[]): string | undefined {
    const { metadataStore, tree } = this;
    if (!metadataStore.hasLocks) return undefined;
    const nowMs = metadataStore.clockWatch.trustedMs;
    for (const { row, states } of versions) {
      const isLive = (states & tree.timeline.live) !== 0n;
      const isRetained = (row.flags & INODE_COMPLIANCE) !== 0 && row.lockedUntilMs > nowMs;
      const protection = isLive || isRetained ? explainProtection(withBindingRetention(row), nowMs) : undefined;
      if (protection !== undefined) return protection;
    }
    return undefined;
  }

  /** @param gone the snapshots that lose the file */
  async #count(ino: Ino, versions: readonly InodeVersion[], gone: States): Promise<void> {
    await this.#countFreed(ino, versions, gone);
    const snapshot = await this.#otherKeeper(versions, gone | this.skipped);
    if (snapshot === undefined) return;
    this.#elsewhere = { files: (this.#elsewhere?.files ?? 0) + 1, snapshot };
  }

  /** Returns a snapshot that keeps a file's data under another path. */
  async #otherKeeper(versions: readonly InodeVersion[], ignored: States): Promise<Snapshot | undefined> {
    const { timeline } = this.tree;
    for (const { row, states } of versions) {
      if ((states & ~ignored & ~timeline.live) === 0n) continue;
      const [viewer] = await this.#viewers.of(row, Infinity, ignored);
      if (viewer !== undefined) return timeline.newestIn(timeline.of(viewer.id));
    }
    return undefined;
  }

  async #countFreed(ino: Ino, versions: readonly InodeVersion[], gone: States): Promise<void> {
    const { timeline } = this.tree;
    const keepers = {
      viewersOf: (content: ContentId, below?: number) => this.#viewers.of(content, below, gone),
      releasing: timeline.snapshotsIn(gone).map(({ id }) => id),
    };
    await this.tree.eachSavedExtent(ino, async (extent, id) => {
      const holder = timeline.of(id) & gone;
      const version = versions.find(({ states }) => (states & holder) !== 0n);
      if (version !== undefined) await this.#freed.add(keepers, version.row, extent, id);
    });
  }
}
