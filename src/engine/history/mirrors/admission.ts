/** Decides whether a directory may take a transfer. A refusal names its cause, and comes before any change. */
import { OperatingError, refuse } from '../../../base/errors.js';
import { isoTime } from '../../../base/values/moment.js';
import { type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { MirrorRow, TreeState } from '../../../metadata/index/schema/mirror-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { PRESENT_FILES } from '../../namespace/api/present-files.js';
import type { KeptState, ReceiveOptions } from '../../namespace/api/mirrors.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { ReceiverDependencies } from './receipts.js';
import { SavedTree } from './saved-tree.js';
import { TreeDiff } from './tree-diff.js';
import { ancestors } from '../snapshots/ancestors.js';
import { SavedState } from '../snapshots/saved-state.js';
import { keptStates, pathText } from './tree-states.js';

/** How a directory gets into the base state of a transfer. */
export interface MirrorAdmission {
  /** The snapshot that has the base, unless the mirror is known to be in that state. */
  readonly base?: Snapshot | undefined;
  /** The directory's present files are discarded. Otherwise they must be those of `base`. */
  readonly discards: boolean;
}

const describe = ({ name, createdSeconds }: TreeState): string => `"${name}" of ${isoTime(createdSeconds)}`;

/** Returns a directory and those above it. */
export async function ancestry(metadataStore: MetadataStore, ino: Ino): Promise<Ino[]> {
  const found = [ino];
  for (let at = ino; at !== ROOT_INO && found.length < DIRECTORY_DEPTH_MAX; found.push(at)) {
    at = (await metadataStore.inode(at))?.parent ?? ROOT_INO;
  }
  return found;
}

/**
 * Checks the surroundings of a mirror. The caller holds the lock of the `MetadataStore`.
 * @param nearest the directory if it exists, and otherwise the nearest one above it
 */
export async function checkPlace(
  metadataStore: MetadataStore,
  shown: string,
  nearest: InodeRow,
  exists: boolean,
): Promise<void> {
  const { mirrors, buckets, splitBuckets } = metadataStore;
  if (!isDirectory(nearest.mode)) refuse('ENOTDIR', `${shown} is not a directory`);
  // A receiver would write the keys of other partitions, which no client sees and the next move deletes.
  for (const { name, directory } of [...buckets.values()].filter(
    (each) => splitBuckets.get(each.directory) !== undefined,
  )) {
    if (
      (await splitBuckets.around(nearest.ino)) === directory ||
      (exists && (await ancestry(metadataStore, directory)).includes(nearest.ino))
    ) {
      refuse(
        'EBUSY',
        `${shown} overlaps the bucket "${name}", which is split or moving`,
        'Use another directory, or bring the bucket into one partition with "ostraka bucket move".',
      );
    }
  }
  for (const ino of (await ancestry(metadataStore, nearest.ino)).slice(Number(exists))) {
    if (mirrors.get(ino) !== undefined) {
      refuse('EROFS', `${shown} lies inside a mirror`, 'Receive into another directory.');
    }
    const bucket = buckets.get(ino);
    if (bucket?.versioning !== undefined) {
      refuse(
        'EINVAL',
        `${shown} lies inside the bucket "${bucket.name}", which has versioning`,
        'Receive into another directory, and copy from there.',
      );
    }
  }
  if (!exists || mirrors.get(nearest.ino) !== undefined) return;
  for (const { directory } of mirrors.all()) {
    if ((await ancestry(metadataStore, directory)).includes(nearest.ino)) {
      refuse('EBUSY', `${shown} contains a mirror`, 'Receive into another directory.');
    }
  }
}

/**
 * Decides whether a directory may receive a transfer, and how it gets into the transfer's base state.
 * @param top undefined if the directory does not exist
 */
export async function admit(
  metadataStore: MetadataStore,
  options: ReceiveOptions,
  top: InodeRow | undefined,
): Promise<MirrorAdmission> {
  const { transfer, force = false, adopt = force } = options;
  const shown = pathText(options.path);
  const mirror = top && metadataStore.mirrors.get(top.ino);
  const states = top === undefined ? [] : await keptStates(metadataStore, options.pool, top.ino);
  const named = states.findLast(({ state }) => state.id === transfer.base?.id)?.snapshot;
  const isUsable = named !== undefined && top !== undefined && !(await excludesBelow(metadataStore, named, top.ino));
  const base = isUsable ? named : undefined;
  if (mirror?.holds !== undefined) return admitToMirror(options, mirror, mirror.holds, states, base);
  if (transfer.base === undefined) {
    const isEmpty =
      top === undefined || (top.size === 0 && metadataStore.buckets.get(top.ino)?.versioning === undefined);
    if (!isEmpty && !force) {
      refuse('ENOTEMPTY', `${shown} is not empty`, 'Receive into a new directory, or replace its files with --force.');
    }
    return { discards: !isEmpty };
  }
  if (base === undefined) {
    refuse(
      'ESTALE',
      `the stream is incremental, and ${shown} does not have its base, ${describe(transfer.base)}`,
      'Send the whole tree first.',
    );
  }
  if (!adopt && !force) refuse('EROFS', `${shown} is an ordinary directory, which this receiver may not make a mirror`);
  return { base, discards: force };
}

/** A snapshot that lacks files of a directory cannot show that it is unchanged, nor undo a transfer into it. */
async function excludesBelow({ index }: MetadataStore, { id, excluded = [] }: Snapshot, top: Ino): Promise<boolean> {
  const state = new SavedState(index, { id }, { yield: () => Promise.resolve() });
  for (const directory of excluded) {
    const above = await ancestors(state, directory);
    if (above.includes(top)) return true;
  }
  return false;
}

function admitToMirror(
  { transfer, path, force = false }: ReceiveOptions,
  { adopted }: MirrorRow,
  holds: NonNullable<MirrorRow['holds']>,
  states: readonly KeptState[],
  base: Snapshot | undefined,
): MirrorAdmission {
  const shown = pathText(path);
  const { target } = transfer;
  if (holds.state.id === target.id) refuse('EALREADY', `${shown} already has the snapshot ${describe(target)}`);
  if (holds.state.id === transfer.base?.id) {
    return adopted ? { base, discards: force && base !== undefined } : { discards: false };
  }
  if (force && (transfer.base === undefined || base !== undefined)) return { base, discards: true };
  if (base === undefined && (holds.source !== transfer.source || holds.path !== transfer.path)) {
    throw new OperatingError(
      'EXDEV',
      `${shown} is a mirror of ${holds.path} in the pool ${holds.source}, but the stream is of ${transfer.path} in the pool ${transfer.source}`,
      {
        hint: 'Receive it into another directory.',
      },
    );
  }
  const isLater =
    target.createdSeconds > holds.state.createdSeconds && !states.some(({ state }) => state.id === target.id);
  if (transfer.base === undefined && isLater) return { discards: true };
  // No sender can continue from its present files. Changes since an earlier state can do nothing that a whole copy
  // could not.
  const followsPresent =
    holds.state.name === PRESENT_FILES && holds.source === transfer.source && holds.path === transfer.path;
  if (followsPresent && base !== undefined && isLater) return { base, discards: true };
  if (transfer.base !== undefined && describe(transfer.base) === describe(holds.state)) {
    refuse(
      'ESTALE',
      `the stream continues from ${describe(holds.state)}, but not from the files that ${shown} has of it`,
      'A path was purged from the snapshot, or other files are left out. Send the whole tree.',
    );
  }
  const what = transfer.base === undefined ? `holds ${describe(target)}` : `continues from ${describe(transfer.base)}`;
  return refuse(
    'ESTALE',
    `the stream is out of order: it ${what}, but ${shown} is at ${describe(holds.state)}`,
    `Send it with --since "${holds.state.name}".`,
  );
}

/**
 * Checks that a directory has not changed since the snapshot `base`.
 * @throws OperatingError ESTALE unless a directory is still as a snapshot has it
 */
export async function checkMirrorUnchanged(
  { metadataStore, clock }: ReceiverDependencies,
  shown: string,
  directory: Ino,
  base: Snapshot,
): Promise<void> {
  const { index } = metadataStore;
  // Storage classes belong to this pool, and the operator may change them in a mirror too.
  const classes = { nameOf: () => '' };
  const before = await SavedTree.open(index, clock, base, directory);
  const after = await SavedTree.open(index, clock, { id: Infinity, full: true }, directory);
  const changed = (): never =>
    refuse(
      'ESTALE',
      `${shown} has changed since the snapshot "${base.name}"`,
      'To discard those changes, use --force. A snapshot keeps them.',
    );
  await new TreeDiff({ index, clock, classes }, before, after, {
    add: ({ kind }) => (kind === 'locate' ? undefined : changed()),
    content: changed,
  }).changes();
}
