/**
 * Makes the damage that checksums cannot see: records with other content and valid checksums, and locations without
 * digests.
 */
import { RECORD_PREFIX_BYTES } from '../../src/base/limits.js';
import type { Location } from '../../src/base/data/location.js';
import { nativeIo } from '../../src/base/native/native-io.js';
import type { SimulatedFile } from './simulated/file.js';
import { SCAN_FIELDS } from '../../src/data/disk/device/stripe.js';
import type { IndexStore } from '../../src/metadata/index/api/index-store.js';
import { decodeLocationRow, encodeLocationRow } from '../../src/metadata/index/schema/blob-rows.js';
import { tableRange, TABLES } from '../../src/metadata/index/schema/tables.js';
import type { Locations } from '../../src/engine/namespace/transactions/locations.js';
import { decodeLocation, encodeLocation } from '../../src/data/storage/format/location-codec.js';
import { headerCrc } from '../../src/data/storage/format/record.js';
import { RECORD_HEADER_BYTES } from '../../src/data/storage/limits.js';

/** This exceeds the number of blobs in any test that uses this module. */
const BLOBS_MAX = 1000;

/** Returns the shard in the record at this offset. */
export function shardAt(file: SimulatedFile, offset: number): Buffer {
  const shardBytes = file.read(offset, RECORD_HEADER_BYTES).readUInt32LE(SCAN_FIELDS.shardBytes);
  return Buffer.from(file.read(offset + RECORD_HEADER_BYTES, shardBytes));
}

/** Puts another shard into the record at this offset, durably and with valid checksums. */
export function forgeRecord(file: SimulatedFile, offset: number, shard: Uint8Array): void {
  const header = Buffer.from(file.read(offset, RECORD_HEADER_BYTES));
  const crcs = nativeIo().frameCrcs(shard, header.readUInt32LE(SCAN_FIELDS.seed), 0);
  for (const [frame, crc] of crcs.entries()) header.writeUInt32LE(crc, RECORD_PREFIX_BYTES + 4 * frame);
  header.writeUInt32LE(headerCrc(header), RECORD_HEADER_BYTES - 4);
  file.write(offset, Buffer.concat([header, shard]));
  file.sync();
}

/** Rewrites the rows of all blobs in version 1 of the location format, which has no digests. */
export async function dropDigests(index: IndexStore, locations: Locations): Promise<void> {
  const all: Location[] = [];
  await index.transact(
    async (tx) => {
      for (const { key, value } of await tx.scan(tableRange(TABLES.blob, BLOBS_MAX))) {
        const { blob, codec, k, m, bytes, shards, storageClass, encoding } = decodeLocation(decodeLocationRow(value));
        const optional = { ...(storageClass !== undefined && { storageClass }), ...(encoding && { encoding }) };
        const location = { blob, codec, k, m, bytes, shards, ...optional };
        tx.put(key, encodeLocationRow(encodeLocation(location)));
        all.push(location);
      }
    },
    () => {
      for (const { blob } of all) locations.changed(blob);
    },
  );
}
