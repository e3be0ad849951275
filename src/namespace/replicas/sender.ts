/** The sending end of a transfer. It reads only snapshots, so it needs no lock for long and works on a read-only pool. */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, crashOnBug, refuse } from '../../base/errors.js';
import { GIVEN_UP } from '../../index/schema/extent-row.js';
import type { Transfer } from '../../index/schema/replica-rows.js';
import { MissingList, NO_FILES } from '../api/missing-files.js';
import { fileType, isDirectory } from '../api/modes.js';
import type { PoolOutgoing, ReadRange, SendOptions } from '../api/replicas.js';
import { type Change, type Position, Resumption } from '../api/tree-changes.js';
import { SavedState } from '../snapshots/saved-state.js';
import { checkLive } from '../snapshots/snapshot-tree.js';
import { piecesFrom, type SavedFile } from './content-pieces.js';
import { isUnreadable, readExtents, type ReadParts } from './extent-reads.js';
import { missingAt, rangesByInode } from './missing-ranges.js';
import { ReadAhead } from './read-ahead.js';
import { type Link, SavedTree } from './saved-tree.js';
import { type ChangeSink, TreeDiff, TreeListing } from './tree-diff.js';
import { pathText, rowAt, stateOf } from './tree-states.js';

export interface SenderParts extends ReadParts {
  readonly clock: Pick<Clock, 'yield'>;
  readonly stopped: () => boolean;
}

/** The path of a transfer is for messages, and its schema bounds it. */
const PATH_CHARS_MAX = 4096;

export class Sender implements PoolOutgoing {
  readonly missing = new MissingList();

  /** @param only the one file that is sent, if the path names a file */
  private constructor(
    private readonly parts: SenderParts,
    private readonly options: SendOptions,
    readonly transfer: Transfer,
    private readonly top: number,
    private readonly only: Link | undefined,
  ) {}

  static async open(parts: SenderParts, options: SendOptions): Promise<Sender> {
    const { metadataStore, clock } = parts;
    const { pool, snapshot, since, path } = options;
    const shown = pathText(path);
    const state = new SavedState(metadataStore.index, snapshot.id, clock);
    const [row, parent] = [await rowAt(state, path), await rowAt(state, path.slice(0, -1))];
    checkLive(metadataStore, snapshot);
    if (row === undefined || parent === undefined) return refuse('ENOENT', `the snapshot "${snapshot.name}" has no ${shown}`);
    const place = { kind: 'name', parent: parent.ino, name: path.at(-1) ?? '' } as const;
    const only = isDirectory(row.mode) ? undefined : { place, ino: row.ino, type: fileType(row.mode) };
    if (since !== undefined) {
      if (only !== undefined) refuse('ENOTDIR', `${shown} is not a directory`, 'Only a directory can be sent incrementally.');
      await checkBase(parts, options, since, row.ino);
    }
    const [base, target] = [
      since && (await stateOf(metadataStore, pool, since, row.ino)),
      await stateOf(metadataStore, pool, snapshot, row.ino),
    ];
    const transfer = { source: pool, path: shown.slice(0, PATH_CHARS_MAX), ...(base && { base }), target };
    return new Sender(parts, options, transfer, only === undefined ? row.ino : parent.ino, only);
  }

  async *changes(from?: Position, mayReuse = false): AsyncGenerator<readonly Change[], void, undefined> {
    const resumption = new Resumption(from);
    let tree: SavedTree | undefined;
    const ahead = new ReadAhead(this.parts, resumption, mayReuse, async (place, range) => {
      this.#check();
      tree ??= await SavedTree.open(this.parts.metadataStore.index, this.parts.clock, this.options.snapshot, this.top);
      this.missing.add(await missingAt(tree, place, range));
    });
    for await (const changes of ahead.batches(() => this.#list(ahead))) {
      this.#check();
      yield changes;
    }
    resumption.end();
  }

  async measure(signal: AbortSignal, from?: Position): Promise<{ count: number; bytes: number }> {
    const resumption = new Resumption(from);
    const total = { count: 0, bytes: 0 };
    await this.#list({
      add: (change) => {
        if (signal.aborted) refuse('ECANCELED', 'the transfer has ended');
        resumption.needs(change);
        total.count++;
      },
      content: async (file, base) => {
        total.bytes += await this.#dataBytes(file, base, resumption.contentOffset);
      },
    });
    return total;
  }

  async #dataBytes(file: SavedFile, base: SavedFile | undefined, start: number): Promise<number> {
    if (base === undefined && start === 0) return file.row.allocatedBytes;
    const { metadataStore, clock } = this.parts;
    let bytes = 0;
    for (let at = start; at < file.row.size;) {
      const { pieces, end } = await metadataStore.exclusively(() => piecesFrom(metadataStore.index, file, base, at));
      for (const piece of pieces) if (piece.kind === 'inline' || (piece.kind === 'blob' && piece.blob !== GIVEN_UP)) bytes += piece.bytes;
      if ((at = end) < file.row.size) await clock.yield();
    }
    return bytes;
  }

  /** What was read of a snapshot is valid if the snapshot still exists afterwards. */
  #check(): void {
    const { snapshot, since = snapshot } = this.options;
    for (const each of [snapshot, since]) checkLive(this.parts.metadataStore, each);
    if (this.parts.stopped()) refuse('ECANCELED', 'the pool is closing');
  }

  async #list(sink: ChangeSink): Promise<void> {
    const { metadataStore, clock } = this.parts;
    const { index, classes } = metadataStore;
    const { snapshot, since } = this.options;
    const parts = { index, clock, classes };
    try {
      const after = await SavedTree.open(index, clock, snapshot, this.top);
      if (since === undefined) await new TreeListing(parts, after, sink).whole(this.only);
      else {
        const before = await SavedTree.open(index, clock, since, this.top);
        await new TreeDiff(parts, before, after, sink, await rangesByInode(before, this.options.missing ?? NO_FILES)).changes();
      }
    } catch (error) {
      crashOnBug(error);
      this.#check();
      throw error;
    }
    this.#check();
  }

  readonly read: ReadRange = async (id, start, bytes) => {
    const { parts, options } = this;
    const state = new SavedState(parts.metadataStore.index, options.snapshot.id, parts.clock, options.snapshot.full);
    const row = await state.linkedInode(id);
    if (row === undefined) return undefined;
    const data = await readExtents(parts, state, row, { start, end: start + bytes }).catch((thrown: unknown) => {
      if (!isUnreadable(asOperatingError(thrown))) throw thrown;
      return undefined;
    });
    this.#check();
    return data?.length === bytes ? data : undefined;
  };
}

async function checkBase(
  { metadataStore, clock }: SenderParts,
  { snapshot, path }: SendOptions,
  since: SendOptions['snapshot'],
  top: number,
): Promise<void> {
  const row = await new SavedState(metadataStore.index, since.id, clock).inode(top);
  checkLive(metadataStore, since);
  if (row === undefined)
    refuse('ESTALE', `the directory that is ${pathText(path)} in "${snapshot.name}" is not in "${since.name}"`, 'Send the whole tree.');
  const partial = [since, snapshot].find(({ full }) => !full);
  if (partial !== undefined && metadataStore.countsChanges)
    refuse(
      'EINVAL',
      `the snapshot "${partial.name}" is from a release whose snapshots hold no buckets or versions`,
      'Send the whole tree.',
    );
}
