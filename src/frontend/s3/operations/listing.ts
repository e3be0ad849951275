/** Lists the objects, the versions and the multipart uploads of a bucket. */
import type { Time } from '../../../base/async/clock.js';
import type {
  ObjectListing,
  ObjectListOptions,
  ObjectSummary,
  ListedVersion,
} from '../../../engine/namespace/api/object-store.js';
import { versionIdText } from '../../../engine/namespace/api/version-ids.js';
import type { S3Response } from '../api/exchange.js';
import { readChoiceParameter, invalidArgument, readPageSize, type BucketCall } from '../calls/call.js';
import { preciseXmlTime, urlEncoded, userXml, xmlTime } from '../calls/formats.js';
import { keyOfToken, tokenAfter } from '../protocol/continuation.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { ownId, parseRequestedVersion } from '../versions/naming.js';
import { listedMetadata } from './listed-metadata.js';
import { parseUploadId, uploadIdText, uploadXml } from './uploads.js';

/** The parameters that all listings have, and the elements that depend on them. */
class Page {
  readonly #options: Omit<ObjectListOptions, 'after'>;
  readonly #encoding: 'url' | undefined;
  #metadata: ReadonlyMap<ObjectSummary, string> | undefined;

  constructor(
    private readonly call: BucketCall,
    limitName = 'max-keys',
  ) {
    const { query } = call.request;
    this.#options = {
      prefix: query.get('prefix') ?? '',
      delimiter: query.get('delimiter') ?? '',
      limit: readPageSize(query, limitName),
    };
    this.#encoding = readChoiceParameter(query, 'encoding-type', ['url']);
  }

  options(after: string): ObjectListOptions {
    return { ...this.#options, after };
  }

  list(after: string): Promise<ObjectListing> {
    return this.call.store.list(this.call.bucket, this.options(after));
  }

  /** Reads the metadata that `objects` adds, if the request asks for it. */
  async describe(objects: readonly ObjectSummary[], byVersion = false): Promise<void> {
    this.#metadata = await listedMetadata(this.call, objects, byVersion);
  }

  /** Returns an element that holds a key, or a part of one. */
  key(name: string, key: string | undefined): string {
    return element(name, this.#encoding === undefined || key === undefined ? key : urlEncoded(key));
  }

  /** Returns the elements that precede the entries. */
  head(limitName: string, next: unknown, prefix = this.key('Prefix', this.#options.prefix)): string {
    const { delimiter, limit } = this.#options;
    const paging = element(limitName, limit) + element('IsTruncated', next !== undefined);
    return prefix + this.key('Delimiter', delimiter || undefined) + paging + element('EncodingType', this.#encoding);
  }

  /** @param shared the elements that are the same for every object */
  objects(
    name: string,
    objects: readonly ObjectSummary[],
    shared: string,
    timeText: (time: Time) => string = xmlTime,
  ): string {
    const { classes } = this.call.store;
    let xml = '';
    for (const object of objects) {
      const { key, modified, etag, size, storageClass } = object;
      xml += `<${name}>${this.key('Key', key)}<LastModified>${timeText(modified)}</LastModified>`;
      xml += `<ETag>&quot;${etag}&quot;</ETag><Size>${size}</Size>${shared}<StorageClass>${classes.nameOf(storageClass)}</StorageClass>`;
      xml += `${this.#metadata?.get(object) ?? ''}</${name}>`;
    }
    return xml;
  }

  prefixes(prefixes: readonly string[]): string {
    return prefixes.map((prefix) => group('CommonPrefixes', this.key('Prefix', prefix))).join('');
  }
}

export async function listObjects(call: BucketCall): Promise<S3Response> {
  const { bucket, request } = call;
  const page = new Page(call);
  const marker = request.query.get('marker') ?? '';
  const { objects, prefixes, next } = await page.list(marker);
  const xml = xmlDocument(
    'ListBucketResult',
    element('Name', bucket.name),
    // In this version Amazon S3 does not encode the prefix, and clients do not decode it.
    page.head('MaxKeys', next, element('Prefix', request.query.get('prefix') ?? '')),
    page.key('Marker', marker),
    page.key('NextMarker', next),
    page.objects('Contents', objects, userXml('Owner', bucket.owner)),
    page.prefixes(prefixes),
  );
  return { xml };
}

export async function listObjectsV2(call: BucketCall): Promise<S3Response> {
  const { bucket, request } = call;
  const { query } = request;
  readChoiceParameter(query, 'list-type', ['2']);
  const page = new Page(call);
  const owner =
    readChoiceParameter(query, 'fetch-owner', ['true', 'false']) === 'true' ? userXml('Owner', bucket.owner) : '';
  const token = query.get('continuation-token');
  const startAfter = query.get('start-after');
  const after = token ? keyOfToken(token) : (startAfter ?? '');
  if (after === undefined) throw invalidArgument('continuation-token', token, 'is not from this server');
  const { objects, prefixes, next } = await page.list(after);
  await page.describe(objects);
  const xml = xmlDocument(
    'ListBucketResult',
    element('Name', bucket.name),
    page.head('MaxKeys', next),
    element('KeyCount', objects.length + prefixes.length),
    element('ContinuationToken', token),
    element('NextContinuationToken', next && tokenAfter(next)),
    page.key('StartAfter', startAfter),
    page.objects('Contents', objects, owner),
    page.prefixes(prefixes),
  );
  return { xml };
}

function versionXml(page: Page, item: ListedVersion, owner: string, timeText: (time: Time) => string): string {
  const shared = element('VersionId', versionIdText(item.version)) + element('IsLatest', item.isLatest) + owner;
  if (!item.isMarker) return page.objects('Version', [item], shared, timeText);
  return group('DeleteMarker', page.key('Key', item.key), element('LastModified', timeText(item.modified)), shared);
}

export async function listObjectVersions(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const page = new Page(call);
  const marker = request.query.get('key-marker') ?? '';
  const versionMarker = request.query.get('version-id-marker') ?? '';
  if (versionMarker !== '' && marker === '') {
    throw invalidArgument('version-id-marker', versionMarker, 'requires a key-marker');
  }
  const afterVersion = parseRequestedVersion(
    bucket,
    await ownId(store, bucket, marker, versionMarker || undefined),
    'version-id-marker',
  );
  const { versions, prefixes, next } = await store.versions.list(bucket, { ...page.options(marker), afterVersion });
  const objects = versions.flatMap((item) => (item.isMarker ? [] : item));
  await page.describe(objects, true);
  const owner = userXml('Owner', bucket.owner);
  const timeText = bucket.versioning === undefined ? xmlTime : preciseXmlTime;
  const xml = xmlDocument(
    'ListVersionsResult',
    element('Name', bucket.name),
    page.head('MaxKeys', next),
    page.key('KeyMarker', marker),
    element('VersionIdMarker', versionMarker),
    page.key('NextKeyMarker', next?.key),
    // After a common prefix any version will do, and some clients need one.
    element('NextVersionIdMarker', next && versionIdText(next.version ?? 0)),
    versions.map((item) => versionXml(page, item, owner, timeText)).join(''),
    page.prefixes(prefixes),
  );
  return { xml };
}

export async function listUploads(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const page = new Page(call, 'max-uploads');
  const marker = request.query.get('key-marker') ?? '';
  const idMarker = marker === '' ? '' : (request.query.get('upload-id-marker') ?? '');
  const afterId = parseUploadId(idMarker);
  if (idMarker !== '' && (afterId ?? Infinity) >= Number.MAX_SAFE_INTEGER) {
    throw invalidArgument('upload-id-marker', idMarker, 'is not the id of an upload');
  }
  const { uploads, prefixes, next } = await store.uploads.list(bucket, { ...page.options(marker), afterId });
  const entries = uploads.map((upload) =>
    group(
      'Upload',
      page.key('Key', upload.key),
      uploadXml(upload, call),
      element('Initiated', xmlTime(upload.created)),
    ),
  );
  const xml = xmlDocument(
    'ListMultipartUploadsResult',
    element('Bucket', bucket.name),
    page.head('MaxUploads', next),
    page.key('KeyMarker', marker),
    element('UploadIdMarker', idMarker),
    page.key('NextKeyMarker', next?.key ?? ''),
    element('NextUploadIdMarker', next?.id === undefined ? '' : uploadIdText(next.id)),
    ...entries,
    page.prefixes(prefixes),
  );
  return { xml };
}
