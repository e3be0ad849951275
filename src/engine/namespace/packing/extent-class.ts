/** Decides in which storage class the packer and the repacker store an extent. */
import type { BlobId } from '../../../base/data/ids.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { decodeInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeSavedRow, savedRowRange } from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey } from '../../../metadata/index/schema/tables.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** Returns the newest row of an inode that a snapshot has saved. @throws DecodeError */
export async function lastSavedInode(
  from: Pick<MetadataStore['index'], 'scan'>,
  ino: number,
): Promise<InodeRow | undefined> {
  const [row] = await from.scan({ ...savedRowRange(inodeKey(ino), 0, 1), reverse: true });
  const value = row && decodeSavedRow(row).value;
  return value && decodeInode(ino, value);
}

/**
 * Returns the class of the extent's file. Data that only snapshots have keeps the class of its blob or, if it is
 * inline, gets the class that the file had in the last of them.
 * @param blob the blob that holds the extent now
 */
export async function classOfExtent(
  metadataStore: MetadataStore,
  ino: number,
  blob: BlobId | undefined,
): Promise<number> {
  const { classes, locations, index } = metadataStore;
  try {
    const row = (await metadataStore.inode(ino)) ?? (blob === undefined ? await lastSavedInode(index, ino) : undefined);
    if (row !== undefined) return classes.get(inodeStorageClass(row)).number;
    return blob === undefined ? 0 : classes.get((await locations.find(blob))?.storageClass).number;
  } catch (error) {
    return metadataStore.skipDamaged(`the class of inode ${ino}`, error) ?? 0;
  }
}
