/**
 * Divides the used bytes of a blob into parts of chunks, and hashes those chunks. A chunk is an aligned range of a
 * file, so its hash does not depend on how commits or the parts of an upload have divided the file into extents.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { checksum } from '../../../base/native/checksums.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { chunkHashKey } from '../../../metadata/index/schema/dedup-rows.js';
import { parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { readExtentsBackwards } from '../../namespace/content/content.js';
import { slices, type OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { DEDUP_CACHE_MAX } from '../limits.js';
import { DEDUP_CHUNKS_PER_BLOB, FRAGMENTS_MIN } from '../../namespace/limits.js';
import type { BlobUser } from '../../namespace/packing/blob-users.js';
import type { ChunkPart } from './hash-table.js';
import { readBlob, type DedupDependencies } from './dependencies.js';

/** A part of a chunk is skipped if hashing the whole chunk would read more than this many times its size. */
const DEDUP_READ_FACTOR_MAX = 64;

/** An extent that this run may deduplicate. */
export interface EligibleUser {
  readonly user: BlobUser;
  /** The file is known to have no data after this extent. */
  readonly endsFile: boolean;
}

export class Chunker {
  readonly #chunkBytes: number;
  /** The hashes of chunks that span several extents. One that is outdated fails the comparison of the bytes. */
  readonly #hashes = new LRUCache<string, string>({ max: DEDUP_CACHE_MAX });

  constructor(private readonly dependencies: DedupDependencies) {
    this.#chunkBytes = Math.ceil(dependencies.storage.blobBytesMax / DEDUP_CHUNKS_PER_BLOB);
  }

  /**
   * Returns parts that do not overlap, in the order of the blob. Bytes that several extents share are divided as the
   * first of them is.
   * @param users in the order of the blob
   * @param data the content of the blob
   * @throws DecodeError
   */
  async partsOf(users: readonly EligibleUser[], data: Buffer, storageClass: number): Promise<ChunkPart[]> {
    const found: ChunkPart[] = [];
    let blobOffset = 0;
    let steps = 0;
    for (const { user, endsFile } of users) {
      const { extent } = user;
      const extentEnd = extent.blobOffset + extent.bytes;
      for (blobOffset = Math.max(blobOffset, extent.blobOffset); blobOffset < extentEnd;) {
        const offset = extent.offset + blobOffset - extent.blobOffset;
        const start = offset % this.#chunkBytes;
        const bytes = Math.min(extentEnd - blobOffset, this.#chunkBytes - start);
        const own = data.subarray(blobOffset, blobOffset + bytes);
        const hash =
          start === 0 && (endsFile || bytes === this.#chunkBytes)
            ? checksum(own)
            : await this.#hashAcrossExtents(
                user,
                data,
                { start: offset - start, end: offset - start + this.#chunkBytes },
                bytes,
              );
        if (hash !== undefined) {
          found.push({
            key: chunkHashKey(storageClass, hash),
            start,
            end: start + bytes,
            blob: extent.blob,
            blobOffset,
          });
        } else if (await this.#liesBetweenHoles(user)) {
          found.push({
            key: chunkHashKey(storageClass, checksum(own)),
            start: 0,
            end: bytes,
            blob: extent.blob,
            blobOffset,
          });
        }
        blobOffset += bytes;
        steps++;
        if (steps % CHANGE_STEP_ROWS === 0) await this.dependencies.clock.yield();
      }
    }
    return found;
  }

  /** The repacker cannot join such an extent with others, and a sparse copy of the file has the same one. */
  async #liesBetweenHoles({ key, extent }: BlobUser): Promise<boolean> {
    const end = extent.offset + extent.bytes + 1;
    const near = await readExtentsBackwards(
      this.dependencies.metadataStore.index,
      parseExtentKey(key),
      extent.offset,
      end,
      2,
    );
    return near?.filter(({ offset, bytes }) => offset + bytes >= extent.offset).length === 1;
  }

  /**
   * Returns undefined if the chunk is unreadable, has too many extents, or is much larger than this part. Holes count
   * as zeros.
   */
  async #hashAcrossExtents(
    user: BlobUser,
    data: Buffer,
    chunk: OffsetSpan,
    partBytes: number,
  ): Promise<Buffer | undefined> {
    const content = parseExtentKey(user.key);
    const name = `${content.ino} ${content.generation} ${chunk.start}`;
    const known = this.#hashes.get(name);
    if (known !== undefined) return Buffer.from(known, 'latin1');
    const extents = slices(
      (await readExtentsBackwards(
        this.dependencies.metadataStore.index,
        content,
        chunk.start,
        chunk.end,
        FRAGMENTS_MIN,
      )) ?? [],
      [chunk],
    );
    const last = extents.at(-1);
    if (last === undefined || last.offset + last.bytes - chunk.start > partBytes * DEDUP_READ_FACTOR_MAX) {
      return undefined;
    }
    const whole = Buffer.alloc(last.offset + last.bytes - chunk.start);
    for (const extent of extents) {
      const out = whole.subarray(extent.offset - chunk.start).subarray(0, extent.bytes);
      if (extent.kind === 'inline') out.set(extent.data);
      else if (extent.blob === user.extent.blob) data.subarray(extent.blobOffset).copy(out);
      else if (!(await readBlob(this.dependencies, extent.blob, extent.blobOffset, out))) return undefined;
    }
    const hash = checksum(whole);
    if (extents.length > 1) this.#hashes.set(name, hash.toString('latin1'));
    return hash;
  }
}
