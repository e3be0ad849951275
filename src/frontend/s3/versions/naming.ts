/** Reads the version that a request names, shows versions in responses, and explains why a version was not found. */
import { MIGRATION_SETTING } from '../../../engine/namespace/api/migration-marks.js';
import type { Bucket, ObjectInfo, VersionId } from '../../../engine/namespace/api/object-store.js';
import { ABSENT_VERSION, parseVersionId, versionIdText } from '../../../engine/namespace/api/version-ids.js';
import type { SourceStore } from '../api/partition.js';
import { accessDenied, mayList, type ObjectName } from '../calls/access.js';
import { invalidArgument, type BucketCall, type ReadingCall } from '../calls/call.js';
import { httpTime } from '../calls/formats.js';
import { S3Error } from '../protocol/errors.js';

export const VERSION_ID = 'x-amz-version-id';
export const DELETE_MARKER = 'x-amz-delete-marker';

/**
 * Returns true for an id that a version may have had at the source of a migration. An id in this pool's form is always
 * its own.
 */
export function isSourceId({ settings, versioning }: Bucket, text: string | undefined): boolean {
  return (
    Boolean(text) &&
    versioning !== undefined &&
    settings.has(MIGRATION_SETTING) &&
    parseVersionId(text ?? '') === undefined
  );
}

/**
 * Translates a version id from the source of a migration to this pool's id, and leaves any other as it is. An unknown
 * one becomes the id of no version, so that only an authorised sender learns of it.
 */
export async function ownId(
  store: SourceStore,
  bucket: Bucket,
  key: string,
  text: string | undefined,
): Promise<string | undefined> {
  return text !== undefined && isSourceId(bucket, text)
    ? versionIdText((await store.versions.bySourceId(bucket, key, text)) ?? ABSENT_VERSION)
    : text;
}

/**
 * Parses a version for the authorisation, before which a response must not depend on the bucket.
 * @throws S3Error InvalidArgument
 */
export function namedVersion(text: string | undefined, name = 'versionId'): VersionId | undefined {
  const version = text === undefined ? undefined : parseVersionId(text);
  if (text !== undefined && version === undefined) throw invalidArgument(name, text, 'is not a version in this bucket');
  return version;
}

/**
 * Parses the version id that a request names. A bucket that never had versioning has only the version "null".
 * @throws S3Error InvalidArgument
 */
export function parseRequestedVersion(
  bucket: Bucket,
  text: string | undefined,
  name = 'versionId',
): VersionId | undefined {
  const version = namedVersion(text, name);
  if ((version ?? 0) !== 0 && bucket.versioning === undefined) {
    throw invalidArgument(name, text, 'is not a version in this bucket');
  }
  return version;
}

export function parseObjectName({ bucket, request: { key, query } }: BucketCall): ObjectName {
  return { bucket, key, version: parseRequestedVersion(bucket, query.get('versionId')) };
}

/** Returns the header value for an existing version. A bucket that never had versioning shows none. */
export function shownVersion(bucket: Bucket, version: VersionId | undefined): string | undefined {
  return bucket.versioning === undefined || version === undefined ? undefined : versionIdText(version);
}

/** Returns the header value for a version that a request has created. AWS leaves it out for the version "null". */
export function createdVersion(version: VersionId): string | undefined {
  return version === 0 ? undefined : versionIdText(version);
}

/** Returns the error for an object that the store did not find, which may be a delete marker. */
export async function notFound(call: ReadingCall, name: ObjectName): Promise<S3Error> {
  if (!mayList(call, name)) return accessDenied(call, 'the object does not exist, and the sender may not list it');
  const { bucket, key, version } = name;
  const marker = bucket.versioning === undefined ? undefined : await call.store.versions.marker(bucket, key, version);
  const headers = {
    [DELETE_MARKER]: String(marker !== undefined),
    [VERSION_ID]: shownVersion(bucket, marker?.version),
    'last-modified': marker && httpTime(marker.modified),
  };
  if (version === undefined || bucket.versioning === undefined) {
    return new S3Error('NoSuchKey', undefined, { fields: { Key: key }, headers });
  }
  const fields = { Key: key, VersionId: version === ABSENT_VERSION ? undefined : versionIdText(version) };
  if (marker === undefined) return new S3Error('NoSuchVersion', undefined, { fields, headers });
  return new S3Error('MethodNotAllowed', 'The version is a delete marker.', {
    fields,
    headers: { ...headers, allow: 'DELETE' },
  });
}

/** Describes the version that a request names. @throws S3Error if there is none */
export async function headObject(call: BucketCall): Promise<ObjectInfo> {
  const name = parseObjectName(call);
  const info = await call.store.head(name.bucket, name.key, name.version);
  if (info === undefined) throw await notFound(call, name);
  call.recheck?.(info);
  return info;
}
