/** Sends a point, or a part of it. It gathers the changes in windows, and fetches the data of a few windows ahead. */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { isUuid } from '../../../base/data/ids.js';
import { allSettled } from '../../../base/errors.js';
import { checksum } from '../../../base/native/checksums.js';
import { type Included, includedState } from '../../../engine/namespace/api/included-paths.js';
import type { TreeTransfer } from '../../../metadata/index/schema/mirror-rows.js';
import { NO_FILES } from '../../../engine/namespace/api/missing-files.js';
import type { BrowseScope, OutgoingTransfer } from '../../../engine/namespace/api/mirrors.js';
import {
  type Change,
  CHANGE_DATA_BYTES_MAX,
  type ChangePosition,
  Resumption,
  type ShareChange,
} from '../../../engine/namespace/api/tree-changes.js';
import { READ_BYTES, WINDOW_CHANGES, WINDOWS_AHEAD } from '../limits.js';
import type { PointManifest, TreeReference } from './log.js';
import type { PackBytes } from './packs/pack-reader.js';
import type { RepositoryDependencies } from './dependencies.js';
import { PointWalk, select, type PointSelection, type PointWalkStep as WalkStep } from './point-walk.js';
import { ACCOUNTS, decodePiece, type BackupFilePiece, ROW, rowKey, slicePiece } from './rows.js';
import { sliceShare, sharingSteps } from './shared-pieces.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** About what a change takes apart from its large fields. */
const CHANGE_BYTES = 256;
/**
 * Measuring many small files costs much of their restore, so the manifest's totals serve instead. They count holes and
 * shared data too.
 */
const ESTIMATED_NODES_MIN = 10_000;

type Step = WalkStep | ShareChange;
type Batches = AsyncGenerator<readonly Change[], void, undefined>;

function bytesOf(step: Step): number {
  if (step.kind === 'piece') return step.extent?.bytes ?? 0;
  if (step.kind === 'xattr') return step.value?.length ?? 0;
  if (step.kind === 'node') return step.attributes.parts.length + step.attributes.target.length;
  return step.kind === 'bucket' ? CHANGE_DATA_BYTES_MAX / 16 : 0;
}

/** A part of a tree is another state than the whole. */
function transferOf({ source, path, target }: TreeTransfer, names: readonly string[]): TreeTransfer {
  if (names.length === 0) return { source, path, target };
  const within = Buffer.from(names.join('/'), 'latin1');
  const id = checksum(Buffer.from(target.id), within).toString('hex');
  assert(isUuid(id), 'a digest is hexadecimal');
  return { source, path: `${path.replace(/\/$/, '')}/${within.toString()}`.slice(0, 8192), target: { ...target, id } };
}

/** Returns the sending end of a transfer that reads a point, or one path of it. */
export async function openOutgoing(
  store: RepositoryDependencies,
  { transfer, tree }: PointManifest,
  path: readonly string[],
  included?: Included,
): Promise<OutgoingTransfer> {
  // Without its root, nothing of a point is left.
  await store.trees.node(tree.root);
  const isWhole = path.length === 0 && included === undefined;
  const isEstimated = isWhole && tree.nodes >= ESTIMATED_NODES_MIN && tree.bytes / tree.nodes < READ_BYTES;
  const selection = await select(store, tree, path);
  for (const rest of included ?? []) await select(store, tree, [...path, ...rest]);
  const target = includedState(transfer.target, included);
  const own = transferOf({ ...transfer, target }, path);
  return new StoreOutgoing(store, { ...selection, included }, own, isEstimated ? tree : undefined);
}

export async function readAccounts(
  store: RepositoryDependencies,
  { tree, hasAccounts }: PointManifest,
): Promise<Buffer | undefined> {
  if (!hasAccounts) return undefined;
  const pieces: Buffer[] = [];
  const rows = store.trees.rows(tree.root, rowKey(ACCOUNTS, ROW.content), rowKey(ACCOUNTS, ROW.content + 1));
  for await (const [key, value] of rows) {
    const { extent } = decodePiece(key, value);
    if (extent !== undefined) pieces.push(await store.packs.readCached(extent));
  }
  return Buffer.concat(pieces);
}

export async function readDefinitions(
  store: RepositoryDependencies,
  { tree }: PointManifest,
): Promise<Buffer | undefined> {
  const pieces: Buffer[] = [];
  const rows = store.trees.rows(tree.root, rowKey(ACCOUNTS, ROW.xattr), rowKey(ACCOUNTS, ROW.xattr + 1));
  for await (const [, value] of rows) {
    pieces.push(Buffer.from(value, 'latin1'));
  }
  return pieces.length === 0 ? undefined : Buffer.concat(pieces);
}

class StoreOutgoing implements OutgoingTransfer {
  /** The files with damaged rows. Damaged data arrives as `lost` changes. */
  missing = NO_FILES;

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly selection: PointSelection,
    readonly transfer: TreeTransfer,
    private readonly totals: Pick<TreeReference, 'nodes' | 'bytes'> | undefined,
  ) {}

  changes(from?: ChangePosition, _mayReuse?: boolean, mayShare = false): Batches {
    return this.#withData(new PointWalk(this.store, this.selection), from, mayShare);
  }

  browse(scope: BrowseScope): Batches {
    const walk = new PointWalk(this.store, this.selection, scope);
    return scope.withContent ? this.#withData(walk, undefined, false) : this.#withoutData(walk);
  }

  async *#withoutData(walk: PointWalk): Batches {
    this.missing = walk.missing;
    try {
      for await (const steps of walk.steps()) yield steps.filter((step) => step.kind === 'node');
    } catch (thrown) {
      throw this.store.failureOf(thrown);
    }
  }

  async *#withData(walk: PointWalk, from: ChangePosition | undefined, mayShare: boolean): Batches {
    const ahead: Promise<Change[][]>[] = [];
    this.missing = walk.missing;
    try {
      for await (const window of this.#windows(from, mayShare, walk)) {
        const fetched = this.#fetch(window);
        // The failure is thrown when the window's turn comes.
        fetched.catch(ignoreReportedElsewhere);
        ahead.push(fetched);
        if (ahead.length > WINDOWS_AHEAD) yield* (await ahead.shift()) ?? [];
      }
      while (ahead.length > 0) yield* (await ahead.shift()) ?? [];
    } catch (thrown) {
      throw this.store.failureOf(thrown);
    } finally {
      await allSettled(ahead);
    }
  }

  /** Yields what the receiver lacks. No piece with data is longer than one change. */
  async *#windows(
    from: ChangePosition | undefined,
    mayShare: boolean,
    walk = new PointWalk(this.store, this.selection),
  ): AsyncGenerator<readonly Step[], void, undefined> {
    const resumption = new Resumption(from);
    const shared = sharingSteps();
    let window: Step[] = [];
    let bytes = 0;
    for await (const steps of walk.steps()) {
      const outgoingSteps = mayShare ? steps.flatMap(shared) : steps;
      for (const step of outgoingSteps) {
        for (const part of lackingParts(step, resumption)) {
          window.push(part);
          bytes += bytesOf(part);
          if (bytes < READ_BYTES && window.length < WINDOW_CHANGES) continue;
          yield window;
          window = [];
          bytes = 0;
        }
      }
    }
    resumption.end();
    if (window.length > 0) yield window;
  }

  /** Returns the changes of a window in batches. */
  async #fetch(window: readonly Step[]): Promise<Change[][]> {
    const extents = window.flatMap((step) => (step.kind === 'piece' ? (step.extent ?? []) : []));
    const found = await this.store.packs.readAll(extents);
    const batches: Change[][] = [];
    let bytes = Infinity;
    for (const step of window) {
      if (bytes >= CHANGE_DATA_BYTES_MAX) {
        batches.push([]);
        bytes = 0;
      }
      bytes += CHANGE_BYTES + bytesOf(step);
      if (step.kind !== 'piece') batches.at(-1)?.push(step);
      else batches.at(-1)?.push(...contentOf(step, step.extent && found.get(step.extent)));
    }
    return batches;
  }

  async measure(
    signal: AbortSignal,
    from?: ChangePosition,
    mayShare = false,
  ): Promise<{ count: number; bytes: number }> {
    if (this.totals !== undefined && (from?.count ?? 0) === 0) {
      return { count: this.totals.nodes, bytes: this.totals.bytes };
    }
    const total = { count: from?.count ?? 0, bytes: 0 };
    try {
      for await (const window of this.#windows(from, mayShare)) {
        this.store.objects.throwIfAborted(signal);
        for (const step of window) {
          if ('offset' in step) total.bytes += bytesOf(step);
          else total.count++;
        }
      }
    } catch (thrown) {
      throw this.store.failureOf(thrown);
    }
    return total;
  }
}

/** Turns what was found of a piece into changes. The rest is lost. */
function contentOf({ offset, bytes, extent }: BackupFilePiece, found: readonly PackBytes[] = []): Change[] {
  const changes: Change[] = [];
  let at = offset;
  for (const { data, ...part } of found) {
    const start = offset + part.offset - (extent?.offset ?? 0);
    if (start > at) changes.push({ kind: 'lost', offset: at, bytes: start - at });
    changes.push({ kind: 'data', offset: start, bytes: data.length, data });
    at = start + data.length;
  }
  if (at < offset + bytes) changes.push({ kind: 'lost', offset: at, bytes: offset + bytes - at });
  return changes;
}

/** Returns what the receiver lacks of a step. It must see every step, in order. */
function lackingParts(step: Step, resumption: Resumption): Step[] {
  if ('offset' in step) return divide(step, resumption.contentOffset);
  return resumption.needs(step) ? [step] : [];
}

function divide(piece: Extract<Step, { offset: number }>, from: number): Step[] {
  if (piece.kind === 'share') return sliceShare(piece, from);
  const parts: Step[] = [];
  const end = piece.offset + piece.bytes;
  const bytes = piece.extent === undefined ? piece.bytes : CHANGE_DATA_BYTES_MAX;
  for (let at = Math.max(from, piece.offset); at < end; at += bytes) {
    parts.push({ kind: 'piece', ...slicePiece(piece, at, at + bytes) });
  }
  return parts;
}
