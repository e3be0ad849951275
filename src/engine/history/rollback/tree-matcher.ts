/**
 * Walks the marked names from the top down, and makes each lead to what the snapshot has there. It decides from the
 * present rows alone, so it can begin again after an interruption.
 *
 * The first pass keeps the snapshot's own inodes, to move them back when their places are reached. It marks them, and
 * whatever fails, for the second pass, which removes what is left and reports the failures.
 */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { hasName, type InodeRow, changedInode } from '../../../metadata/index/schema/inode-row.js';
import { hasLock } from '../../namespace/api/locks.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { RESTORED_LINKS_MAX } from '../limits.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import type { StatePaths } from '../snapshots/state-paths.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { BucketMatcher } from './bucket-matcher.js';
import { ALL, MarkedNames } from './changed-names.js';
import { EntryEditor, rollbackEntryKey, type RollbackEntry, type DirectoryContext } from './entry-editor.js';
import type { InodeMatcher } from './inode-matcher.js';
import { BUCKET_IS_KEPT } from './kept-paths.js';
import type { KeyHistories } from './key-histories.js';
import type { RollbackRun } from './rollback-run.js';

/** The parts of a rollback that make inodes, buckets and the versions of keys match the snapshot. */
export interface Matchers {
  readonly inodes: InodeMatcher;
  readonly buckets: BucketMatcher;
  readonly histories: KeyHistories;
}

/** A directory of the snapshot, and the live one that stands for it. */
export interface Pair {
  readonly source: InodeRow;
  readonly ino: Ino;
  readonly path: RestorePath;
}

/** The message for a bucket that a rollback leaves alone because of keys in another partition. */
export const NOT_ROLLED_BACK =
  'the bucket is not rolled back, because its keys are or were in another partition; "ostraka snapshot restore" brings them back';

const EXCLUDED = 'the directory is excluded from snapshots, so its files stay as they are';

/** The context of a directory that is in no bucket. */
export const OUTSIDE_BUCKETS: DirectoryContext = { hadKeys: false, versions: 'none', bucket: undefined };

/** Returns what holds for the entries of a directory. */
export function enterDirectory(
  run: RollbackRun,
  buckets: BucketMatcher,
  { source, ino, path }: Pair,
  outer: DirectoryContext,
): DirectoryContext {
  const live = run.dependencies.metadataStore.buckets.get(ino);
  const saved = buckets.savedAt(source.ino);
  const hadKeys = outer.hadKeys || saved !== undefined;
  if (live?.versioning === undefined) return { hadKeys, versions: outer.versions, bucket: outer.bucket };
  const same = saved?.name === live.name ? saved : undefined;
  return { hadKeys, versions: same?.versioning === undefined ? 'live' : 'both', bucket: { live, saved: same, path } };
}

export class TreeMatcher {
  readonly #editor: EntryEditor;
  readonly #later: MarkedNames;
  /** The copies of files with several names, by the numbers of the originals. */
  readonly #copies = new Map<Ino, Ino>();
  #failures = 0;

  constructor(
    private readonly run: RollbackRun,
    private readonly matchers: Matchers,
    private readonly top: Pair,
    private marks: MarkedNames,
  ) {
    this.#later = new MarkedNames(run.paths);
    this.#editor = new EntryEditor(run, matchers.histories, top.ino, ({ oldParent }, name) =>
      this.#later.mark(oldParent.ino, name),
    );
  }

  get #isFirstPass(): boolean {
    return this.#editor.spares;
  }

  async match(outer: DirectoryContext): Promise<void> {
    await this.#directory(this.top, outer, false);
    this.#editor.spares = false;
    this.marks = this.#later;
    if (this.marks.of(this.top.source.ino) !== undefined) await this.#directory(this.top, outer, false);
  }

  /** @param again marks what the second pass must try again */
  async #trying(path: RestorePath, again: () => Promise<void> | void, action: () => Promise<void>): Promise<void> {
    const reason = await this.run.attempt(action);
    if (reason === undefined) return;
    this.#failures++;
    if (this.#isFirstPass) await again();
    else this.run.fail(path, reason);
  }

  /** @param isWhole true if all below must be examined, although it may not have changed */
  async #directory(pair: Pair, outer: DirectoryContext, isWhole: boolean): Promise<void> {
    const { run, matchers } = this;
    const { source, ino, path } = pair;
    const failures = this.#failures;
    const trying = (action: () => Promise<void>): Promise<void> =>
      this.#trying(path, () => this.#later.mark(source.ino, undefined), action);
    const keepsEntries = await this.#keepsEntries(pair);
    // The snapshot's permissions were not meant for the files that stay.
    if (keepsEntries && (await run.live.inode(ino))?.size !== 0) return;
    const before = enterDirectory(run, matchers.buckets, pair, outer);
    await trying(() => this.#directoryAttributes(pair, outer));
    await trying(() => matchers.buckets.match(source, ino, path));
    const inner = enterDirectory(run, matchers.buckets, pair, outer);
    // Files that get versioning, or lose it, change their ids and may get hard links.
    const isAll = isWhole || inner.versions !== before.versions;
    const changed = isAll || (ino !== source.ino && this.#isFirstPass) ? ALL : (this.marks.of(source.ino) ?? []);
    const marked = keepsEntries ? [] : changed;
    const each = async (paths: StatePaths, of: Ino, action: (place: RollbackEntry) => Promise<void>): Promise<void> => {
      const entries = marked === ALL ? paths.entries(of) : [...marked].map((name) => ({ name }));
      for await (const { name } of entries) {
        const place = { ...inner, parent: ino, name, path: [...path, name], oldParent: source };
        await this.#trying(
          place.path,
          () => this.#later.mark(source.ino, name),
          () => action(place),
        );
        await run.pause();
      }
    };
    await each(run.livePaths, ino, async (place) => {
      if ((await run.state.dirent(source.ino, place.name)) !== undefined) return;
      run.counts.examined++;
      if (!(await this.#remove(place)) && this.#isFirstPass) await this.#later.mark(source.ino, place.name);
    });
    await each(run.paths, source.ino, async (place) => {
      const entry = await run.state.dirent(source.ino, place.name);
      if (entry === undefined) return;
      run.counts.examined++;
      await this.#entry(await run.source(entry.ino), place, isAll);
    });
    if (this.#isFirstPass && this.#later.of(source.ino) !== undefined) return;
    await trying(async () => {
      await matchers.inodes.setTimes(source, ino);
      await run.settings.quota(source, ino, path);
      await matchers.inodes.setLock(
        source,
        ino,
        path,
        this.#failures > failures ? 'a path below it still differs' : undefined,
      );
    });
  }

  /** Returns true for an excluded directory that has moved back, or that another stands for. */
  async #keepsEntries({ source, ino, path }: Pair): Promise<boolean> {
    const { run } = this;
    const isExcluded = run.snapshot.excluded?.includes(source.ino) === true;
    if (!isExcluded && !run.dependencies.metadataStore.isExcluded(ino, run.snapshot)) return false;
    if (this.#isFirstPass) await this.#later.mark(source.ino, undefined);
    else run.omit(path, 'path', EXCLUDED);
    return true;
  }

  async #directoryAttributes({ source, ino, path }: Pair, outer: DirectoryContext): Promise<void> {
    const { run } = this;
    const { histories, inodes } = this.matchers;
    const key = rollbackEntryKey({ bucket: outer.bucket, path }, source);
    const keepValid = async (change: MetadataTransaction, now: Time): Promise<void> => {
      if (key === undefined) return;
      await histories.openKey(change, key);
      await histories.closeKey(change, key, now);
    };
    if (await inodes.setAttributes(source, ino, path, outer, keepValid)) run.counts.restored++;
  }

  async #row({ parent, name }: RollbackEntry): Promise<InodeRow | undefined> {
    const { metadataStore } = this.run.dependencies;
    const entry = await metadataStore.dirent(parent, name);
    return entry && metadataStore.inode(entry.ino);
  }

  /** Returns true if the rollback must leave an entry alone. The second pass reaches it once, and reports it. */
  async #spares({ path }: RollbackEntry, row: InodeRow | undefined, source?: InodeRow): Promise<boolean> {
    const { run } = this;
    const reason = row && (await this.#whyOmitted(path, row));
    const isSpared = row !== undefined && run.dependencies.metadataStore.isSparedByRollback(row.ino, run.snapshot);
    const isAway = source !== undefined && this.matchers.buckets.away.has(source.ino);
    if (reason === undefined && !isSpared && !isAway) return false;
    if (this.#isFirstPass) return true;
    // What the snapshot has at this path does not come back.
    const isInTheWay = source !== undefined && row !== undefined && isDirectory(source.mode) !== isDirectory(row.mode);
    if (reason === undefined || reason === BUCKET_IS_KEPT || isInTheWay) run.fail(path, reason ?? NOT_ROLLED_BACK);
    else run.omit(path, 'path', reason);
    return true;
  }

  async #whyOmitted(path: RestorePath, { ino }: InodeRow): Promise<string | undefined> {
    const { run } = this;
    const { metadataStore } = run.dependencies;
    if (metadataStore.mirrors.get(ino) !== undefined) return 'the directory is a mirror, which only its sender changes';
    if (metadataStore.isExcluded(ino, run.snapshot)) return EXCLUDED;
    if (run.isPurged(path)) return 'the path was purged from the snapshot, so it stays as it is';
    if (run.kept.has(path)) return 'the path is excluded or was purged from the snapshot, so it stays as it is';
    if (run.kept.hasBucket(ino)) return BUCKET_IS_KEPT;
    const isLeftOut = await run.isLeftOut(ino);
    return isLeftOut ? 'it comes from a path that was excluded or purged from the snapshot, so it stays' : undefined;
  }

  /** Removes an entry with all below it. Returns false if something stays. */
  async #remove(place: RollbackEntry): Promise<boolean> {
    const { run } = this;
    const row = await this.#row(place);
    if (row === undefined) return true;
    if (await this.#spares(place, row)) {
      this.#failures++;
      return false;
    }
    if (await this.#editor.isSpared(row, place)) return false;
    if (isDirectory(row.mode)) {
      // The versions go first. A bucket with Object Lock can only be deleted after its files.
      await run.attempt(() => this.matchers.buckets.remove(row.ino, place.path));
      const live = run.dependencies.metadataStore.buckets.get(row.ino);
      const bucket = live?.versioning === undefined ? place.bucket : { live, saved: undefined, path: place.path };
      let left = 0;
      for await (const { name } of run.livePaths.entries(row.ino)) {
        const below = { ...place, bucket, parent: row.ino, name, path: [...place.path, name] };
        left++;
        await this.#trying(
          below.path,
          () => undefined,
          async () => void (left -= Number(await this.#remove(below))),
        );
      }
      if (left > 0) return false;
      await this.matchers.buckets.remove(row.ino, place.path);
    }
    await this.#editor.remove(place, row.ino);
    return true;
  }

  /**
   * Empties the place of a directory. One that holds only inodes of the snapshot stays, and is put aside by the next
   * change.
   */
  async #clear(place: RollbackEntry, row: InodeRow | undefined): Promise<void> {
    const failures = this.#failures;
    if (row !== undefined && isDirectory(row.mode) && !(await this.#remove(place)) && this.#failures > failures) {
      refuse('ENOTEMPTY', 'a directory that cannot be removed is in its place');
    }
  }

  async #entry(source: InodeRow, place: RollbackEntry, isWhole: boolean): Promise<void> {
    const row = await this.#row(place);
    if (await this.#spares(place, row, source)) {
      if (this.#isFirstPass) await this.#later.mark(place.oldParent.ino, place.name);
    } else if (!isDirectory(source.mode)) {
      await this.#file(source, place, row);
    } else {
      const { ino, isNew } = await this.#directoryAt(source, place, row);
      await this.#directory({ source, ino, path: place.path }, place, isWhole || (isNew && !this.#isFirstPass));
    }
  }

  /** @returns `isNew` unless the first pass has already compared that directory with the source */
  async #directoryAt(
    source: InodeRow,
    place: RollbackEntry,
    row: InodeRow | undefined,
  ): Promise<{ ino: Ino; isNew: boolean }> {
    const { run } = this;
    if (row?.ino === source.ino) return { ino: source.ino, isNew: false };
    const original = await run.live.inode(source.ino);
    if (original !== undefined && this.#isFirstPass && (await this.#editor.moveBack(source, place))) {
      return { ino: source.ino, isNew: false };
    }
    // A directory that the snapshot does not know can stand for the source.
    if (row !== undefined && isDirectory(row.mode) && (await run.state.inode(row.ino)) === undefined) {
      return { ino: row.ino, isNew: false };
    }
    await this.#clear(place, row);
    return { ino: await this.#editor.makeDirectory(source, place), isNew: true };
  }

  async #file(source: InodeRow, place: RollbackEntry, row: InodeRow | undefined): Promise<void> {
    const { run } = this;
    const { inodes } = this.matchers;
    const isInPlace = row !== undefined && (await this.#standsFor(await this.#wanted(source, place), row, place));
    if (!isInPlace) await this.#clear(place, row);
    const ino = isInPlace ? row.ino : await this.#bringBack(source, place);
    const wanted = await this.#wanted(source, place);
    const versions = wanted === source ? place.versions : 'none';
    if ((await inodes.setAttributes(source, ino, place.path, { ...place, versions })) && isInPlace) {
      run.counts.restored++;
    }
    // The snapshot's lock belongs to the snapshot's version.
    if (wanted !== source) return;
    // A locked file takes no further names.
    if (source.links > 1 && hasLock(source) && this.#isFirstPass) {
      await this.#later.mark(place.oldParent.ino, place.name);
    } else {
      await inodes.setLock(source, ino, place.path);
    }
  }

  /** Returns the source, with the id of the present file if the key keeps newer versions. */
  async #wanted(source: InodeRow, place: RollbackEntry): Promise<InodeRow> {
    const key = rollbackEntryKey(place, source);
    const row =
      key !== undefined && (await this.matchers.histories.hasNewer(this.run.live, key))
        ? await this.#row(place)
        : undefined;
    return row === undefined || row.version === source.version
      ? source
      : changedInode(source, { version: row.version });
  }

  async #standsFor(source: InodeRow, row: InodeRow, { versions }: RollbackEntry): Promise<boolean> {
    if (row.ino === this.#copies.get(source.ino)) return true;
    // An id must not come to denote another version.
    if (versions !== 'none' && row.version !== 0 && row.version !== source.version) return false;
    if (row.ino !== source.ino) {
      if (row.links !== source.links || (row.links > 1 && !hasLock(row))) return false;
      if ((await this.run.state.linkedInode(row.ino)) !== undefined) return false;
    }
    return this.matchers.inodes.hasContent(source, row);
  }

  async #bringBack(source: InodeRow, place: RollbackEntry): Promise<Ino> {
    const editor = this.#editor;
    const copy = this.#copies.get(source.ino);
    if (copy !== undefined && (await editor.link(source, copy, place))) return copy;
    const original = await this.run.dependencies.metadataStore.inode(source.ino);
    if (original !== undefined && hasName(original) && (await this.matchers.inodes.hasContent(source, original))) {
      const isBack =
        source.links > 1 ? await editor.link(source, source.ino, place) : await editor.moveBack(source, place);
      if (isBack) {
        return source.ino;
      }
    }
    const ino = await editor.copy(source, place);
    if (source.links > 1 && this.#copies.size < RESTORED_LINKS_MAX) this.#copies.set(source.ino, ino);
    return ino;
  }
}
