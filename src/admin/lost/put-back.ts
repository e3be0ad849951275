/**
 * Puts the lost data of a file back from a copy. The copy must agree with all that the pool still knows: the size,
 * every byte that can be read, the ETag and checksum of an object, and the digests of the lost shards.
 */
import { Buffer } from 'node:buffer';
import { open, stat, type FileHandle } from 'node:fs/promises';
import type { Uuid } from '../../base/data/ids.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { countLostBytes, type LostExtent, type LostFile } from '../../engine/durability/recover/lost-file.js';
import { CHECKSUM_ALGORITHMS } from '../../frontend/s3/api/exchange.js';
import { DigestSet, hexToBase64, prepare, type Algorithm } from '../../frontend/s3/hashing/digest-set.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import {
  decodeObject,
  decodeObjectParts,
  hasCustomerKey,
  objectKey,
  objectPartsKey,
} from '../../metadata/index/schema/object-rows.js';
import type { Pool } from '../../pool/pool.js';
import { stripeGeometry, recordSeed } from '../../data/storage/format/record.js';
import type { PutBack } from './reports.js';
import type { SharedRepairs } from './shared-repairs.js';

/** The copy is hashed in steps of this size, each of which takes the event loop a few milliseconds. */
const HASH_BYTES = 1 * MiB;

/** The copy, which must not change between its verification and its use. */
class Copy {
  constructor(
    private readonly handle: FileHandle,
    private readonly changedNs: bigint,
  ) {}

  async read(offset: number, bytes: number): Promise<Buffer> {
    const data = Buffer.allocUnsafeSlow(bytes);
    const { bytesRead } = await this.handle.read(data, 0, bytes, offset);
    const stats = bytesRead === bytes ? await this.handle.stat({ bigint: true }) : undefined;
    if (stats?.ctimeNs !== this.changedNs) refuse('EBUSY', 'the copy has changed while it was being read');
    return data;
  }

  async digest(algorithm: Algorithm, start: number, bytes: number): Promise<string | undefined> {
    const plan = { algorithms: [algorithm], chunks: false };
    await prepare(plan);
    const digests = new DigestSet(plan);
    for (let at = 0; at < bytes; at += HASH_BYTES) {
      digests.update(await this.read(start + at, Math.min(HASH_BYTES, bytes - at)));
    }
    return digests.finish()[algorithm];
  }
}

function differs(what: string): never {
  throw new OperatingError('EINVAL', `the copy is not this file: ${what}`, { hint: 'Nothing was changed.' });
}

/**
 * Restores the lost ranges of a file from the copy at `path`.
 * @param unverified accepts a copy although nothing proves that its lost bytes are the original ones
 * @throws OperatingError EINVAL if the copy differs; EALREADY if nothing is lost; EPERM if `unverified` is needed
 */
export async function putBack(
  pool: Pool,
  file: LostFile,
  path: string,
  unverified: boolean,
  repairs: SharedRepairs,
): Promise<PutBack> {
  if (hasCustomerKey(file.inode)) {
    refuse('EOPNOTSUPP', "the object is encrypted with a client's key, and can only be given up");
  }
  const failed = (error: unknown): never => {
    throw asOperatingError(error, { path });
  };
  // Opening a FIFO would block.
  const stats = await stat(path).catch(failed);
  if (!stats.isFile()) refuse('EINVAL', `${path} is not a regular file`);

  await using handle = await open(path).catch(failed);
  const { size, ctimeNs } = await handle.stat({ bigint: true });
  const copy = new Copy(handle, ctimeNs);
  let extents = 0;
  let bytes = 0;
  let digestedBytes = 0;
  if (Number(size) !== file.inode.size) differs(`it has ${size} bytes instead of ${file.inode.size}`);
  for await (const lost of file.lostExtents()) {
    extents++;
    bytes += countLostBytes(lost.pieces);
    if (await matchesDigests(pool.diskSet.membership.poolId, lost, copy)) {
      digestedBytes += countLostBytes(lost.pieces);
    }
  }
  if (extents === 0) refuse('EALREADY', 'the file has no lost data');
  await compareReadable(file, copy);

  let proofs = await objectProofs(file, copy);
  if (bytes > 0 && digestedBytes === bytes) proofs = [...proofs, 'shard-digests'];
  if (bytes > 0 && proofs.length === 0 && !unverified) {
    throw new OperatingError(
      'EPERM',
      'the size and the readable bytes agree, but the pool has no checksum of the lost ones',
      { hint: 'Nothing was changed. If you are sure that the copy is the original, add --unverified.' },
    );
  }

  for await (const lost of file.lostExtents()) {
    const whole = { bytes: lost.extent.bytes, data: await copy.read(lost.extent.offset, lost.extent.bytes) };
    await repairs.replace(lost, [whole], inodeStorageClass(file.inode));
  }
  return { bytes, verified_by: proofs };
}

async function compareReadable(file: LostFile, copy: Copy): Promise<void> {
  let at = 0;
  for await (const { bytes, data } of file.content()) {
    if (data?.equals(await copy.read(at, bytes)) === false) {
      differs(`it differs in the ${bytes} readable bytes at offset ${at}`);
    }
    at += bytes;
  }
}

/** Compares the data shards of a plain blob that lie within the extent. Returns true if that is all of them. */
export async function matchesDigests(
  poolId: Uuid,
  { extent, location }: LostExtent,
  copy: Pick<Copy, 'read'>,
): Promise<boolean> {
  if (location?.digests === undefined || location.codec !== 0) return false;
  const { shardBytes } = stripeGeometry(location);
  for (let shard = 0; shard * shardBytes < location.bytes; shard++) {
    const start = shard * shardBytes;
    const end = Math.min(location.bytes, (shard + 1) * shardBytes);
    if (start < extent.blobOffset || end > extent.blobOffset + extent.bytes) continue;
    const offset = extent.offset + start - extent.blobOffset;
    const padded = Buffer.concat([await copy.read(offset, end - start)], shardBytes);
    const crcs = nativeIo().frameCrcs(padded, recordSeed(poolId, location.blob, shard), 0);
    if (nativeIo().crc32c(new Uint8Array(crcs.buffer), 0) !== location.digests[shard]) {
      differs(`the ${end - start} bytes at offset ${offset} do not match the digest of their shard`);
    }
  }
  return extent.bytes === location.bytes;
}

/** Compares the ETag and the checksum of an object, and names those that it has. */
async function objectProofs({ inode, state }: LostFile, copy: Copy): Promise<PutBack['verified_by']> {
  const { ino, etag, size } = inode;
  const isObject = etag !== '';
  const object = isObject ? await state.get(objectKey(ino)) : undefined;
  const partsRow = isObject ? await state.get(objectPartsKey(ino)) : undefined;
  const parts = partsRow === undefined ? [] : decodeObjectParts(partsRow);
  const proofs: PutBack['verified_by'][number][] = [];
  if (/^[\da-f]{32}$/.test(etag)) {
    if ((await copy.digest('MD5', 0, size)) !== etag) differs('its MD5 is not the ETag');
    proofs.push('etag');
  } else if (parts.length > 0) {
    const joined = new DigestSet({ algorithms: ['MD5'], chunks: false });
    let at = 0;
    for (const part of parts) {
      const md5 = await copy.digest('MD5', at, part.size);
      joined.update(Buffer.from(md5 ?? '', 'hex'));
      at += part.size;
    }
    if (`${joined.finish().MD5 ?? ''}-${parts.length}` !== etag) differs('its parts do not give the ETag');
    proofs.push('etag');
  }

  const checksum = object && decodeObject(object).checksum;
  const algorithm = CHECKSUM_ALGORITHMS.find((each) => each === checksum?.algorithm);
  if (algorithm === undefined || checksum?.type !== 'FULL_OBJECT') return proofs;
  if (hexToBase64(await copy.digest(algorithm, 0, size)) !== checksum.value) {
    differs(`it does not match the ${algorithm} checksum`);
  }
  return [...proofs, 'checksum'];
}
