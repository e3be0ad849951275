/**
 * The sending end of a transfer. It reads snapshots, or present files that do not change, so it needs no lock for long
 * and writes nothing.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, crashOnBug, isErrno, refuse } from '../../../base/errors.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import type { TreeTransfer } from '../../../metadata/index/schema/mirror-rows.js';
import { CACHE_TAG } from '../../namespace/api/exclusions.js';
import { chosenPaths, includedState } from '../../namespace/api/included-paths.js';
import {
  FILE_RANGE_BYTES_MAX,
  type FileRange,
  type MissingFile,
  MissingList,
  NO_FILES,
} from '../../namespace/api/missing-files.js';
import { fileType, isDirectory } from '../../namespace/api/modes.js';
import { isPresentState } from '../../namespace/api/present-files.js';
import type { PoolOutgoing, FileRangeReader, SendOptions } from '../../namespace/api/mirrors.js';
import { type Change, type ChangePosition, Resumption } from '../../namespace/api/tree-changes.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { SHARED_BYTES_MAX, SHARED_BYTES_MIN } from '../limits.js';
import { SavedState } from '../snapshots/saved-state.js';
import { checkLive, watchSnapshot } from '../snapshots/snapshot-watch.js';
import { ancestry } from './admission.js';
import { readContentPieces, type SentFile } from './content-pieces.js';
import { hasCacheSignature, isDataError, readExtents, type ReadDependencies } from './extent-reads.js';
import type { FilterOptions } from './link-filter.js';
import { describeMissingRange, rangesByInode } from './missing-ranges.js';
import { ChangeReadAhead } from './read-ahead.js';
import { type SavedLink, SavedTree } from './saved-tree.js';
import { SharedExtents } from './shared-extents.js';
import { type ChangeSink, TreeDiff, TreeListing } from './tree-diff.js';
import { pathText, findPathRow, describeTreeState } from './tree-states.js';

export interface SenderDependencies extends ReadDependencies {
  readonly clock: Pick<Clock, 'yield'>;
  readonly stopped: () => boolean;
}

/** The path of a transfer is for messages, and its schema bounds it. */
const PATH_CHARS_MAX = 4096;

export class MirrorSender implements PoolOutgoing {
  readonly missing = new MissingList();

  /** @param only the one file that is sent, if the path names a file */
  private constructor(
    private readonly dependencies: SenderDependencies,
    private readonly options: SendOptions,
    readonly transfer: TreeTransfer,
    private readonly top: number,
    private readonly only: SavedLink | undefined,
    private readonly changeCount: number,
    private readonly snapshotChecks: readonly (() => void)[],
  ) {}

  static async open(dependencies: SenderDependencies, options: SendOptions): Promise<MirrorSender> {
    const { metadataStore, clock } = dependencies;
    const { pool, snapshot, since, path, included, exclusions, baseExclusions } = options;
    const { changeCount } = metadataStore;
    const stored = [snapshot, since ?? snapshot].filter((each) => !isPresentState(each));
    const checks = stored.map((each) => watchSnapshot(metadataStore, each));
    const shown = pathText(path);
    const state = new SavedState(metadataStore.index, snapshot, clock);
    const row = await findPathRow(state, path);
    const parent = await findPathRow(state, path.slice(0, -1));
    if (!isPresentState(snapshot)) checkLive(metadataStore, snapshot);
    if (row === undefined || parent === undefined) {
      return refuse('ENOENT', `the snapshot "${snapshot.name}" has no ${shown}`);
    }
    const required = options.skipsAbsent === true ? [] : chosenPaths(options);
    for (const wanted of required) {
      const found = await findPathRow(state, wanted);
      if (found === undefined) refuse('ENOENT', `the snapshot "${snapshot.name}" has no ${pathText(wanted)}`);
    }
    const place = { kind: 'name', parent: parent.ino, name: path.at(-1) ?? '' } as const;
    const only = isDirectory(row.mode) ? undefined : { place, ino: row.ino, type: fileType(row.mode) };
    if (isPresentState(snapshot)) await checkNoMixture(dependencies, only === undefined ? row.ino : parent.ino);
    if (since !== undefined) {
      if (only !== undefined) {
        refuse('ENOTDIR', `${shown} is not a directory`, 'Only a directory can be sent incrementally.');
      }
      await checkBase(dependencies, options, since, row.ino);
    }
    const base =
      since && includedState(await describeTreeState(metadataStore, pool, since, row.ino), included, baseExclusions);
    const target = includedState(await describeTreeState(metadataStore, pool, snapshot, row.ino), included, exclusions);
    const transfer = { source: pool, path: shown.slice(0, PATH_CHARS_MAX), ...(base && { base }), target };
    const top = only === undefined ? row.ino : parent.ino;
    return new MirrorSender(dependencies, options, transfer, top, only, changeCount, checks);
  }

  async #tree(snapshot: SendOptions['snapshot'], hasSignature = this.#hasSignature): Promise<SavedTree> {
    const { metadataStore, clock } = this.dependencies;
    const { since, included } = this.options;
    const exclusions = snapshot === since ? this.options.baseExclusions : this.options.exclusions;
    const filter = exclusions && { exclusions, hasSignature };
    const tree = await SavedTree.open(metadataStore.index, clock, snapshot, this.top, { included, filter });
    if (this.options.staysPrivate === true) await tree.closeTopIfPrivate();
    return tree;
  }

  /** A tag that cannot be read excludes nothing. In the base, it leaves unknown what the receiver has. */
  readonly #hasSignature: FilterOptions['hasSignature'] = async (state, file) => {
    try {
      return await hasCacheSignature(this.dependencies, state, file);
    } catch (thrown) {
      if (!isDataError(asOperatingError(thrown))) throw thrown;
      if (state.id === this.options.since?.id) refuseUnknownTag();
      return false;
    }
  };

  async *changes(
    from?: ChangePosition,
    mayReuse = false,
    mayShare = false,
  ): AsyncGenerator<readonly Change[], void, undefined> {
    const resumption = new Resumption(from);
    let tree: SavedTree | undefined;
    const onLost = async (place: SavedLink['place'], range: OffsetSpan): Promise<void> => {
      this.#check();
      tree ??= await this.#tree(this.options.snapshot);
      this.missing.add(await describeMissingRange(tree, place, range));
    };
    const ahead = new ChangeReadAhead(
      this.dependencies,
      resumption,
      mayReuse,
      onLost,
      mayShare ? await this.#sharing() : undefined,
    );
    for await (const changes of ahead.batches(() => this.#list(ahead))) {
      this.#check();
      yield changes;
      // Shared ranges need no I/O, which would let other work run.
      if (changes.at(-1)?.kind === 'share') await this.dependencies.clock.yield();
    }
    resumption.end();
  }

  async measure(
    signal: AbortSignal,
    from?: ChangePosition,
    mayShare = false,
  ): Promise<{ count: number; bytes: number }> {
    const resumption = new Resumption(from);
    const sharing = mayShare ? await this.#sharing(signal) : undefined;
    const total = { count: 0, bytes: 0 };
    await this.#list({
      add: (change) => {
        if (signal.aborted) refuse('ECANCELED', 'the transfer has ended');
        resumption.needs(change);
        total.count++;
      },
      content: async (file, base) => {
        // An estimate is not worth reading the extents of each small file.
        const exact = file.row.size < SHARED_BYTES_MAX ? undefined : sharing;
        total.bytes += await this.#dataBytes(file, base, resumption.contentOffset, exact);
      },
    });
    return total;
  }

  async sharesData(signal: AbortSignal): Promise<boolean> {
    const sharing = await this.#sharing(signal);
    await this.#list({
      add: () => {
        if (signal.aborted || sharing.hasFound) refuse('ECANCELED', 'the transfer has ended');
      },
      content: async (file, base) => {
        if (file.row.size >= SHARED_BYTES_MIN) await this.#dataBytes(file, base, 0, sharing);
      },
    }).catch((thrown: unknown) => {
      if (!sharing.hasFound || !isErrno(thrown, 'ECANCELED')) throw thrown;
    });
    return sharing.hasFound;
  }

  async #sharing(signal?: AbortSignal): Promise<SharedExtents> {
    const { metadataStore, clock } = this.dependencies;
    const { since, missing = NO_FILES } = this.options;
    // This tree is used under the lock, where no file can be read. It may lack files of the base, but has no others.
    const tree = since && (await this.#tree(since, async () => true));
    const base = tree && {
      tree,
      missing: await rangesByInode(tree, missing),
      list: (sink: ChangeSink) => this.#list(sink),
    };
    return new SharedExtents(metadataStore, base, async () => {
      if (signal?.aborted === true) refuse('ECANCELED', 'the transfer has ended');
      this.#check();
      await clock.yield();
    });
  }

  async #dataBytes(
    file: SentFile,
    base: SentFile | undefined,
    start: number,
    sharing: SharedExtents | undefined,
  ): Promise<number> {
    if (base === undefined && start === 0 && sharing === undefined) return file.row.allocatedBytes;
    await sharing?.begin(file, base, start);
    const { metadataStore, clock } = this.dependencies;
    let bytes = 0;
    for (let at = start; at < file.row.size;) {
      const { pieces, end } = await metadataStore.exclusively(() =>
        readContentPieces(metadataStore.index, file, base, at),
      );
      for (const piece of pieces) {
        const parts =
          piece.kind === 'blob' && sharing !== undefined ? await sharing.divide(file.row.ino, piece) : [piece];
        for (const part of parts) {
          if (part.kind === 'inline' || (part.kind === 'blob' && part.blob !== GIVEN_UP)) bytes += part.bytes;
        }
      }
      at = end;
      if (at < file.row.size) await clock.yield();
    }
    return bytes;
  }

  /** What was read of a snapshot is valid if the snapshot is still the same afterwards. */
  #check(): void {
    const { snapshot } = this.options;
    for (const check of this.snapshotChecks) check();
    if (isPresentState(snapshot) && this.dependencies.metadataStore.changeCount !== this.changeCount) {
      refuse(
        'EAGAIN',
        'the pool has changed while its present files were being sent',
        'Try again, with a snapshot if the pool can take one.',
      );
    }
    if (this.dependencies.stopped()) refuse('ECANCELED', 'the pool is closing');
  }

  async #list(sink: ChangeSink): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    const { index, classes } = metadataStore;
    const { snapshot, since } = this.options;
    const dependencies = { index, clock, classes };
    try {
      const after = await this.#tree(snapshot);
      if (since === undefined) {
        await new TreeListing(dependencies, after, sink).whole(this.only);
      } else {
        const before = await this.#tree(since);
        await new TreeDiff(
          dependencies,
          before,
          after,
          sink,
          await rangesByInode(before, this.options.missing ?? NO_FILES),
        ).changes();
      }
    } catch (error) {
      crashOnBug(error);
      this.#check();
      throw error;
    }
    this.#check();
  }

  async readFile(file: MissingFile): Promise<FileRange | undefined> {
    const tree = await this.#tree(this.options.snapshot);
    for (const [ino, { start, end }] of await rangesByInode(tree, { files: [file], count: 1 })) {
      const { size, mtime, ctime } = await tree.row(ino);
      const data =
        start < end &&
        end <= Math.min(size, start + FILE_RANGE_BYTES_MAX) &&
        (await this.read(ino, start, end - start));
      if (data) return { size, mtime, ctime, data };
    }
    return undefined;
  }

  readonly read: FileRangeReader = async (id, start, bytes) => {
    const { dependencies, options } = this;
    const state = new SavedState(
      dependencies.metadataStore.index,
      options.snapshot,
      dependencies.clock,
      options.snapshot.full,
    );
    const row = await state.linkedInode(id);
    if (row === undefined) return undefined;
    const data = await readExtents(dependencies, state, row, { start, end: start + bytes }).catch((thrown: unknown) => {
      if (!isDataError(asOperatingError(thrown))) throw thrown;
      return undefined;
    });
    this.#check();
    return data?.length === bytes ? data : undefined;
  };
}

/** The live rows of a mirror are a mixture of two states while it applies changes. */
async function checkNoMixture({ metadataStore }: SenderDependencies, top: number): Promise<void> {
  const changing = metadataStore.mirrors.changing?.directory;
  if (changing === undefined) return;
  if (
    (await ancestry(metadataStore, top)).includes(changing) ||
    (await ancestry(metadataStore, changing)).includes(top)
  ) {
    refuse(
      'EBUSY',
      'a mirror in this tree has not finished applying a transfer',
      'Send a snapshot of it, and the other directories with --path.',
    );
  }
}

function refuseUnknownTag(): never {
  refuse('ESTALE', `a file ${CACHE_TAG} of the base is unreadable`, 'Send the whole tree.');
}

/**
 * Returns true if both trees have a directory that only one of them shows as empty. The table of changes does not list
 * its files.
 */
async function excludesDifferently(
  { metadataStore, clock }: Pick<SenderDependencies, 'metadataStore' | 'clock'>,
  snapshots: readonly SendOptions['snapshot'][],
  top: number,
): Promise<boolean> {
  const ofEither = snapshots.flatMap(({ excluded }) => excluded ?? []);
  const ofOne = ofEither.filter((ino) => !snapshots.every(({ excluded }) => excluded?.includes(ino)));
  if (ofOne.length === 0) return false;
  const trees = await Promise.all(snapshots.map((each) => SavedTree.open(metadataStore.index, clock, each, top)));
  for (const ino of ofOne) {
    const answers = await Promise.all(trees.map((tree) => tree.contains(ino)));
    if (!answers.includes(false)) return true;
  }
  return false;
}

async function checkBase(
  { metadataStore, clock }: SenderDependencies,
  { snapshot, path, included, baseExclusions, missing = NO_FILES }: SendOptions,
  since: SendOptions['snapshot'],
  top: number,
): Promise<void> {
  const row = await new SavedState(metadataStore.index, since, clock).inode(top);
  checkLive(metadataStore, since);
  if (row === undefined) {
    refuse(
      'ESTALE',
      `the directory that is ${pathText(path)} in "${snapshot.name}" is not in "${since.name}"`,
      'Send the whole tree.',
    );
  }
  if (included !== undefined) {
    // The changes would miss the entries of a directory that kept only some names in one of the two trees.
    const before = await SavedTree.open(metadataStore.index, clock, since, top, { included });
    const after = await SavedTree.open(metadataStore.index, clock, snapshot, top, { included });
    if (!isDeepStrictEqual(before.limited, after.limited)) {
      refuse('ESTALE', `a directory above an included path was replaced since "${since.name}"`, 'Send the whole tree.');
    }
  }
  if (await excludesDifferently({ metadataStore, clock }, [since, snapshot], top)) {
    const message = `"${since.name}" and "${snapshot.name}" do not exclude the same directories from this tree`;
    refuse('ESTALE', message, 'Send the whole tree.');
  }
  if (baseExclusions?.caches === true && missing.files.some((file) => file.path.at(-1) === CACHE_TAG)) {
    refuseUnknownTag();
  }
  const partial = [since, snapshot].find(({ full }) => !full);
  if (partial !== undefined && metadataStore.countsChanges) {
    refuse(
      'EINVAL',
      `the snapshot "${partial.name}" is from a release whose snapshots hold no buckets or versions`,
      'Send the whole tree.',
    );
  }
}
