/**
 * Lets the owner of a key publish content that another partition has stored, as when the key has moved during an
 * upload.
 */
import { refuse } from '../../../base/errors.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { Draft, FileOwner } from '../../namespace/api/object-store.js';
import type { SavedObject } from '../../namespace/api/snapshots.js';
import { MOVE_BATCH_BYTES, MOVE_BATCH_RECORDS } from '../limits.js';
import { ContentDraft, sealed } from '../../objects/content-draft.js';
import { listExtentBlobs, classNamed, localExtent, type RangeDependencies } from './dependencies.js';
import { movedRecordBytes } from './records.js';
import { ExtentReader } from './span-reader.js';

/** Describes uploaded content that one partition has stored, for the partition that now has its key. */
export interface MovedDraft {
  readonly size: number;
  readonly extents: readonly Extent[];
  readonly storageClass: string;
  readonly isClassChosen: boolean;
  readonly owner: FileOwner | undefined;
}

/**
 * Describes a draft as a `MovedDraft`, and passes that to `send`. The draft's blobs are kept while `send` runs.
 * @throws OperatingError EAGAIN if its extents do not fit in one message
 */
export async function sendDraft<T>(
  dependencies: RangeDependencies,
  draft: Draft,
  send: (moved: MovedDraft) => Promise<T>,
): Promise<T> {
  const content = await sealed(draft);
  const reader = new ExtentReader(dependencies);
  const { row, tail } = content.contents();
  const extents: Extent[] = [];
  let bytes = 0;
  const storedExtents = row === undefined ? [] : reader.of(row);
  for await (const extent of storedExtents) {
    extents.push(extent);
    bytes += movedRecordBytes({ kind: 'extent', extent });
    if (extents.length > MOVE_BATCH_RECORDS || bytes > MOVE_BATCH_BYTES) {
      refuse('EAGAIN', 'the key has moved to another partition');
    }
  }
  const { size, storageClass, chosenClass, owner } = content;
  const described = {
    size,
    owner,
    storageClass: dependencies.objects.classes.nameOf(storageClass),
    isClassChosen: chosenClass !== undefined,
  };
  const held = await reader.hold(extents);
  return send({ ...described, extents: [...extents, ...tail] }).finally(() => held.close());
}

/**
 * Borrows the blobs of a draft from the partition `from`, and passes a local draft of them to `publish`.
 * @param publish also gets the partitions that store the blobs
 */
export async function receiveDraft<T>(
  dependencies: RangeDependencies,
  from: number,
  { size, extents, storageClass, isClassChosen, owner }: MovedDraft,
  publish: (draft: Draft, lenders: ReadonlySet<number>) => Promise<T>,
): Promise<T> {
  const number = classNamed(dependencies.objects.classes, storageClass);
  const borrowed = await dependencies.loans.borrow(from, listExtentBlobs(extents));
  const draft = new ContentDraft(dependencies.objects.contentOptions, undefined);
  Object.assign(draft, { storageClass: number, chosenClass: isClassChosen ? number : undefined, owner });
  try {
    await draft.fillWith(
      extents.map((extent) => localExtent(extent, borrowed)),
      size,
    );
    return await publish(draft, borrowed.lenders);
  } finally {
    await draft.close();
    await borrowed.close();
  }
}

/**
 * Returns a draft that shares the data of an object in a snapshot.
 * @throws OperatingError EAGAIN if a blob has just been repacked
 */
export async function createMovedDraft(
  dependencies: RangeDependencies,
  { extents, size, storageClass }: SavedObject,
): Promise<Draft> {
  const all = await extents();
  const held = await new ExtentReader(dependencies).hold(all);
  const draft = new ContentDraft(dependencies.objects.contentOptions, undefined);
  Object.assign(draft, { storageClass, chosenClass: storageClass === 0 ? undefined : storageClass });
  try {
    await draft.fillWith(all, size);
    return draft;
  } catch (thrown) {
    await draft.close();
    throw thrown;
  } finally {
    await held.close();
  }
}
