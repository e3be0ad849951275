/**
 * Finds all extents that refer to some blobs. The index has no table for that, so this scans the extents outward from the known ones, and
 * stops when the reference counts are reached. The files of a pack and the versions of a file are usually close together.
 */
import { Buffer } from 'node:buffer';
import type { BlobId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { Range, Row } from '../../index/api/index-store.js';
import { compareKeys, keyAfter } from '../../index/kv/keys.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { parseExtentKey, tableRange, TABLES } from '../../index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import { ownUsesOf } from '../content/kept-blobs.js';
import { CONVERT_BLOBS_MAX, CONVERT_EXTENTS_MAX, CONVERT_SCAN_ROWS } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** An extent in a blob, with its row as it was read. */
export interface BlobUser extends Row {
  readonly ino: number;
  readonly extent: Extent & { readonly kind: 'blob' };
}

/** Returns undefined for an inline extent and for a damaged row. */
export function blobExtentOf(metadataStore: MetadataStore, row: Row): BlobUser['extent'] | undefined {
  const extent = metadataStore.unlessDamaged('an extent', () => extentOfRow(row));
  return extent?.kind === 'blob' ? extent : undefined;
}

/** Also returns undefined if the blob is not wanted. */
export function blobUserOf(metadataStore: MetadataStore, row: Row, isWanted?: (blob: BlobId) => boolean): BlobUser | undefined {
  const extent = blobExtentOf(metadataStore, row);
  if (extent === undefined || isWanted?.(extent.blob) === false) return undefined;
  // A view would keep the whole page in memory, which may hold much inline data.
  return { key: Buffer.from(row.key), value: Buffer.from(row.value), ino: parseExtentKey(row.key).ino, extent };
}

/** Returns undefined if the blob has no row, or a damaged one. */
export function locationOf(metadataStore: MetadataStore, blob: BlobId): Promise<Location | undefined> {
  return metadataStore.locations.find(blob).catch((error: unknown) => metadataStore.skipDamaged(`blob ${blob}`, error));
}

/** Returns 1 if the row is damaged. */
export async function referencesTo(metadataStore: MetadataStore, blob: BlobId): Promise<number> {
  return (await metadataStore.unlessDamaged(`the references of blob ${blob}`, () => ownUsesOf(metadataStore, blob))) ?? 1;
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

interface Wanted {
  /** How many extents to find. */
  readonly count: number;
  readonly users: Map<string, BlobUser>;
}

export class BlobUsers {
  readonly #blobs = new Map<BlobId, Wanted>();
  #extents = 0;
  #missing = 0;

  constructor(private readonly metadataStore: MetadataStore) {}

  get isFull(): boolean {
    return this.#blobs.size >= CONVERT_BLOBS_MAX || this.#extents >= CONVERT_EXTENTS_MAX;
  }

  has(blob: BlobId): boolean {
    return this.#blobs.has(blob);
  }

  /** Adds an extent, and its blob if that is new. */
  async add(user: BlobUser): Promise<void> {
    const { blob } = user.extent;
    if (!this.#blobs.has(blob)) {
      const count = Math.min(await referencesTo(this.metadataStore, blob), CONVERT_EXTENTS_MAX);
      this.#blobs.set(blob, { count, users: new Map() });
      this.#extents += count;
      this.#missing += count;
    }
    this.#found(user);
  }

  #found(user: BlobUser): void {
    const wanted = this.#blobs.get(user.extent.blob);
    const name = user.key.toString('latin1');
    if (wanted === undefined || wanted.users.size >= wanted.count || wanted.users.has(name)) return;
    wanted.users.set(name, user);
    this.#missing--;
  }

  /**
   * Searches for the missing extents, and returns those of each blob. A list is short if a reference has moved or is a staged blob's.
   * @param pause is called after each page
   */
  async complete(pause: () => Promise<void>): Promise<Map<BlobId, BlobUser[]>> {
    const { metadataStore } = this;
    const known = [...this.#blobs.values()].flatMap(({ count, users }) => (users.size < count ? [...users.values()] : []));
    const [middle] = known.map(({ key }) => key).sort(compareKeys);
    const all = tableRange(TABLES.extent, CONVERT_SCAN_ROWS);
    const ranges: Range[] = [];
    if (middle !== undefined) ranges.push({ ...all, start: middle }, { ...all, end: middle, reverse: true });
    for (let range = ranges.shift(); range !== undefined && this.#missing > 0; range = ranges.shift()) {
      const rows = await metadataStore.index.scan(range);
      for (const row of rows) {
        const user = blobUserOf(metadataStore, row, (blob) => this.has(blob));
        if (user !== undefined) this.#found(user);
      }
      const last = rows[CONVERT_SCAN_ROWS - 1];
      if (last !== undefined) ranges.push(range.reverse === true ? { ...range, end: last.key } : { ...range, start: keyAfter(last.key) });
      await pause();
    }
    return new Map([...this.#blobs].map(([blob, { users }]) => [blob, [...users.values()]]));
  }
}
