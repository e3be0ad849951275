/**
 * The file that holds a disk's lineage record. Its two slots are overwritten alternately, so a torn write leaves the
 * previous record, and an update needs no free space. Reading needs no lock. The caller of `writeLineage` holds the
 * disk's lock.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { isErrno } from '../../../base/errors.js';
import type { Disk, DiskFile } from '../../../data/disk/device/disk.js';
import {
  decodeLineage,
  encodeLineage,
  LINEAGE_SLOT_BYTES,
  type LineageRecord,
  type LineageSlot,
} from '../format/lineage-record.js';
import type { VoterIdentity } from '../format/voter-format.js';
import { closeQuietly } from './voter-reader.js';

/** The file's name in a disk's directory. */
export const LINEAGE_FILE = 'ostraka.lineage';

/** What was found in a disk's lineage file. */
export interface StoredLineage {
  readonly exists: boolean;
  /** The newer of the intact slots. */
  readonly current: LineageSlot | undefined;
  /** The number of slots that are intact: 0, 1 or 2. */
  readonly intactSlots: number;
}

async function readSlot(file: DiskFile, index: number, identity: VoterIdentity): Promise<LineageSlot | undefined> {
  const bytes = await file.read(index * LINEAGE_SLOT_BYTES, LINEAGE_SLOT_BYTES);
  const slot = tryDecode(() => decodeLineage(bytes, identity));
  return slot !== undefined && slot.sequence % 2 === index ? slot : undefined;
}

/**
 * Reads both slots of a disk's lineage file.
 * @throws OperatingError if the disk fails. A read error in one slot counts as damage of that slot.
 */
export async function readLineage(directory: Pick<Disk, 'open'>, identity: VoterIdentity): Promise<StoredLineage> {
  let file: DiskFile;
  try {
    file = await directory.open(LINEAGE_FILE);
  } catch (error) {
    if (isErrno(error, 'ENOENT')) return { exists: false, current: undefined, intactSlots: 0 };
    throw error;
  }
  try {
    const intact: LineageSlot[] = [];
    let readErrors = 0;
    for (const index of [0, 1]) {
      try {
        const slot = await readSlot(file, index, identity);
        if (slot !== undefined) intact.push(slot);
      } catch (error) {
        if (!isErrno(error, 'EIO')) throw error;
        readErrors++;
        if (readErrors === 2) throw error;
      }
    }
    return { exists: true, current: intact.sort((a, b) => b.sequence - a.sequence)[0], intactSlots: intact.length };
  } finally {
    await closeQuietly(file);
  }
}

/**
 * Stores a record durably. A file without an intact slot gets both.
 * @param stored what `readLineage` found on this disk
 */
export async function writeLineage(
  disk: Disk,
  identity: VoterIdentity,
  stored: StoredLineage,
  record: LineageRecord,
): Promise<void> {
  const sequences = stored.current === undefined ? [0, 1] : [stored.current.sequence + 1];
  const file = await disk.open(LINEAGE_FILE, { create: !stored.exists, write: true });
  try {
    for (const sequence of sequences) {
      await file.write((sequence % 2) * LINEAGE_SLOT_BYTES, [encodeLineage(identity, { sequence, record })]);
    }
    await file.sync();
  } finally {
    await closeQuietly(file);
  }
  // The process that created the file may have failed before it synced the name, so every write syncs it.
  await disk.syncDirectory('');
}
