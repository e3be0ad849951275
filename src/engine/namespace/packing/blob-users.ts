/** Finds the extents that refer to blobs. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { type BlobExtent, encodeExtent } from '../../../metadata/index/schema/extent-row.js';
import { extentKey, parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import { countOwnBlobUses } from '../content/kept-blobs.js';
import { CONVERT_BLOBS_MAX, CONVERT_EXTENTS_MAX, CONVERT_SCAN_ROWS } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { readBackReferences } from '../usage/back-references.js';
import type { UsageMeter } from '../usage/meter.js';

/** An extent in a blob, with its row as it was read. */
export interface BlobUser extends Row {
  readonly ino: number;
  readonly extent: BlobExtent;
}

/** Returns undefined for an inline extent and for a damaged row. */
export function tryDecodeBlobExtent(metadataStore: MetadataStore, row: Row): BlobUser['extent'] | undefined {
  const extent = metadataStore.unlessDamaged('an extent', () => extentOfRow(row));
  return extent?.kind === 'blob' ? extent : undefined;
}

/**
 * Returns the user of a blob that a row describes. Undefined if the row refers to no blob, or the blob is not wanted.
 */
export function tryDecodeBlobUser(
  metadataStore: MetadataStore,
  row: Row,
  isWanted?: (blob: BlobId) => boolean,
): BlobUser | undefined {
  const extent = tryDecodeBlobExtent(metadataStore, row);
  if (extent === undefined || isWanted?.(extent.blob) === false) return undefined;
  // A view would keep the whole page in memory, which may hold much inline data.
  return { key: Buffer.from(row.key), value: Buffer.from(row.value), ino: parseExtentKey(row.key).ino, extent };
}

/** Returns undefined if the blob has no row, or a damaged one. */
export function findBlobLocation(metadataStore: MetadataStore, blob: BlobId): Promise<Location | undefined> {
  return metadataStore.locations.find(blob).catch((error: unknown) => metadataStore.skipDamaged(`blob ${blob}`, error));
}

/** Returns 1 if the row is damaged. */
export async function countReferences(metadataStore: MetadataStore, blob: BlobId): Promise<number> {
  return (
    (await metadataStore.unlessDamaged(`the references of blob ${blob}`, () =>
      countOwnBlobUses(metadataStore, blob),
    )) ?? 1
  );
}

/** Returns the extents whose rows are still as they were read. @param pause is called after each page */
export async function unchangedUsers(
  { index }: MetadataStore,
  found: readonly BlobUser[],
  pause: () => Promise<void>,
): Promise<BlobUser[]> {
  const users: BlobUser[] = [];
  for (const [at, user] of found.entries()) {
    if ((await index.get(user.key))?.equals(user.value) === true) users.push(user);
    if ((at + 1) % CONVERT_SCAN_ROWS === 0) await pause();
  }
  return users;
}

/** Returns the extents of a blob as its back references describe them, at most CONVERT_EXTENTS_MAX. */
export async function listBlobUsers(
  { index }: MetadataStore,
  blob: BlobId,
  clock: Pick<Clock, 'yield'>,
): Promise<BlobUser[]> {
  const references = await readBackReferences(index, blob, clock);
  return references.map(({ ino, generation, extent }) => ({
    key: extentKey(ino, generation, extent.offset),
    value: encodeExtent(extent),
    ino,
    extent,
  }));
}

/** Collects blobs for as long as all their extents fit in memory. */
export class BlobBatch {
  readonly #blobs = new Set<BlobId>();
  #extents = 0;

  constructor(private readonly parts: { readonly metadataStore: MetadataStore; readonly meter: UsageMeter }) {}

  get isFull(): boolean {
    return this.#blobs.size >= CONVERT_BLOBS_MAX || this.#extents >= CONVERT_EXTENTS_MAX;
  }

  has(blob: BlobId): boolean {
    return this.#blobs.has(blob);
  }

  async add(blob: BlobId): Promise<void> {
    if (this.#blobs.has(blob)) return;
    this.#blobs.add(blob);
    this.#extents += Math.min(await countReferences(this.parts.metadataStore, blob), CONVERT_EXTENTS_MAX);
  }

  /**
   * Returns the extents of each blob.
   * @param pause is called after each page
   */
  async users(pause: () => Promise<void>): Promise<Map<BlobId, BlobUser[]>> {
    const { metadataStore, meter } = this.parts;
    await meter.survey.complete(pause);
    const found = new Map<BlobId, BlobUser[]>();
    for (const blob of this.#blobs) {
      const users = await listBlobUsers(metadataStore, blob, { yield: pause });
      if (users.length > 0) found.set(blob, users);
      if (found.size % CONVERT_SCAN_ROWS === 0) await pause();
    }
    return found;
  }
}
