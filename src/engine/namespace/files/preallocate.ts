/** Promises a file the space for a range, as fallocate(2) asks. */
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import type { ByteRange } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { NO_ROOM } from '../transactions/claims.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { preallocatedOverlap, spanningRange } from '../transactions/preallocations.js';
import { findHoles, totalRangeBytes } from '../write/holes.js';
import type { RoomAttempt } from '../write/room.js';
import type { WriteBack } from '../write/write-back.js';

/** The files that have a preallocation. Each takes about 300 bytes of memory. */
const PREALLOCATIONS_MAX = 100_000;

interface Dependencies {
  readonly metadataStore: MetadataStore;
  readonly writeBack: WriteBack;
  readonly clock: Pick<Clock, 'yield'>;
}

/** Returns the holes of a range that the file's preallocation does not cover yet. */
async function countUnpromisedBytes(
  { metadataStore, clock }: Dependencies,
  active: ActiveInode,
  range: ByteRange,
): Promise<number> {
  const countHoles = async (within: ByteRange): Promise<number> =>
    totalRangeBytes(await findHoles({ index: metadataStore.index, clock }, active, within));
  const holeBytes = await countHoles(range);
  const before = metadataStore.preallocations.get(active.ino);
  if (before === undefined || preallocatedOverlap(before, range.start, range.end) === 0) return holeBytes;
  const allHoleBytes = await countHoles(spanningRange(before, range));
  return Math.min(holeBytes, allHoleBytes - before.bytes);
}

/** @throws OperatingError ENOSPC, EDQUOT; nothing is promised then */
export async function preallocate(dependencies: Dependencies, active: ActiveInode, range: ByteRange): Promise<void> {
  const { metadataStore, writeBack } = dependencies;
  const { claims, preallocations } = metadataStore;
  const bytes = await countUnpromisedBytes(dependencies, active, range);
  if (bytes <= 0) return;
  if (preallocations.size >= PREALLOCATIONS_MAX && preallocations.get(active.ino) === undefined) {
    refuse('ENOSPC', `${PREALLOCATIONS_MAX} files have space that is allocated and not written yet`);
  }
  const storageClass = inodeStorageClass(active.row);
  const holder = {};
  await writeBack.poolRoom.retry((): RoomAttempt<void> => {
    const refusal = writeBack.admission.quotaRefusal(
      active.row,
      bytes - writeBack.admission.replacedBytes(active, bytes),
    );
    if (refusal !== undefined) return refusal;
    if (!writeBack.poolRoom.has(bytes, storageClass)) return { bytes, storageClass, use: 'growth' };
    writeBack.admission.useReplacement(active, bytes);
    return { value: claims.set(holder, active.row, { ...NO_ROOM, preallocatedBytes: bytes, quotaBytes: bytes }) };
  });
  try {
    await metadataStore.change(async (change) => {
      const row = (await change.inode(active.ino)) ?? refuse('ESTALE', 'the file does not exist any more');
      preallocations.add(change, row, range, bytes);
    });
  } finally {
    claims.release(holder);
  }
}
