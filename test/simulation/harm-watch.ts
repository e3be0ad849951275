/**
 * Checks I21 at every step of background work: at each log entry, and whenever a record is freed. It shares only the
 * formats with the code that it checks.
 *
 * Two copies rarely lie on the same disks, so it compares how many losses they survive, and counts the disks that may
 * return. The pool cannot know of a fault at once, so only a disk that has been out for KNOWN_AFTER_MS counts as out.
 */
import { NO_DISK, type BlobId, type DiskNumber, type SegmentId } from '../../src/base/data/ids.js';
import type { Location } from '../../src/base/data/location.js';
import type { Membership } from '../../src/data/disk/identity/membership.js';
import { decodeLocation, missingShards } from '../../src/data/storage/format/location-codec.js';
import { KEPT_WRITE_BACK } from '../../src/engine/namespace/content/kept-blobs.js';
import { decodeEndangered, decodeLocationRow } from '../../src/metadata/index/schema/blob-rows.js';
import { decodeExtent, type Extent } from '../../src/metadata/index/schema/extent-row.js';
import {
  blobKey,
  endangeredKey,
  inodeKey,
  parseExtentKey,
  parseStagedBlobKey,
  TABLES,
} from '../../src/metadata/index/schema/tables.js';
import type { LogEntry } from '../../src/metadata/quorum/api/state-machine.js';
import type { Pool } from '../../src/pool/pool.js';
import { Violation } from './violation.js';
import type { Rows } from './world/replicas.js';
import { visitWrites } from '../../src/metadata/index/kv/entry.js';

/** A disk that stalls delays a free by up to 90 seconds after the pool has decided on it. */
const KNOWN_AFTER_MS = 120_000;

const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex');
const locationOf = (value: Uint8Array): Location => decodeLocation(decodeLocationRow(value));

/** What the watch needs of a world. */
interface WatchedWorld {
  readonly time: { readonly nowMs: number };
  readonly membership: Membership;
  readonly trace: { readonly position: number; rows(position: number): Rows };
  count(what: string): void;
  describe(): string;
}

/** An extent of a file's content. */
interface PlacedExtent {
  readonly ino: number;
  readonly generation: number;
  readonly extent: Extent;
}

function placedExtent(key: Uint8Array, value: Uint8Array): PlacedExtent {
  const { ino, generation, offset } = parseExtentKey(key);
  return { ino, generation, extent: decodeExtent(offset, Buffer.from(value)) };
}

function overlap(a: PlacedExtent, b: PlacedExtent): boolean {
  if (a.ino !== b.ino || a.generation !== b.generation) return false;
  return a.extent.offset < b.extent.offset + b.extent.bytes && b.extent.offset < a.extent.offset + a.extent.bytes;
}

export class HarmWatch {
  failure: Violation | undefined;
  /** The first location of each blob. */
  readonly #first = new Map<BlobId, Location>();
  /** The blobs that have taken data from others. */
  readonly #targets = new Set<BlobId>();
  /** The records that a row has named at any time, by segment and offset. */
  readonly #named = new Map<string, { readonly blob: BlobId; readonly shard: number }>();
  #outSinceMs = new Map<DiskNumber, number>();

  constructor(private readonly world: WatchedWorld) {}

  #broken(message: string): void {
    this.failure ??= new Violation('I21 do no harm', `${message}${this.world.describe()}`);
  }

  /** Follows the disks of a pool that has just opened. */
  opened({ diskSet }: Pool): void {
    const out = diskSet.members().filter(({ disk }) => disk === undefined);
    const outSinceMs = new Map(out.map(({ member }) => [member.number, -Infinity]));
    this.#outSinceMs = outSinceMs;
    diskSet.onChange((number, disk) => {
      if (disk !== undefined) outSinceMs.delete(number);
      else if (!outSinceMs.has(number)) outSinceMs.set(number, this.world.time.nowMs);
    });
  }

  #isOut(disk: DiskNumber): boolean {
    return (this.#outSinceMs.get(disk) ?? Infinity) <= this.world.time.nowMs - KNOWN_AFTER_MS;
  }

  #mayReturn(disk: DiskNumber): boolean {
    return this.world.membership.members.some(({ number, state }) => number === disk && state !== 'failed');
  }

  /** @param before the rows without the entry */
  appended(entry: LogEntry, before: Rows): void {
    if (entry.kind !== 'data') return;
    const written = new Set<string>();
    const removed: PlacedExtent[] = [];
    const added: PlacedExtent[] = [];
    let releasesKept = false;
    visitWrites(entry.payload, (key, value) => {
      const old = before.get(hex(key));
      written.add(hex(key));
      if (key[0] === TABLES.extent && old !== undefined) removed.push(placedExtent(key, old));
      if (key[0] === TABLES.extent && value !== undefined) added.push(placedExtent(key, value));
      if (key[0] === TABLES.blob && value !== undefined) this.#placed(locationOf(value), before);
      if (key[0] === TABLES.stagedBlob && value === undefined) {
        releasesKept ||= parseStagedBlobKey(key).writeBackId === KEPT_WRITE_BACK;
      }
    });
    // A change by a user also writes the inode.
    for (const old of removed.filter(({ ino }) => !written.has(hex(inodeKey(ino))))) {
      for (const next of added.filter((each) => overlap(each, old))) this.#moved(old, next.extent, before);
    }
    if (releasesKept) this.#released(before);
  }

  #placed(location: Location, before: Rows): void {
    const { blob, shards } = location;
    for (const [shard, { disk, segment, offset }] of shards.entries()) {
      if (disk !== NO_DISK) this.#named.set(`${segment} ${offset}`, { blob, shard });
    }
    const first = this.#first.get(blob);
    const row = before.get(hex(blobKey(blob)));
    if (row === undefined) this.#first.set(blob, location);
    if (row === undefined || first === undefined || !this.#targets.has(blob)) return;
    const bad = this.#badShards(blob, before);
    for (const shard of missingShards(location).filter((each) => !bad.includes(each))) {
      const place = locationOf(row).shards[shard];
      const hasStayed =
        place?.segment === first.shards[shard]?.segment && place?.offset === first.shards[shard]?.offset;
      if (place !== undefined && hasStayed && this.#mayReturn(place.disk)) {
        this.#broken(`data has moved into blob ${blob} before its shard ${shard} was synced, which is now missing`);
      }
    }
  }

  #badShards(blob: BlobId, rows: Rows): readonly number[] {
    const row = rows.get(hex(endangeredKey(blob)));
    return row === undefined ? [] : decodeEndangered(row);
  }

  #spare(location: Location, rows: Rows, counts: (disk: DiskNumber) => boolean): number {
    const bad = this.#badShards(location.blob, rows);
    const good = location.shards.filter(({ disk }, shard) => disk !== NO_DISK && !bad.includes(shard) && counts(disk));
    return new Set(good.map(({ disk }) => disk)).size - location.k;
  }

  #moved({ ino, extent: old }: PlacedExtent, next: Extent, rows: Rows): void {
    const row = next.kind === 'blob' ? rows.get(hex(blobKey(next.blob))) : undefined;
    if (row === undefined) return;
    const target = locationOf(row);
    const what = `the data at ${old.offset} of inode ${ino}`;
    if (old.kind === 'inline') {
      const lacking = missingShards(this.#first.get(target.blob) ?? target);
      if (lacking.length > 0) this.#broken(`${what} has left the index for blob ${target.blob}, which lacks shards`);
      return;
    }
    const oldRow = rows.get(hex(blobKey(old.blob)));
    if (oldRow === undefined || old.blob === target.blob) return;
    this.world.count('I21: extents that moved to another blob');
    this.#targets.add(target.blob);
    const had = this.#spare(locationOf(oldRow), rows, (disk) => this.#mayReturn(disk));
    const has = this.#spare(target, rows, () => true);
    if (has < Math.min(had, target.m)) {
      this.#broken(`${what} survived ${had} losses in blob ${old.blob}, and survives ${has} in blob ${target.blob}`);
    }
  }

  /** The old blobs of moved data may be all that is left of it. */
  #released(rows: Rows): void {
    const isAway = (disk: DiskNumber): boolean => this.#isOut(disk) && this.#mayReturn(disk);
    if (![...this.#outSinceMs.keys()].some(isAway)) return;
    for (const [key, value] of rows) {
      if (!key.startsWith(hex(Buffer.of(TABLES.extent)))) continue;
      const { extent } = placedExtent(Buffer.from(key, 'hex'), value);
      const row = extent.kind === 'blob' ? rows.get(hex(blobKey(extent.blob))) : undefined;
      if (row === undefined) continue;
      const { blob, k, shards } = locationOf(row);
      const lacksData = shards.slice(0, k).every(({ disk }) => isAway(disk));
      if (lacksData && shards.filter(({ disk }) => !isAway(disk)).length < k) {
        this.#broken(`old blobs are released while blob ${blob} cannot be read`);
      }
    }
  }

  /** A process frees the record at this place. */
  freeing(segment: SegmentId, offset: number): void {
    const named = this.#named.get(`${segment} ${offset}`);
    this.#named.delete(`${segment} ${offset}`);
    const { trace } = this.world;
    const row = named && trace.rows(trace.position).get(hex(blobKey(named.blob)));
    if (named === undefined || row === undefined) return;
    const { blob, k, shards } = locationOf(row);
    const holder = shards[named.shard]?.disk ?? NO_DISK;
    this.world.count('I21: old copies that were freed');
    const what = `an old copy of shard ${named.shard} of blob ${blob} is freed`;
    if (this.#isOut(holder)) this.#broken(`${what}, and the new one is on disk ${holder}, which is out`);
    if (shards.filter(({ disk }) => !this.#isOut(disk)).length < k) {
      this.#broken(`${what}, and the blob cannot be read`);
    }
  }
}
