/**
 * The owner's side of direct transfers. It places a new blob as any other, and leases the places to the sender for the
 * length of one call. A failure there says nothing about a store, so it only ends the write.
 */
import { NO_DISK, type BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { allSettled, refuse } from '../../../base/errors.js';
import { ObjectDisk } from '../../disk/object/object-disk.js';
import { SegmentFile } from '../../disk/object/segment-file.js';
import { storeTimeoutMs } from '../../disk/s3/connect.js';
import type { BlobSource, EncodedFields, RemoteContent } from '../api/direct.js';
import type { BlobProfile } from '../api/storage.js';
import { COMPRESSED, isEncryptedBlob, EncodedBlobLayout, SALT_BYTES } from '../codec/layout.js';
import { shardLocation, type StorageState } from '../disks/pool.js';
import { MISSING } from '../format/location-codec.js';
import { bytesPerRecord } from '../format/record.js';
import type { Fill, Writer } from '../operations/writer.js';

async function encode(
  pool: StorageState,
  blob: BlobId,
  content: RemoteContent,
  { k, compressionLevel }: BlobProfile,
): Promise<EncodedFields> {
  const { keys, random, mayCompress } = pool.options;
  const plain = { codec: 0, bytes: content.length };
  if (keys === undefined && compressionLevel === 0) return plain;
  const salt = random.bytes(SALT_BYTES);
  const secret = keys && { salt, key: keys.derive('blob', salt) };
  const { codec, bytes, encoding } = await content.encode({ blob, k, compressionLevel, secret });
  if (keys === undefined && codec === 0) return plain;
  if (encoding?.contentBytes !== content.length || isEncryptedBlob({ codec }) !== (keys !== undefined)) {
    return refuse('EPROTO', 'another node has encoded a blob in the wrong way');
  }
  if ((codec & COMPRESSED) !== 0 && (await mayCompress?.()) === false) {
    refuse('ENOTSUP', 'the pool cannot store compressed blobs now');
  }
  // The copy frees the message in which the parameters have arrived.
  return { codec, bytes, encoding: { ...encoding, parameters: Uint8Array.from(encoding.parameters) } };
}

/**
 * Stores a blob whose shards another node encodes and writes, and resolves with its location. It implements
 * `Storage.storeFrom`.
 */
export async function storeRemoteContent(
  pool: StorageState,
  writer: Writer,
  blob: BlobId,
  content: RemoteContent,
  profile: BlobProfile,
): Promise<Location> {
  const { k, m, storageClass } = profile;
  const fields = await encode(pool, blob, content, profile);
  const shards = Array.from({ length: k + m }, (_, shard) => shard);
  let digests: readonly number[] | undefined;
  const fill: Fill = async (records, _watch, location) => {
    const leased = records.map(({ shard, offset, file }) =>
      file instanceof SegmentFile
        ? { shard, offset, file }
        : refuse('ENOTSUP', 'another node cannot write to a local disk'),
    );
    const stores = shards.map((shard) => leased.find((each) => each.shard === shard)?.file.disk.directory);
    const written = content.write({ pool: pool.options.poolId, location, stores, timeoutMs: storeTimeoutMs() });
    await allSettled(leased.map(({ file, offset }) => file.lease(offset, bytesPerRecord(fields.bytes, k), written)));
    try {
      digests = await written;
      return [];
    } catch (error) {
      // The writer deletes the records now, but one may still be on its way (I10).
      for (const { shard } of records) pool.noteUnfreed(shardLocation(location, shard).segment);
      throw error;
    }
  };
  const location: Location = {
    blob,
    ...fields,
    k,
    m,
    shards: shards.map(() => MISSING),
    ...(storageClass > 0 && { storageClass }),
  };
  return (await writer.write({ purpose: 'store', location, shards, fill, digests: () => digests })).blob.location;
}

/**
 * Describes a pinned blob to another node, which will read `bytes` of it from the stores. Returns undefined if only
 * this process can read the blob. It implements `Storage.sourceOf`.
 */
export function describeBlobSource(pool: StorageState, location: Location, bytes: number): BlobSource | undefined {
  const { keys, poolId, diskSet } = pool.options;
  if (location.digests === undefined || isEncryptedBlob(location) !== (keys !== undefined)) return undefined;
  const disks = location.shards.map(({ disk }) =>
    disk === NO_DISK || pool.isSlow(disk) ? undefined : diskSet.disk(disk),
  );
  const stores = disks.map((disk) => (disk instanceof ObjectDisk ? disk : undefined));
  const used = stores.filter((store) => store !== undefined).slice(0, location.k);
  if (used.length < location.k) return undefined;
  for (const store of used) {
    store.countRead(Math.ceil((bytes * location.bytes) / blobContentBytes(location) / location.k));
  }
  const key = keys?.derive('blob', new EncodedBlobLayout(location).salt);
  return { pool: poolId, location, stores: stores.map((store) => store?.directory), timeoutMs: storeTimeoutMs(), key };
}
