/**
 * Checks the rows of the S3 API: buckets, the checksums of objects, and multipart uploads. No repair changes a file.
 */
import { bucketKey, layoutKey } from '../../../metadata/index/schema/bucket-rows.js';
import {
  endedUploadKey,
  objectKey,
  objectPartsKey,
  partKey,
  uploadKey,
} from '../../../metadata/index/schema/object-rows.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { CHECK_INODES_MAX } from '../limits.js';
import { surveyInode, scanTableKeys, scanTableRows, type Reading } from '../survey/rows.js';
import type { Census } from './encoding.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { dropRow } from './repairs.js';

const ABORTED = 'the upload is aborted, and the next start frees its parts';

export async function checkObjects(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  const buckets = await checkBuckets(reading, findings);
  if (!damaged.has(TABLES.bucket)) {
    for await (const directory of scanTableKeys(reading, TABLES.layout, parseNumberKey)) {
      if (!buckets.has(directory)) {
        findings.add(
          'bucket-stray',
          { ino: directory },
          'there are key ranges of a bucket that does not exist',
          'the row is removed',
          dropRow(layoutKey(directory)),
        );
      }
    }
  }
  await checkObjectRows(reading, findings, 'object', objectKey);
  await checkObjectRows(reading, findings, 'objectParts', objectPartsKey);
  // A damaged row may be the one that another row needs.
  if (!damaged.has(TABLES.bucket)) {
    for await (const { bucket, key, id, partsId = id } of scanTableRows(reading, 'upload')) {
      if (!buckets.has(bucket)) {
        findings.add(
          'upload-stray',
          {},
          `multipart upload ${id} has no bucket`,
          ABORTED,
          abort(partsId, uploadKey(bucket, key, id)),
        );
      }
    }
  }
  if (!damaged.has(TABLES.upload)) await checkParts(reading, findings);
}

/** Returns the directories of the buckets. */
async function checkBuckets(reading: Reading, findings: FindingCollector): Promise<Set<number>> {
  const directories = new Set<number>();
  for await (const { name, directory } of scanTableRows(reading, 'bucket')) {
    const row = await surveyInode(reading, directory);
    const exists = row === 'damaged' || (row !== undefined && isDirectory(row.mode));
    if (exists && !directories.has(directory)) {
      directories.add(directory);
    } else {
      const message = `the directory of bucket "${name}" ${exists ? 'is that of another bucket' : 'does not exist'}`;
      findings.add('bucket-stray', { ino: directory }, message, 'the bucket is removed', dropRow(bucketKey(name)));
    }
  }
  return directories;
}

async function checkObjectRows(
  reading: Reading,
  findings: FindingCollector,
  table: 'object' | 'objectParts',
  keyOf: (ino: number) => Buffer,
): Promise<void> {
  for await (const ino of scanTableKeys(reading, TABLES[table], parseNumberKey)) {
    const row = await surveyInode(reading, ino);
    if (row === 'damaged' || (row !== undefined && row.etag !== '')) continue;
    const message = `there is an S3 checksum or list of parts for inode ${ino}, which ${row ? 'was changed since' : 'does not exist'}`;
    findings.add('object-stray', { ino }, message, 'the row is removed', dropRow(keyOf(ino)));
  }
}

/** Parts are in the order of their uploads' ids, so the ids are loaded for one bounded range at a time. */
async function checkParts(reading: Reading, findings: FindingCollector): Promise<void> {
  const known = new Set<number>();
  let end = 0;
  for await (const { upload, number, ino } of scanTableRows(reading, 'part')) {
    if (upload >= end) {
      end = upload + CHECK_INODES_MAX;
      known.clear();
      for await (const { id, partsId = id } of scanTableRows(reading, 'upload')) {
        if (partsId >= upload && partsId < end) known.add(partsId);
      }
    }
    if (!known.has(upload) && (await reading.view.get(endedUploadKey(upload))) === undefined) {
      findings.add(
        'upload-stray',
        {},
        `multipart upload ${upload} has parts, but does not exist`,
        ABORTED,
        abort(upload),
      );
    }
    known.add(upload);
    if ((await surveyInode(reading, ino)) !== undefined) continue;
    const message = `part ${number} of multipart upload ${upload} points to inode ${ino}, which does not exist`;
    findings.add(
      'upload-part',
      { ino },
      message,
      'the part is removed, and must be uploaded again',
      dropRow(partKey(upload, number)),
    );
  }
}

function abort(id: number, row?: Buffer): IndexRepair {
  return async (change) => {
    if (row !== undefined) change.delete(row);
    change.put(endedUploadKey(id), encodeNumber(0));
    return true;
  };
}
