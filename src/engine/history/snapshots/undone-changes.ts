/**
 * Finds what a restore has changed, so that another can undo just that. As in snapper, it is the difference between a
 * snapshot from before the restore and one from after it.
 */
import { refuse } from '../../../base/errors.js';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { hasChanged } from './comparison.js';
import type { RestoredName } from './present-files.js';
import type { RestorePath, RestoreRun } from './restore-run.js';
import { PRESENT, SavedState } from './saved-state.js';
import { StatePaths } from './state-paths.js';
import { nameAfter } from './undo-snapshot.js';

/** The parts of the restore that an undo uses. */
interface UndoParts {
  source(ino: Ino): Promise<InodeRow>;
  /** Returns true if the directory is a bucket that has moved, whose keys it has then restored. */
  restoreMoved(source: InodeRow, path: RestorePath): Promise<boolean>;
  /** Restores a file, or the attributes of a directory. */
  putBack(source: InodeRow, oldParent: InodeRow, place: RestoredName): Promise<void>;
}

export class UndoneChanges {
  readonly #after: SavedState;
  readonly #hasEnd: boolean;
  readonly #saved: StatePaths;
  readonly #present: StatePaths;

  /** @throws OperatingError EINVAL unless a restore has taken the snapshot */
  constructor(
    private readonly run: RestoreRun,
    private readonly parts: UndoParts,
  ) {
    const { metadataStore, clock } = run.dependencies;
    const { name, undo } = run.snapshot;
    if (undo !== true || !name.startsWith('before-restore-') || !run.inPlace) {
      refuse('EINVAL', 'an undo needs the snapshot that a restore has taken, and the old path');
    }
    const after = metadataStore.snapshots.live.find((each) => each.name === nameAfter(name));
    this.#hasEnd = after !== undefined;
    this.#after = new SavedState(metadataStore.index, after ?? PRESENT, clock);
    this.#saved = new StatePaths(run.state, clock);
    this.#present = new StatePaths(new SavedState(metadataStore.index, PRESENT, clock), clock);
  }

  async undo(source: InodeRow, parent: InodeRow, path: RestorePath): Promise<void> {
    if (!isDirectory(source.mode)) return this.#file(source, parent, path);
    if (!this.#hasEnd) {
      const reason = `the snapshot "${nameAfter(this.run.snapshot.name)}" is missing, so later changes are undone too`;
      this.run.omit(path, 'not-in-snapshot', reason);
    }
    await this.#directory(source, parent, path);
  }

  async #hasChanged(source: InodeRow): Promise<boolean> {
    const row = await this.#after.inode(source.ino);
    return row !== undefined && hasChanged({ state: this.run.state, row: source }, { state: this.#after, row });
  }

  /** A directory is known by its inode, because it may have been renamed since. */
  async #placeOf(directory: Ino): Promise<RestoredName | undefined> {
    if (directory === ROOT_INO) return { parent: ROOT_INO, name: '', path: [] };
    const name = await this.#present.directory(directory);
    const path = name && (await this.#present.pathOf(name));
    return name && path && { ...name, path };
  }

  async #file(source: InodeRow, parent: InodeRow, path: RestorePath): Promise<void> {
    const name = path.at(-1) ?? '';
    const above = await this.#placeOf(parent.ino);
    if (above === undefined) refuse('ENOENT', 'its directory has been removed since, so copy it from the snapshot');
    await this.parts.putBack(source, parent, { parent: parent.ino, name, path: [...above.path, name] });
  }

  async #directory(source: InodeRow, parent: InodeRow, path: RestorePath): Promise<void> {
    const { run, parts } = this;
    const place = (await this.#hasChanged(source)) ? await this.#placeOf(source.ino) : undefined;
    if (place !== undefined) await run.trying(path, () => parts.putBack(source, parent, place));
    for await (const { name, ino } of this.#saved.entries(source.ino)) {
      await run.pause();
      await run.trying([...path, name], () => this.#entry(ino, source, [...path, name]));
    }
    run.checkLive();
  }

  async #entry(ino: Ino, parent: InodeRow, path: RestorePath): Promise<void> {
    const source = await this.parts.source(ino);
    if (isDirectory(source.mode)) {
      if (!(await this.parts.restoreMoved(source, path))) await this.#directory(source, parent, path);
      return;
    }
    const later = await this.#after.dirent(parent.ino, path.at(-1) ?? '');
    if (later === undefined || later.type === S_IFDIR) return;
    if (later.ino !== ino || (await this.#hasChanged(source))) await this.#file(source, parent, path);
  }
}
