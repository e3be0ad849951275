/**
 * Verifies records without returning their content. Scrub scans entire disks with it, and check and heal inspect single
 * blobs. It changes nothing. An unreadable sector does not take a disk offline, but a disk on which all reads fail is
 * reported as failing.
 *
 * `StripeIo` verifies frames and headers off the main thread (I6). A record that seems damaged is checked a second
 * time, because it may have been freed or moved during the read: freeing waits for the readers of a blob (I5), but not
 * for scans.
 */
import { DecodeError } from '../../../base/data/bytes.js';
import { allSettled, asOperatingError, crashOnBug, OperatingError, type ErrnoName } from '../../../base/errors.js';
import { NO_DISK, type DiskNumber, type SegmentId } from '../../../base/data/ids.js';
import { RECORD_PREFIX_BYTES, MiB } from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import type { Disk, DiskFile } from '../../disk/device/disk.js';
import type { ScannedRange } from '../../disk/device/stripe.js';
import type { HeldFile } from '../segments/file-cache.js';
import { decodeFreedMarker } from '../format/freed-record.js';
import { shardLocation, presentShards, type StorageState } from '../disks/pool.js';
import {
  decodePrefix,
  stripeGeometry,
  headerDamage,
  expectedRecordPrefix,
  recordSeed,
  segmentIdentity,
  shardRecord,
  type RecordHeader,
} from '../format/record.js';
import { SegmentWalk, type StrayBytes } from '../segments/scanner.js';
import { listSegments, readSegmentHeader } from './segment-list.js';
import { SEGMENT_HEADER_BYTES } from '../format/segment-format.js';
import type { DiskSegments } from '../segments/disk-segments.js';
import type {
  RecordCursor,
  ScannedRecord,
  ScannedShard,
  ScannedStray,
  ScanOptions,
  ShardDamage,
  InspectionDepth,
} from '../api/storage.js';
import { RECORD_HEADER_BYTES } from '../limits.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/**
 * A scan verifies small records in ranges of this size, one range ahead of its caller. Scrub paces itself in such
 * steps.
 */
const SCAN_RANGE_BYTES = 2 * MiB;
/** A record of this size is verified by itself. */
const SCAN_LARGE_BYTES = SCAN_RANGE_BYTES / 4;
/**
 * A scan returns to ranges after this many smaller records in a row. Single packs lie between large records everywhere.
 */
const SCAN_SMALL_IN_ROW = 4;
/** The number of large records that a scan verifies at once: enough to keep the disk's queue from running empty. */
const SCAN_VERIFIES_IN_FLIGHT_MAX = 4;
/**
 * After this many failed reads without a good record in between (about 40 MiB), the disk itself is considered faulty.
 */
const FAILED_READS_MAX = 64;

/** One disk's scan. */
interface Scan {
  readonly diskSegments: DiskSegments;
  readonly disk: Disk;
  readonly frames: boolean;
  failedReads: number;
}

export class Inspector {
  readonly #pool: StorageState;

  constructor(pool: StorageState) {
    this.#pool = pool;
  }

  /** See `Storage.segmentFiles`. */
  async segmentFiles(number: DiskNumber): Promise<readonly SegmentId[]> {
    const diskSegments = this.#pool.segmentsOn(number);
    const { disk } = diskSegments;
    if (!disk) throw gone(number);
    const own = [...diskSegments.own.values()];
    const segments = await listSegments(disk);
    if (diskSegments.disk === disk) diskSegments.leaveOthers(new Set(segments), own);
    return segments;
  }

  /** See `Storage.scanRecords`. */
  async *scan(
    number: DiskNumber,
    after?: RecordCursor,
    options: ScanOptions = {},
  ): AsyncGenerator<ScannedRecord, void, undefined> {
    const diskSegments = this.#pool.segmentsOn(number);
    const { disk } = diskSegments;
    if (!disk) throw gone(number);
    const scan: Scan = { diskSegments, disk, frames: options.frames ?? true, failedReads: 0 };
    const segments = await listSegments(disk);
    for (const [index, segment] of segments.entries()) {
      if (after && segment < after.segment) continue;
      const from = after?.segment === segment ? after.offset : 0;
      const bytes = yield* this.#scanSegment(scan, segment, from);
      if (bytes === undefined) continue;
      yield {
        kind: 'segment',
        disk: number,
        segment,
        index,
        count: segments.length,
        bytes,
        cursor: { segment: segment + 1, offset: 0 },
      };
    }
  }

  /** Resolves with the bytes of the file; undefined: it is gone, or not ours. */
  async *#scanSegment(
    scan: Scan,
    segment: SegmentId,
    from: number,
  ): AsyncGenerator<ScannedRecord, number | undefined, undefined> {
    const held = await this.#acquire(scan, segment);
    if (!held) return undefined;
    try {
      const header = await readSegmentHeader(this.#pool, scan.diskSegments.number, segment, held.file);
      if (header === 'foreign') return undefined;
      if (header !== 'good' && from < SEGMENT_HEADER_BYTES) {
        yield stray(scan.diskSegments.number, segment, { offset: 0, bytes: SEGMENT_HEADER_BYTES, code: header });
      }
      return yield* this.#scanFile(scan, segment, held.file, from);
    } finally {
      held.release();
    }
  }

  async #acquire(scan: Scan, segment: SegmentId): Promise<HeldFile | undefined> {
    this.#checkOnline(scan);
    try {
      return await scan.diskSegments.acquire(segment);
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // Unlinked since it was listed.
      if (error.code === 'ENOENT') return undefined;
      this.#readFailed(scan, error);
      return undefined;
    }
  }

  /**
   * Verifies runs of good small records in bulk. Whatever ends a run (a large record, damage, an unreadable block) is
   * handled one item at a time, until small records follow again.
   */
  async *#scanFile(
    scan: Scan,
    segment: SegmentId,
    file: DiskFile,
    from: number,
  ): AsyncGenerator<ScannedRecord, number, undefined> {
    const own = scan.diskSegments.own.get(segment);
    const sizeBytes = await file.size();
    // Of a segment that grows: what is behind this is being written just now.
    const to = Math.min(sizeBytes, own?.writtenEnd ?? sizeBytes);
    for (let at = Math.max(from, SEGMENT_HEADER_BYTES); at < to;) {
      if (scan.frames) at = yield* this.#scanRanges(scan, segment, file, at, to);
      if (at < to) at = yield* this.#scanEach(scan, segment, file, at, to);
    }
    return sizeBytes;
  }

  /** Good records, as far as they follow on each other. Returns where that ends. */
  async *#scanRanges(
    scan: Scan,
    segment: SegmentId,
    file: DiskFile,
    from: number,
    to: number,
  ): AsyncGenerator<ScannedRecord, number, undefined> {
    const { poolId, stripeIo } = this.#pool.options;
    const identity = segmentIdentity(poolId, scan.diskSegments.number, segment);
    const read = async (at: number): Promise<ScannedRange | undefined> => {
      if (at >= to) return undefined;
      // What cannot be read is found out about block by block.
      return stripeIo.scan(file, at, Math.min(SCAN_RANGE_BYTES, to - at), identity).catch((error: unknown) => {
        crashOnBug(error);
        return undefined;
      });
    };
    let at = from;
    let next = read(at);
    try {
      for (;;) {
        const range = await next;
        this.#checkOnline(scan);
        if (range === undefined || range.bytes === 0) return at;
        const end = at + range.bytes;
        // A large record follows a range that ends this early. Another range would read it in vain, and make the disk
        // go back.
        next = range.bytes > SCAN_RANGE_BYTES - SCAN_LARGE_BYTES ? read(end) : Promise.resolve(undefined);
        for (const header of headersOf(range)) {
          if (header === undefined) return at;
          scan.failedReads = 0;
          at = header.offset + RECORD_HEADER_BYTES + header.shardBytes;
          yield scanned(header, undefined);
          this.#checkOnline(scan);
        }
        at = end;
      }
    } finally {
      await next;
    }
  }

  /** One by one: until small records follow again, or to the end. Returns where that is. */
  async *#scanEach(
    scan: Scan,
    segment: SegmentId,
    file: DiskFile,
    from: number,
    to: number,
  ): AsyncGenerator<ScannedRecord, number, undefined> {
    const { diskSegments } = scan;
    const walk = new SegmentWalk(
      file,
      { pool: this.#pool.options.poolId, disk: diskSegments.number, segment },
      { from, to },
    );
    const pending: Promise<ScannedShard | undefined>[] = [];
    let smallInRow = 0;
    const items = walk.items((error) => {
      this.#readFailed(scan, error);
    });
    try {
      for await (const item of items) {
        this.#checkOnline(scan);
        let end = to;
        if ('shardBytes' in item) {
          const verified = this.#verified(scan, file, item);
          // The error reaches the code that awaits the promise. If the caller abandons the scan, the error is dropped.
          verified.catch(ignoreReportedElsewhere);
          pending.push(verified);
          smallInRow = item.shardBytes >= SCAN_LARGE_BYTES ? 0 : smallInRow + 1;
          const alone = !scan.frames || smallInRow < SCAN_SMALL_IN_ROW;
          if (alone && pending.length < SCAN_VERIFIES_IN_FLIGHT_MAX) continue;
          if (alone) {
            const record = await pending.shift();
            if (record) yield record;
            continue;
          }
          end = item.offset + RECORD_HEADER_BYTES + item.shardBytes;
        } else {
          end = item.offset + item.bytes;
        }
        for (const record of await drained(pending)) yield record;
        if (!('shardBytes' in item)) yield stray(diskSegments.number, segment, item);
        if (scan.frames) return end;
      }
      for (const record of await drained(pending)) yield record;
      return to;
    } finally {
      await allSettled(pending);
    }
  }

  /**
   * Verifies a record. Resolves to undefined if it was freed in the meantime, and rejects only if the disk is offline
   * or faulty.
   */
  async #verified(scan: Scan, file: DiskFile, header: RecordHeader): Promise<ScannedShard | undefined> {
    let code = scan.frames ? await this.#frames(file, header) : undefined;
    if (code !== undefined) {
      const again = await this.#stillThere(file, header);
      if (again === false) return undefined;
      code = await this.#frames(file, header);
      if (code !== undefined && (await this.#stillThere(file, header)) === false) return undefined;
    }
    this.#checkOnline(scan);
    if (code === undefined) {
      scan.failedReads = 0;
    } else if (code !== 'EBADMSG' && code !== 'ENODATA') {
      this.#readFailed(scan, new OperatingError(code, 'a record cannot be read'));
    }
    return scanned(header, code);
  }

  /** Why the record is not good. */
  async #frames(file: DiskFile, header: RecordHeader): Promise<ErrnoName | undefined> {
    const { poolId, stripeIo } = this.#pool.options;
    const { k, m, shard, shardBytes, offset, blob } = header;
    const record = {
      shard,
      file,
      offset,
      prefix: expectedRecordPrefix(poolId, header),
      seed: recordSeed(poolId, blob, shard),
    };
    const [failure] = await stripeIo.verify({ k, m, shardBytes }, [record]);
    return failure?.error.code;
  }

  /** Is the header that was read still in its place? What cannot be read is. */
  async #stillThere(file: DiskFile, header: RecordHeader): Promise<boolean> {
    try {
      const block = await file.read(header.offset, RECORD_HEADER_BYTES);
      // Freed: a hole now, or marked. Anything else in its place is damage.
      return !block.every((byte) => byte === 0) && decodeFreedMarker(block, header.offset, header) === 0;
    } catch (thrown) {
      crashOnBug(thrown);
      return true;
    }
  }

  #checkOnline({ diskSegments, disk }: Scan): void {
    if (this.#pool.options.diskSet.disk(diskSegments.number) !== disk) throw gone(diskSegments.number);
  }

  /**
   * Handles a failed read. It counts as a bad sector unless the disk is offline or too many reads in a row have failed.
   */
  #readFailed(scan: Scan, error: OperatingError): void {
    this.#checkOnline(scan);
    if (error.code === 'EIO') {
      scan.failedReads++;
      if (scan.failedReads < FAILED_READS_MAX) return;
      this.#pool.options.diskSet.reportFailure(scan.diskSegments.number, error);
    } else {
      this.#pool.ioFailed(scan.diskSegments.number, scan.disk, 'read', error);
    }
    throw error;
  }

  /** See `Storage.inspect`. */
  async inspect(
    location: Location,
    depth: InspectionDepth,
    shards: readonly number[] = presentShards(location),
  ): Promise<ShardDamage[]> {
    return this.#pool.pins.with(location.blob, async () => {
      const present = shards.filter((shard) => shardLocation(location, shard).disk !== NO_DISK);
      const damage = await Promise.all(present.map((shard) => this.#inspectShard(location, shard, depth)));
      return damage.filter((each) => each !== undefined);
    });
  }

  async #inspectShard(location: Location, shard: number, depth: InspectionDepth): Promise<ShardDamage | undefined> {
    const { disk: number, segment, offset } = shardLocation(location, shard);
    const { poolId, stripeIo, diskSet } = this.#pool.options;
    const diskSegments = this.#pool.segmentsOn(number);
    const { disk } = diskSegments;
    if (!disk) return undefined;
    const geometry = stripeGeometry(location);
    let code: ErrnoName | undefined;
    try {
      const held = await diskSegments.acquire(segment);
      try {
        const record = shardRecord(poolId, location, shard, held.file);
        if (depth === 'headers') {
          code = headerDamage(await held.file.read(offset, RECORD_HEADER_BYTES), record, geometry.shardBytes);
        } else if (depth === 'presence') {
          code = (await held.file.read(offset, RECORD_HEADER_BYTES)).some(Boolean) ? undefined : 'ENODATA';
        } else {
          code = (await stripeIo.verify(geometry, [record]))[0]?.error.code;
        }
      } finally {
        held.release();
      }
    } catch (thrown) {
      code = asOperatingError(thrown).code;
      if (code === 'ENOENT') code = 'ENODATA';
    }
    // A failure on a disk that has gone offline is no evidence about the record.
    return code === undefined || diskSet.disk(number) !== disk ? undefined : { shard, code };
  }
}

/**
 * Decodes the headers of a range. Yields undefined and stops at a header that has a valid checksum but invalid fields.
 */
function* headersOf({ prefixes, digests }: ScannedRange): Generator<RecordHeader | undefined, void> {
  for (const [index, digest] of digests.entries()) {
    const at = index * RECORD_PREFIX_BYTES;
    try {
      yield decodePrefix(prefixes.subarray(at, at + RECORD_PREFIX_BYTES), digest);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      yield undefined;
      return;
    }
  }
}

async function drained(pending: Promise<ScannedShard | undefined>[]): Promise<ScannedShard[]> {
  const records = await Promise.all(pending);
  pending.length = 0;
  return records.filter((record) => record !== undefined);
}

function gone(number: DiskNumber): OperatingError {
  return new OperatingError('ENODEV', `disk ${number} is offline`, { disk: String(number) });
}

function stray(disk: DiskNumber, segment: SegmentId, { offset, bytes, code }: StrayBytes): ScannedStray {
  return { kind: 'stray', disk, segment, offset, bytes, code, cursor: { segment, offset: offset + bytes } };
}

function scanned(header: RecordHeader, code: ErrnoName | undefined): ScannedShard {
  const { blob, shard, disk, segment, offset, shardBytes, codec, k, m, blobBytes, digest } = header;
  const bytes = RECORD_HEADER_BYTES + shardBytes;
  const cursor = { segment, offset: offset + bytes };
  return {
    kind: 'record',
    state: code === undefined ? 'good' : 'bad',
    code,
    blob,
    shard,
    disk,
    segment,
    offset,
    bytes,
    codec,
    k,
    m,
    blobBytes,
    digest,
    cursor,
  };
}
