/** The operations on the versions of files in versioned buckets. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import { text, flag, count, about, decimal, type Infer, integer } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { KiB } from '../../base/limits.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import {
  needsCustomerKey,
  type Bucket,
  type ListedVersion,
  type ObjectStore,
  type VersionId,
} from '../../engine/namespace/api/object-store.js';
import { undoReportSchema } from '../../engine/namespace/api/undo-report.js';
import { parseVersionId, versionIdText } from '../../engine/namespace/api/version-ids.js';
import { toText } from '../../engine/objects/keys.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Pool } from '../../pool/pool.js';
import { type Parsed, ofBucket, operation, nothing } from '../api/operation.js';
import { placeInBucket, type ObjectPlace, objectPlaceSchema } from '../api/paths.js';
import { dryRunField, overwriteField, undoReport } from '../api/undo.js';
import { restoreVersion } from './restore.js';

export const versionReportSchema = v.object({
  key: text,
  id: text,
  latest: flag,
  delete_marker: flag,
  modified_at: count,
  size: about('Both are null for a delete marker.', v.nullable(count)),
  etag: v.nullable(text),
  retention: v.nullable(v.object({ mode: v.picklist(['governance', 'compliance']), until: decimal })),
  legal_hold: flag,
});
export type VersionReport = Infer<typeof versionReportSchema>;

const restoredVersionSchema = about(
  'The new version. If none was made, it is the one that was named.',
  v.object({
    ...versionReportSchema.entries,
    skipped: about('`overwrite` has left the present file as it is.', v.optional(flag)),
    previous: about('The id of the version that was current, if it stays as an older one.', v.optional(text)),
    replaces_null: about('Versioning is suspended, so the copy takes the place of the null version.', v.optional(flag)),
    undo: about('The way back to that null version.', v.optional(v.array(undoReportSchema))),
  }),
);

/** One page of the versions of a file. The next page begins after the last item. An empty page is the last. */
export const versionPageSchema = v.object({ items: v.array(versionReportSchema) });
export type VersionPage = Infer<typeof versionPageSchema>;

/** A range of a version's content, and the attributes of the entire version. */
export const versionPieceSchema = v.object({
  size: count,
  etag: text,
  modified: v.object({ seconds: count, nanoseconds: count }),
  data: about('In base64.', text),
});
export type VersionPiece = Infer<typeof versionPieceSchema>;

const versionFields = { bucket: text, key: text, id: text };
const listFields = {
  bucket: text,
  key: text,
  below: about('Lists the versions of all keys that begin with `key`.', v.optional(flag, false)),
  after: about(
    'The last item so far. Its key is in base64, because it may contain a NUL.',
    v.optional(v.strictObject({ key: text, id: text })),
  ),
};

/** Both keep an answer within CONTROL_LINE_BYTES_MAX. A key takes up to 6 KiB in JSON. */
const PAGE_VERSIONS = 100;
const PIECE_BYTES = 512 * KiB;

async function locate(pool: Pool, ino: number, rest: string): Promise<ObjectPlace> {
  const place = await placeInBucket(pool, ino, rest);
  if (place === undefined) {
    throw new OperatingError('EINVAL', 'the path is not in a bucket, so it has no versions', {
      hint: `"ostraka bucket create POOL BUCKET --path DIR --versioning" makes a directory keep versions.`,
    });
  }

  const { name, versioning } = place.bucket;
  if (versioning === undefined) {
    throw new OperatingError('EINVAL', `the bucket "${name}" keeps no versions`, {
      hint: `To keep them from now on, run "ostraka bucket set POOL ${name} --versioning".`,
    });
  }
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
    retention:
      lock?.retention === undefined ? null : { mode: lock.retention.mode, until: lock.retention.untilMs / 1000 },
    legal_hold: lock?.legalHold ?? false,
  };
}

async function list(
  store: ObjectStore,
  bucket: Bucket,
  { key, below, after }: Parsed<typeof listFields>,
): Promise<VersionPage> {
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

async function existingVersion(
  store: ObjectStore,
  bucket: Bucket,
  { key, id }: { key: string; id: string },
): Promise<VersionId> {
  // People leave out the leading zeros.
  const fullId = id === 'null' ? id : id.toLowerCase().padStart(16, '0');
  const version = parseVersionId(fullId) ?? (await store.versions.bySourceId(bucket, key, id));
  if (version !== undefined) {
    const found = (await store.head(bucket, key, version)) ?? (await store.versions.marker(bucket, key, version));
    if (found) return version;
  }
  throw new OperatingError('ENOENT', `"${key}" has no version "${id}"`, {
    hint: '"ostraka versions FILE" lists the versions.',
  });
}

function noContent(id: string): OperatingError {
  return new OperatingError('EINVAL', `"${id}" is a delete marker, and has no content`, {
    hint: 'Choose a version that is older.',
  });
}

async function read(
  store: ObjectStore,
  bucket: Bucket,
  request: Parsed<typeof versionFields> & { readonly from: number },
): Promise<VersionPiece> {
  const version = await existingVersion(store, bucket, request);
  await using reader = autoClose(await store.open(bucket, request.key, version));
  if (reader === undefined) throw noContent(request.id);
  const { size, etag, modified, customerKey } = reader.info;
  if (customerKey !== undefined) throw needsCustomerKey();
  const start = Math.min(request.from, size);
  const pieces: Buffer[] = [];
  for await (const piece of reader.read(start, Math.min(start + PIECE_BYTES, size))) pieces.push(Buffer.from(piece));
  return { size, etag, modified, data: Buffer.concat(pieces).toString('base64') };
}

const inBucket = { access: 'console', route: ofBucket } as const;

export const versionOperations = [
  operation({
    name: 'version-locate',
    summary: 'Find the bucket and key of the path `rest` below the directory `ino`; the path need not exist',
    route: 'one',
    access: 'console',
    changes: false,
    request: { ino: v.optional(integer(1), ROOT_INO), rest: text },
    answer: objectPlaceSchema,
    run: ({ pool }, { ino, rest }) => locate(pool, ino, rest),
  }),
  operation({
    name: 'version-list',
    summary: 'List the versions of a key',
    ...inBucket,
    changes: false,
    request: listFields,
    answer: versionPageSchema,
    audit: { fields: ['bucket', 'key', 'below'], when: ({ after }) => after === undefined },
    run: ({ store }, request) => list(store, bucketNamed(store, request.bucket), request),
  }),
  operation({
    name: 'version-read',
    summary: 'Read a piece of a version, from the offset `from`',
    ...inBucket,
    changes: false,
    discloses: true,
    request: { ...versionFields, from: v.optional(integer(0), 0) },
    answer: versionPieceSchema,
    audit: { fields: ['bucket', 'key', 'id'], when: ({ from }) => from < PIECE_BYTES },
    run: ({ store }, request) => read(store, bucketNamed(store, request.bucket), request),
  }),
  operation({
    name: 'version-restore',
    summary: 'Make a copy of a version the current one',
    ...inBucket,
    changes: true,
    request: {
      ...versionFields,
      overwrite: about('Whether a present file is replaced. The default is `always`.', overwriteField),
      dryRun: dryRunField,
    },
    answer: restoredVersionSchema,
    audit: { fields: ['bucket', 'key', 'id', 'overwrite', 'dryRun'] },
    async run(context, request) {
      const { store } = context;
      const bucket = bucketNamed(store, request.bucket);
      const version = await existingVersion(store, bucket, request);
      const restored = await restoreVersion(context, bucket, { ...request, version });
      if (restored === undefined) throw noContent(request.id);
      const { summary, isLatest, previous, undo } = restored;
      return {
        ...(await reportOf(store, bucket, { ...summary, isMarker: false, isLatest })),
        skipped: restored.isSkipped,
        previous: previous === undefined ? undefined : versionIdText(previous),
        replaces_null: restored.replacesNull,
        undo: undo === undefined ? [] : [undoReport(context, undo)],
      };
    },
  }),
  operation({
    name: 'version-delete',
    summary: 'Delete a version or a delete marker permanently',
    ...inBucket,
    changes: true,
    request: { ...versionFields, bypassGovernance: v.optional(flag, false) },
    answer: nothing,
    audit: { fields: ['bucket', 'key', 'id', 'bypassGovernance'] },
    async run({ store }, request) {
      const bucket = bucketNamed(store, request.bucket);
      const version = await existingVersion(store, bucket, request);
      await store.delete(bucket, request.key, { version, bypassGovernance: request.bypassGovernance });
      return {};
    },
  }),
];
