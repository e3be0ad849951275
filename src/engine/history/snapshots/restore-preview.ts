/** The dry run of a restore. It walks the same tree, applies the same rules for replacing, and changes nothing. */
import { refuse } from '../../../base/errors.js';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { explainProtection } from '../../namespace/api/locks.js';
import { MirrorError } from '../../namespace/api/mirror-error.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { RestoredName, PresentFiles } from './present-files.js';
import type { RestorePath, RestoreRun } from './restore-run.js';
import type { StatePaths } from './state-paths.js';

/** The parts of the restore that its preview uses too. */
interface RestoreParts {
  source(ino: Ino): Promise<InodeRow>;
  isUnchanged(source: InodeRow): Promise<boolean>;
  /** Returns true if the directory is a bucket that has moved, whose keys it has then counted. */
  countMoved(source: InodeRow, path: RestorePath): Promise<boolean>;
}

export class RestorePreview {
  constructor(
    private readonly run: RestoreRun,
    private readonly paths: StatePaths,
    private readonly presentFiles: PresentFiles,
    private readonly parts: RestoreParts,
  ) {}

  async count(source: InodeRow, to: RestorePath): Promise<void> {
    if (to.length === 0) return this.#entries(source, ROOT_INO, to);
    let parent: Ino | undefined = ROOT_INO;
    for (const name of to.slice(0, -1)) parent = await this.#directoryAt(parent, name);
    await this.#entry(source, parent, to);
  }

  /** Returns undefined for a directory that the restore would make. */
  async #directoryAt(parent: Ino | undefined, name: string): Promise<Ino | undefined> {
    const { metadataStore } = this.run.dependencies;
    const entry = parent === undefined ? undefined : await metadataStore.dirent(parent, name);
    if (entry === undefined) return undefined;
    if (entry.type !== S_IFDIR) refuse('ENOTDIR', 'a file is in the place of the directory');
    if (metadataStore.mirrors.get(entry.ino) !== undefined) throw new MirrorError();
    return entry.ino;
  }

  async #entry(source: InodeRow, parent: Ino | undefined, path: RestorePath): Promise<void> {
    const { progress } = this.run;
    const name = path.at(-1) ?? '';
    await this.run.pause();
    if (isDirectory(source.mode)) {
      const ino = await this.#directoryAt(parent, name);
      if (ino === undefined) progress.files++;
      return this.#entries(source, ino, path);
    }
    if (parent !== undefined && !(await this.#isCopied(source, { parent, name, path }))) return;
    progress.files++;
    progress.bytes += source.allocatedBytes;
  }

  async #entries(source: InodeRow, ino: Ino | undefined, path: RestorePath): Promise<void> {
    const { run, parts } = this;
    run.omitIfExcluded(source, path);
    if (ino !== undefined) await this.countAttributes(source, ino, path);
    for await (const entry of this.paths.entries(source.ino)) {
      const below = [...path, entry.name];
      await run.trying(below, async () => {
        const row = await parts.source(entry.ino);
        if (!(await parts.countMoved(row, below))) await this.#entry(row, ino, below);
      });
    }
    run.checkLive();
  }

  async countAttributes(source: InodeRow, ino: Ino, path: RestorePath): Promise<void> {
    const { run, presentFiles } = this;
    const present = await run.dependencies.metadataStore.inode(ino);
    if (present === undefined || presentFiles.leaves(source, present)) return;
    if (await presentFiles.losesAttributes(source, present)) presentFiles.record(path, undefined);
  }

  /** Returns true if the restore would put a copy of the file at a place, and counts what it finds there. */
  async #isCopied(source: InodeRow, place: RestoredName): Promise<boolean> {
    const { run, presentFiles } = this;
    const { metadataStore } = run.dependencies;
    const entry = await metadataStore.dirent(place.parent, place.name);
    if (entry?.type === S_IFDIR) refuse('EISDIR', 'a directory is in the place of the file');
    const present = await presentFiles.presentFile(place);
    if (present === undefined) return true;
    if (present.ino === source.ino && (await this.parts.isUnchanged(source))) {
      run.progress.unchanged++;
      return false;
    }
    if (presentFiles.leaves(source, present)) {
      run.progress.skipped++;
      return false;
    }
    if (!(await presentFiles.loses(source, present))) return true;

    // A locked version stays as an older one.
    const protection =
      present.version === 0 ? explainProtection(present, metadataStore.clockWatch.trustedMs) : undefined;
    if (protection !== undefined) refuse('EPERM', `the file ${protection}`);
    await presentFiles.checkCovered(place.parent);
    presentFiles.record(place.path, undefined);
    return true;
  }
}
