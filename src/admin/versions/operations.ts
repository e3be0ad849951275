/** Handles the requests of `ostraka versions`. */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { KiB } from '../../base/limits.js';
import { needsCustomerKey, type Bucket, type ListedVersion, type ObjectStore, type VersionId } from '../../namespace/api/object-store.js';
import { parseVersionId, versionIdText } from '../../namespace/api/version-ids.js';
import { toText } from '../../namespace/objects/keys.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { ControlRequest } from '../control-protocol.js';
import type { ObjectPlace, VersionPage, VersionPiece, VersionReport } from '../../monitoring/api/server-report.js';
import type { Pool } from '../../pool/pool.js';
import { placeInBucket } from '../api/paths.js';

type Request<Verb extends string> = Extract<ControlRequest, { verb: Verb }>;

/** Both keep an answer within CONTROL_LINE_BYTES_MAX. A key takes up to 6 KiB in JSON. */
const PAGE_VERSIONS = 100;
const PIECE_BYTES = 512 * KiB;

export async function handleVersionRequest(pool: Pool, request: Request<`version-${string}`>): Promise<unknown> {
  if (request.verb === 'version-locate') return locate(pool, request);
  const store = pool.namespace.objects;
  const bucket = bucketNamed(store, request.bucket);
  if (request.verb === 'version-list') return list(store, bucket, request);
  const { key } = request;
  const version = await existingVersion(store, bucket, request);
  if (request.verb === 'version-delete')
    return store.delete(bucket, key, { version, bypassGovernance: request.bypassGovernance }).then(() => ({}));
  if (request.verb === 'version-read') return read(store, bucket, version, request);
  const restored = await store.versions.restore(bucket, key, version);
  if (restored === undefined) throw noContent(request.id);
  return reportOf(store, bucket, { ...restored, isMarker: false, isLatest: true });
}

async function locate(pool: Pool, { ino, rest }: Request<'version-locate'>): Promise<ObjectPlace> {
  const place = await placeInBucket(pool, ino, rest);
  if (place === undefined)
    throw new OperatingError('EINVAL', 'the path is not in a bucket, so it has no versions', {
      hint: `"ostraka bucket create POOL BUCKET --path DIR --versioning" makes a directory keep versions.`,
    });
  const { name, versioning } = place.bucket;
  if (versioning === undefined)
    throw new OperatingError('EINVAL', `the bucket "${name}" keeps no versions`, {
      hint: `To keep them from now on, run "ostraka bucket set POOL ${name} --versioning".`,
    });
  if (place.key === undefined) throw new OperatingError('EINVAL', 'no S3 key maps to this path, so it has no versions');
  return { bucket: name, key: toText(place.key) };
}

async function reportOf(store: ObjectStore, bucket: Bucket, item: ListedVersion): Promise<VersionReport> {
  const { key, version, isMarker } = item;
  const lock = isMarker ? undefined : (await store.head(bucket, key, version))?.lock;
  return {
    key,
    id: versionIdText(version),
    latest: item.isLatest,
    delete_marker: isMarker,
    modified_at: item.modified.seconds,
    size: isMarker ? null : item.size,
    etag: isMarker ? null : item.etag,
    retention: lock?.retention === undefined ? null : { mode: lock.retention.mode, until: lock.retention.untilMs / 1000 },
    legal_hold: lock?.legalHold ?? false,
  };
}

async function list(store: ObjectStore, bucket: Bucket, { key, below, after }: Request<'version-list'>): Promise<VersionPage> {
  const afterVersion = after && parseVersionId(after.id);
  const afterKey = Buffer.from(after?.key ?? '', 'base64').toString();
  const options = { prefix: key, delimiter: '', after: afterKey, afterVersion, limit: PAGE_VERSIONS };
  const found = below
    ? (await store.versions.list(bucket, options)).versions
    : await store.versions.of(bucket, key, PAGE_VERSIONS, afterVersion);
  const items: VersionReport[] = [];
  for (const item of found) items.push(await reportOf(store, bucket, item));
  await systemClock.yield();
  return { items };
}

async function existingVersion(store: ObjectStore, bucket: Bucket, { key, id }: { key: string; id: string }): Promise<VersionId> {
  // People leave out the leading zeros.
  const version = parseVersionId(id === 'null' ? id : id.toLowerCase().padStart(16, '0'));
  if (version !== undefined && ((await store.head(bucket, key, version)) ?? (await store.versions.marker(bucket, key, version))))
    return version;
  throw new OperatingError('ENOENT', `"${key}" has no version "${id}"`, { hint: '"ostraka versions FILE" lists the versions.' });
}

function noContent(id: string): OperatingError {
  return new OperatingError('EINVAL', `"${id}" is a delete marker, and has no content`, { hint: 'Choose a version that is older.' });
}

async function read(store: ObjectStore, bucket: Bucket, version: VersionId, request: Request<'version-read'>): Promise<VersionPiece> {
  const reader = await store.open(bucket, request.key, version);
  if (reader === undefined) throw noContent(request.id);
  try {
    const { size, etag, modified, customerKey } = reader.info;
    if (customerKey !== undefined) throw needsCustomerKey();
    const start = Math.min(request.from, size);
    const pieces: Buffer[] = [];
    for await (const piece of reader.read(start, Math.min(start + PIECE_BYTES, size))) pieces.push(Buffer.from(piece));
    return { size, etag, modified, data: Buffer.concat(pieces).toString('base64') };
  } finally {
    await reader.close();
  }
}
