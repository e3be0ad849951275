/** Lists the segment files of a disk and checks that they belong there. freeing.ts and inspector.ts use it. */
import { DecodeError } from '../../../base/data/bytes.js';
import { asOperatingError, type ErrnoName } from '../../../base/errors.js';
import type { DiskNumber, SegmentId } from '../../../base/data/ids.js';
import type { Disk, DiskFile } from '../../disk/device/disk.js';
import type { StorageState } from '../disks/pool.js';
import {
  decodeSegmentHeader,
  parseSegmentName,
  SEGMENT_DIRECTORY,
  SEGMENT_HEADER_BYTES,
  segmentPath,
} from '../format/segment-format.js';

/**
 * Returns the ids of a disk's segments in ascending order, or none if the directory does not exist.
 * @throws OperatingError
 */
export async function listSegments(disk: Disk): Promise<SegmentId[]> {
  let names: string[];
  try {
    names = await disk.list(SEGMENT_DIRECTORY);
  } catch (thrown) {
    if (asOperatingError(thrown).code === 'ENOENT') return [];
    throw thrown;
  }
  const ids: SegmentId[] = [];
  for (const name of names) {
    const segment = parseSegmentName(name);
    if (segment !== undefined) ids.push(segment);
  }
  return ids.sort((a, b) => a - b);
}

/**
 * Checks a segment's header. `foreign` means that it is intact but names another pool, disk or segment: the file was
 * copied here, and must be ignored. An error code means that the header is unreadable, torn or damaged; the records are
 * still usable, because they identify themselves.
 */
export async function readSegmentHeader(
  pool: StorageState,
  disk: DiskNumber,
  segment: SegmentId,
  file: DiskFile,
): Promise<'good' | 'foreign' | ErrnoName> {
  try {
    const block = await file.read(0, SEGMENT_HEADER_BYTES);
    // On a store, a late write can bring back a record of a deleted segment. It is stranded, but nothing is damaged.
    if (file.disk.remote && block.every((byte) => byte === 0)) return 'good';
    const header = decodeSegmentHeader(block);
    if (header.pool === pool.options.poolId && header.disk === disk && header.segment === segment) return 'good';
    pool.options.log(
      'warn',
      `${segmentPath(segment)} on disk ${disk} belongs to another pool, disk or segment and is ignored`,
    );
    return 'foreign';
  } catch (error) {
    return error instanceof DecodeError ? 'EBADMSG' : asOperatingError(error).code;
  }
}
