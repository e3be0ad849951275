/**
 * Reads and writes the file that holds a disk's superblock. The file has two identical slots, so that it survives a bad
 * sector. The functions are safe on a directory that is not known to be a disk: reading changes nothing, and only
 * `createSuperblock` turns a directory into a disk.
 *
 * A directory without the file is an absent disk (ENOENT). It is never initialised automatically.
 */
import { assert } from '../../../base/assert.js';
import { autoClose } from '../../../base/auto-close.js';
import type { KeySlotList } from '../../../base/crypto/key-slot-format.js';
import { allSettled, OperatingError } from '../../../base/errors.js';
import type { Disk, DiskFile } from '../device/disk.js';
import { checkFeatures, ENCRYPTION_FEATURE, STORES_FEATURE } from './features.js';
import { describeDamage, withFile, type FileInspection } from '../device/media.js';
import { isNewer, type Membership } from './membership.js';
import { RESERVE_FILE } from '../device/reserve-file.js';
import {
  SLOT_BYTES,
  SLOT_HEADER_BYTES,
  SUPERBLOCK_FILE,
  SUPERBLOCK_VERSION,
  decodeSlot,
  encodeSlot,
  slotLength,
} from './superblock.js';
import type { Slot, Superblock } from './superblock.js';
import { TRIAL_FILE } from '../device/trial.js';
import { directoryError } from '../device/disk-error.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** The directory operations that the superblock needs. Every `Disk` provides them. */
export type SuperblockDirectory = Pick<Disk, 'directory' | 'open' | 'list' | 'unlink' | 'rename' | 'syncDirectory'>;
type ReadableDirectory = Pick<Disk, 'directory' | 'open'>;

/** The name to which `destroy` renames a superblock before it removes the disk's other files. */
export const RETIRED_FILE = 'ostraka.destroyed';
/** The temporary name of a superblock that is being written. An interrupted write may leave it behind. */
export const UNFINISHED_FILE = `${SUPERBLOCK_FILE}.new`;
/** The lock file of ../device/native-disk.ts, which an earlier process may have left. */
const LOCK_FILE = 'ostraka.lock';
/** The marker file that exists while a disk's pool is being created (unfinished.ts). */
export const UNFINISHED_MARK = 'ostraka.unfinished';
/** The state directory of `ostraka server`, which one of the pool's disks has. */
export const STATE_DIRECTORY = 'ostraka.state';
/**
 * The names allowed in a directory that becomes a disk. They hold nothing of value, and an interrupted `init` can leave
 * them.
 */
const IGNORED_NAMES: ReadonlySet<string> = new Set([
  'lost+found',
  LOCK_FILE,
  UNFINISHED_FILE,
  UNFINISHED_MARK,
  RESERVE_FILE,
  TRIAL_FILE,
  STATE_DIRECTORY,
]);
/** Most superblocks are shorter than this, so one read gets them. */
const FIRST_READ_BYTES = 4096;
const SLOT_OFFSETS = [0, SLOT_BYTES] as const;

interface Found {
  readonly superblock: Superblock;
  readonly sequence: number;
}

async function readSlot(file: DiskFile, offset: number): Promise<Slot> {
  const first = await file.read(offset, FIRST_READ_BYTES);
  const wanted = slotLength(first.subarray(0, SLOT_HEADER_BYTES));
  return decodeSlot(wanted <= first.length ? first : await file.read(offset, wanted));
}

async function readCurrent(file: DiskFile, directory: string): Promise<Found> {
  let best: Found | undefined;
  const reasons: string[] = [];
  for (const offset of SLOT_OFFSETS) {
    const slot = await readSlot(file, offset);
    if (slot.state === 'newer') {
      throw new OperatingError(
        'ENOTSUP',
        `the superblock has format version ${slot.version}, but this release supports only versions up to ${SUPERBLOCK_VERSION}`,
        { disk: directory, path: SUPERBLOCK_FILE, hint: 'Use a newer release of Ostraka. Nothing was changed.' },
      );
    }
    if (slot.state !== 'good') reasons.push(slot.state === 'empty' ? 'it is empty' : slot.why);
    else if (!best || slot.sequence > best.sequence) best = slot;
  }
  checkFeatures(best?.superblock.features ?? [], directory);
  if (best) return best;
  throw new OperatingError(
    'EBADMSG',
    `both copies in ${directory}/${SUPERBLOCK_FILE} are damaged (${reasons.join('; ')})`,
    {
      disk: directory,
      path: SUPERBLOCK_FILE,
      hint: 'Nothing was changed. The pool works without this disk if enough other disks are online. Check the disk and keep its files.',
    },
  );
}

/**
 * Reads the superblock.
 * @throws OperatingError ENOENT if there is none; EBADMSG if both copies are damaged; ENOTSUP if it has a newer version
 *   or requires an unknown feature; or the error of a failed read.
 */
export async function readSuperblock(directory: ReadableDirectory): Promise<Superblock> {
  return (await readFound(directory)).superblock;
}

async function readFound(directory: ReadableDirectory): Promise<Found> {
  await using file = autoClose(await openSuperblock(directory));
  return await readCurrent(file, directory.directory);
}

async function openSuperblock(directory: ReadableDirectory): Promise<DiskFile> {
  try {
    return await directory.open(SUPERBLOCK_FILE);
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'ENOENT') throw error;
    throw directoryError('ENOENT', directory.directory, 'is not a disk of a pool: it has no superblock', {
      path: SUPERBLOCK_FILE,
      hint: 'If a file system belongs there, mount it.',
      cause: error,
    });
  }
}

/**
 * Checks that the directory can become a disk. It changes nothing.
 * @param joined the pool that the directory is to join, if that pool exists already
 * @throws OperatingError EEXIST if it is or was a disk of a pool, which the message names; ENOTEMPTY if it holds other
 *   files; or the error of a failed read.
 */
export async function checkUnused(directory: SuperblockDirectory, joined?: Membership): Promise<void> {
  const names = await directory.list('');
  const where = { disk: directory.directory };
  if (names.includes(SUPERBLOCK_FILE)) {
    // If the superblock is unreadable, that error is reported instead.
    const { membership, diskNumber, diskId } = await readSuperblock(directory);
    const samePool = joined?.poolId === membership.poolId;
    if (samePool && !joined.members.some(({ id }) => id === diskId)) {
      throw new OperatingError(
        'EEXIST',
        `${directory.directory} was disk ${diskNumber} of this pool, and still holds its old files`,
        {
          ...where,
          hint: 'The pool no longer needs them. Empty the directory with "ostraka destroy NAME --disk DIR", and run the command again.',
        },
      );
    }
    throw new OperatingError(
      'EEXIST',
      `${directory.directory} is already disk ${diskNumber} of pool "${membership.poolName}"`,
      {
        ...where,
        hint: samePool
          ? 'Give another directory. If you have just added this one, "ostraka status" shows the progress.'
          : 'Give another directory, or use that pool with "ostraka import". If the disk was removed from it, empty the directory first.',
      },
    );
  }
  if (names.includes(RETIRED_FILE)) {
    throw new OperatingError('ENOTEMPTY', 'this directory is a disk of a partly destroyed pool', {
      ...where,
      hint: 'Run "ostraka destroy" for that pool again.',
    });
  }
  const others = names.filter((name) => !IGNORED_NAMES.has(name));
  if (others.length > 0) {
    const shown = others.sort().slice(0, 3).join(', ');
    throw new OperatingError(
      'ENOTEMPTY',
      `${directory.directory} is not empty: it holds ${shown}${others.length > 3 ? ', …' : ''}`,
      {
        ...where,
        hint: 'Give an empty directory. Nothing was changed.',
      },
    );
  }
}

/** Whether the directory holds a superblock and nothing else of value. */
export async function holdsOnlySuperblock(directory: SuperblockDirectory): Promise<boolean> {
  const names = await directory.list('');
  return names.includes(SUPERBLOCK_FILE) && names.every((name) => name === SUPERBLOCK_FILE || IGNORED_NAMES.has(name));
}

/** Writes a new file and renames it into place, durably. A crash leaves either the old file or the new one. */
async function replaceFile(directory: SuperblockDirectory, superblock: Superblock, sequence: number): Promise<void> {
  const { membership, features = [] } = superblock;
  // An older release would take a store for a missing directory, and might replace it or give it a vote.
  const gains =
    !features.includes(STORES_FEATURE) && membership.members.some((member) => member.directory.startsWith('s3://'));
  const content = encodeSlot(
    gains ? { ...superblock, features: [...features, STORES_FEATURE].sort() } : superblock,
    sequence,
  );
  if ((await directory.list('')).includes(UNFINISHED_FILE)) await directory.unlink(UNFINISHED_FILE);
  const file = await directory.open(UNFINISHED_FILE, { create: true, write: true });
  try {
    for (const offset of SLOT_OFFSETS) await file.write(offset, [content]);
    await file.sync();
  } finally {
    await file.close();
  }
  await directory.rename(UNFINISHED_FILE, SUPERBLOCK_FILE);
  await directory.syncDirectory('');
}

/**
 * Makes an unused directory a disk, atomically and durably. The caller holds its lock.
 * @throws OperatingError as `checkUnused` does, E2BIG, or the error of a failed write.
 */
export async function createSuperblock(directory: SuperblockDirectory, superblock: Superblock): Promise<void> {
  await checkUnused(directory);
  await replaceFile(directory, superblock, 1);
}

/**
 * Durably replaces the membership, unless the disk already has this version or a newer one. The caller holds the disk's
 * lock. Each update writes a new file, because a slot whose sync failed can appear valid in the page cache without
 * being on the disk.
 */
export async function updateSuperblock(directory: SuperblockDirectory, membership: Membership): Promise<void> {
  await changeSuperblock(directory, (superblock) => {
    assert(superblock.membership.poolId === membership.poolId, 'a disk stays in its pool');
    return isNewer(membership, superblock.membership) ? { ...superblock, membership } : undefined;
  });
}

/** Adds required features, durably. The caller holds the disk's lock. */
export async function addFeatures(directory: SuperblockDirectory, features: readonly string[]): Promise<void> {
  await changeSuperblock(directory, (superblock) => ({
    ...superblock,
    features: [...new Set([...(superblock.features ?? []), ...features])].sort(),
  }));
}

/** Replaces the key slots of an encrypted pool's disk, durably. The caller holds the disk's lock. */
export async function writeKeySlots(directory: SuperblockDirectory, keySlots: KeySlotList): Promise<void> {
  await changeSuperblock(directory, (superblock) => ({
    ...superblock,
    features: [...new Set([...(superblock.features ?? []), ENCRYPTION_FEATURE])].sort(),
    keySlots,
  }));
}

/**
 * Verifies both slots on the media. The caller holds the disk's lock. The repair rewrites the superblock that is
 * readable at that time, or else the last intact one that this call saw, which may have come from the page cache.
 * @throws OperatingError if the disk cannot be reached.
 */
export async function inspectSuperblock(directory: SuperblockDirectory): Promise<FileInspection> {
  let intact = await readFound(directory).catch(ignoreAsUnknown);
  const faults: string[] = [];
  await withFile(directory, SUPERBLOCK_FILE, async (file) => {
    await file.dropCache();
    const sequences = new Set<number>();
    for (const [index, offset] of SLOT_OFFSETS.entries()) {
      const slot = await readSlot(file, offset).catch((error: unknown): Slot => ({
        state: 'damaged',
        why: describeDamage(error),
      }));
      if (slot.state !== 'good') {
        faults.push(`slot ${index + 1}: ${slot.state === 'damaged' ? slot.why : `it is ${slot.state}`}`);
      } else {
        sequences.add(slot.sequence);
        if (slot.sequence > (intact?.sequence ?? 0)) intact = slot;
      }
    }
    if (sequences.size > 1) faults.push('its slots differ');
  });
  const rewrite = (): Promise<void> => changeSuperblock(directory, (superblock) => superblock, intact);
  return { damage: faults.length === 0 ? undefined : faults.join('; '), rewrite };
}

/**
 * The last change of each open directory's superblock. Changes wait for each other, because they share the temporary
 * file.
 */
const lastChanges = new WeakMap<SuperblockDirectory, Promise<unknown>>();

/**
 * @param change returns the next superblock, or undefined to leave the file as it is
 * @param fallback counts if the file is damaged
 */
async function changeSuperblock(
  directory: SuperblockDirectory,
  change: (current: Superblock) => Superblock | undefined,
  fallback?: Found,
): Promise<void> {
  const before = lastChanges.get(directory);
  const changed = (async (): Promise<void> => {
    await before;
    const { superblock, sequence } = await readFound(directory).catch((error: unknown) => {
      if (fallback === undefined) throw error;
      describeDamage(error);
      return fallback;
    });
    const next = change(superblock);
    if (next !== undefined) await replaceFile(directory, next, sequence + 1);
  })();
  lastChanges.set(directory, allSettled([changed]));
  await changed;
}
