/**
 * Keeps corrupt records for inspection. The readable part of a record is copied to `damaged/` on its disk before the
 * record is freed. Rebuild calls this, and so does scrub for bytes that belong to no blob. The oldest copies are
 * deleted to keep each disk within DAMAGED_RECORDS_MAX and DAMAGED_BYTES_MAX.
 *
 * A copy is named TIME-EPOCH-COUNTER-OFFSET-BYTES.record: the time in milliseconds since 1970, and the record's former
 * place and size.
 */
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { asOperatingError } from '../../../base/errors.js';
import { segmentEpoch } from '../../../base/data/ids.js';
import { SHARD_ALIGN_BYTES, MiB } from '../../../base/limits.js';
import type { Disk, DiskFile } from '../../disk/device/disk.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import { isFull, type StorageState } from '../disks/pool.js';
import { SEGMENT_COUNTERS } from '../format/segment-format.js';
import type { FoundRecord } from '../api/storage.js';
import { SCAN_READ_BYTES_MAX } from '../limits.js';

/**
 * Bounds, with DAMAGED_BYTES_MAX, the corrupt records that each disk keeps. This is more than an operator would
 * inspect.
 */
const DAMAGED_RECORDS_MAX = 256;
const DAMAGED_BYTES_MAX = 64 * MiB;
/**
 * The largest share of a disk that the kept corrupt records take, so that they do not use up a small disk's reserve.
 */
const DAMAGED_DISK_SHARE = 1 / 64;
export const DAMAGED_DIRECTORY = 'damaged';

type Place = Pick<FoundRecord, 'disk' | 'segment' | 'offset' | 'bytes'>;

interface KeptFile {
  readonly name: string;
  readonly ms: number;
  readonly place: string;
  readonly bytes: number;
}

function parseName(name: string): KeptFile | undefined {
  const match = /^([0-9]+)-([0-9]+-[0-9]+-[0-9]+)-([0-9]+)\.record$/.exec(name);
  return match ? { name, ms: Number(match[1]), place: match[2] ?? '', bytes: Number(match[3]) } : undefined;
}

export class Damaged {
  readonly #pool: StorageState;
  readonly #clock: Clock;
  /**
   * Serializes copies, so that one cannot use the room that another has made. The waiters are bounded by concurrent
   * rebuilds and scrubs.
   */
  readonly #mutex = new Mutex();

  constructor(pool: StorageState) {
    this.#pool = pool;
    this.#clock = pool.options.clock;
  }

  /** See `Storage.setAside`. */
  setAside(record: Place): Promise<boolean> {
    return this.#mutex.enqueue(() => this.#keep(record));
  }

  /** Never rejects. */
  async #keep({ disk: number, segment, offset, bytes }: Place): Promise<boolean> {
    const diskSegments = this.#pool.segmentsOn(number);
    const { disk } = diskSegments;
    if (!disk || bytes > DAMAGED_BYTES_MAX) return false;
    const place = `${segmentEpoch(segment)}-${segment % SEGMENT_COUNTERS}-${offset}`;
    try {
      await disk.makeDirectory(DAMAGED_DIRECTORY);
      const kept = (await disk.list(DAMAGED_DIRECTORY)).map(parseName).filter((file) => file !== undefined);
      if (kept.some((file) => file.place === place)) return true;
      await this.#pool.space.refresh();
      await makeRoom(
        disk,
        kept,
        bytes,
        Math.min(DAMAGED_BYTES_MAX, this.#pool.space.totalBytes(number) * DAMAGED_DISK_SHARE),
      );
      const held = await diskSegments.acquire(segment);
      try {
        const { seconds, nanoseconds } = this.#clock.now();
        const ms = seconds * 1000 + Math.floor(nanoseconds / 1e6);
        await copy(disk, held.file, offset, bytes, `${DAMAGED_DIRECTORY}/${ms}-${place}-${bytes}.record`);
      } finally {
        held.release();
      }
      this.#pool.options.log('warn', `a corrupt record of disk ${number} was copied to ${DAMAGED_DIRECTORY}/`, {
        disk: number,
        place,
      });
      return true;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // The segment is gone: there is nothing to keep. A full disk is no failure of the disk.
      if (error.code === 'ENOENT') return false;
      if (isFull(error)) {
        this.#pool.options.log('warn', `no room on disk ${number} to keep a copy of a corrupt record`, {
          disk: number,
          place,
        });
      } else {
        this.#pool.ioFailed(number, disk, 'write', thrown);
      }
      return false;
    }
  }
}

/** Removes the oldest until one more fits. */
async function makeRoom(disk: Disk, kept: KeptFile[], bytes: number, bytesMax: number): Promise<void> {
  kept.sort((a, b) => a.ms - b.ms);
  let total = kept.reduce((sum, file) => sum + file.bytes, bytes);
  for (const [index, file] of kept.entries()) {
    if (total <= bytesMax && kept.length - index < DAMAGED_RECORDS_MAX) return;
    await disk.unlink(`${DAMAGED_DIRECTORY}/${file.name}`);
    total -= file.bytes;
  }
}

async function copy(disk: Disk, from: DiskFile, offset: number, bytes: number, path: string): Promise<void> {
  const to = await disk.open(path, { create: true, write: true });
  let complete = false;
  try {
    for (let at = 0; at < bytes; at += SCAN_READ_BYTES_MAX) {
      const length = Math.min(SCAN_READ_BYTES_MAX, bytes - at);
      for (const { start, content } of await readable(from, offset + at, length)) {
        await to.write(start - offset, [content]);
      }
    }
    complete = true;
  } finally {
    await to.close();
    if (!complete) await disk.unlink(path);
  }
}

/**
 * What of a range can be read; block by block where not all of it can. A store takes seconds to fail each read, so it
 * gets one.
 */
async function readable(file: DiskFile, offset: number, bytes: number): Promise<{ start: number; content: Buffer }[]> {
  try {
    return [{ start: offset, content: await file.read(offset, bytes) }];
  } catch (thrown) {
    if (asOperatingError(thrown).code !== 'EIO' || bytes <= SHARD_ALIGN_BYTES || isStoreAddress(file.disk.directory)) {
      return [];
    }
    const half = Math.ceil(bytes / 2 / SHARD_ALIGN_BYTES) * SHARD_ALIGN_BYTES;
    return [...(await readable(file, offset, half)), ...(await readable(file, offset + half, bytes - half))];
  }
}
