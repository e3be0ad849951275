/**
 * Counts what the restore of a backup would do. It reads no content, so a present file with the size and the time of
 * the one in the point counts as equal.
 */
import { nameFromStored } from '../../../base/printable.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { ancestors } from '../../../engine/history/snapshots/ancestors.js';
import { sameTime } from '../../../engine/namespace/api/file-times.js';
import type { OutgoingTransfer } from '../../../engine/namespace/api/mirrors.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { NodeAttributes, NodeId } from '../../../engine/namespace/api/tree-changes.js';
import { overwrites } from '../../../engine/namespace/api/undo.js';
import { type BackupContext, type BackupWork, shown, stored } from '../common/backup-context.js';
import type { ReceiveResult } from '../common/results.js';
import { RESTORE_PATHS_LISTED_MAX } from '../limits.js';
import type { JoinOptions } from './joining.js';

type FileFacts = Pick<NodeAttributes, 'mode' | 'size' | 'mtime'>;
type DryRunResult = Pick<ReceiveResult, 'files' | 'replaced' | 'skipped' | 'failures' | 'replacements'>;

/** A directory of the point that the pool has too. */
interface SharedDirectory {
  readonly ino: Ino;
  readonly path: readonly string[];
}

export class BackupDryRun {
  readonly #counts = { files: 0, replaced: 0, skipped: 0, failed: 0 };
  readonly #replacements: string[] = [];
  readonly #failures: string[] = [];
  readonly #directories = new Map<NodeId, SharedDirectory>();
  /** The files with several names. Another pool sends a further name without the attributes. */
  readonly #linked = new Map<NodeId, FileFacts>();
  #excluded: readonly (Ino | undefined)[] = [];

  constructor(
    private readonly backupContext: BackupContext,
    private readonly options: JoinOptions,
  ) {}

  async count(outgoing: OutgoingTransfer, work: BackupWork): Promise<DryRunResult> {
    const { metadataStore } = this.backupContext.pool.namespace;
    const { into } = this.options;
    const top = await findPathRow(metadataStore, stored(into));
    this.#excluded = await this.#listExcluded();
    const browsed = outgoing.browse?.({ withContent: false, after: undefined, enters: () => true });
    for await (const changes of browsed ?? outgoing.changes(undefined, true, true)) {
      work.signal.throwIfAborted();
      for (const change of changes) {
        if (change.kind !== 'node' && change.kind !== 'link') continue;
        const { id, place } = change;
        const facts = change.kind === 'node' ? change.attributes : this.#linked.get(id);
        if (facts === undefined) continue;
        const { mode, size, mtime } = facts;
        if (change.kind === 'node' && change.hasLinks) this.#linked.set(id, { mode, size, mtime });
        if (place.kind === 'top' && top !== undefined) this.#directories.set(id, { ino: top.ino, path: into });
        if (place.kind === 'name') await this.#entry(id, facts, this.#directories.get(place.parent), place.name);
      }
    }
    const { failed, ...counts } = this.#counts;
    const failures = failed === 0 ? undefined : { count: failed, paths: this.#failures };
    return { ...counts, failures, replacements: this.#replacements };
  }

  async #listExcluded(): Promise<(Ino | undefined)[]> {
    const { snapshots, metadataStore } = this.backupContext.pool.namespace;
    const marked = await snapshots.exclusions.list();
    const inEffect = marked.filter(({ obstacle }) => obstacle === undefined);
    const rows = await Promise.all(inEffect.map(({ path }) => findPathRow(metadataStore, path)));
    return rows.map((row) => row?.ino);
  }

  async #entry(id: NodeId, source: FileFacts, parent: SharedDirectory | undefined, name: string): Promise<void> {
    const { metadataStore } = this.backupContext.pool.namespace;
    const entry = parent && (await metadataStore.dirent(parent.ino, name));
    const present = entry && (await metadataStore.inode(entry.ino));
    if (parent === undefined || present === undefined) {
      this.#counts.files++;
      return;
    }

    const path = [...parent.path, nameFromStored(name)];
    if (isDirectory(source.mode) !== isDirectory(present.mode)) {
      this.#fail(path, 'a file and a directory cannot replace each other');
    } else if (isDirectory(source.mode)) {
      this.#directories.set(id, { ino: present.ino, path });
    } else if (!overwrites(this.options.overwrite ?? 'never', source.mtime, present.mtime)) {
      this.#counts.skipped++;
    } else if (source.size === present.size && sameTime(source.mtime, present.mtime)) {
      this.#counts.files++;
    } else {
      await this.#replace(parent.ino, path);
    }
  }

  async #replace(directory: Ino, path: readonly string[]): Promise<void> {
    const { metadataStore } = this.backupContext.pool.namespace;
    const above = this.#excluded.length === 0 ? [] : await ancestors(metadataStore, directory);
    if (above.some((ino) => this.#excluded.includes(ino))) {
      return this.#fail(path, 'the present file stays, because its directory is excluded from snapshots');
    }
    this.#counts.files++;
    this.#counts.replaced++;
    if (this.#replacements.length < RESTORE_PATHS_LISTED_MAX) this.#replacements.push(shown(path));
  }

  #fail(path: readonly string[], reason: string): void {
    this.#counts.failed++;
    if (this.#failures.length < RESTORE_PATHS_LISTED_MAX) this.#failures.push(`${shown(path)}: ${reason}`);
  }
}
