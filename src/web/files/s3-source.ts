/** A user's files: the buckets and objects that the user's policies allow, through the S3 gateway. */
import { ApiError, hasCode, s3, s3Url, s3Xml, shareAsUser } from '../api/client.js';
import type { BrowserPath } from '../ui/names.js';
import {
  itemObjectAddress,
  VERSIONS_PAGE,
  type ListedEntry,
  type FileSource,
  type FolderListing,
  type UploadTransfer,
  type Version,
} from './source.js';

/** The page fetches many of these before it sorts them. */
const PAGE_ENTRIES = 500;
/** A larger file is sent in parts of at least this size. */
const PART_BYTES = 8 * 1024 * 1024;
/** The limit of S3. */
const PARTS_MAX = 10_000;

const all = (parent: ParentNode, selector: string): Element[] => Array.from(parent.querySelectorAll(selector));
const text = (parent: ParentNode, selector: string): string => parent.querySelector(selector)?.textContent ?? '';
/** Listings are requested with URL encoding, because XML cannot hold every character of a key. */
const keyIn = (parent: ParentNode, selector: string): string =>
  decodeURIComponent(text(parent, selector).replaceAll('+', ' '));
const timeIn = (parent: ParentNode, selector: string): number => Date.parse(text(parent, selector)) / 1000;
const prefixOf = (path: BrowserPath): string => [...path.slice(1), ''].join('/');
const addressOf = ([bucket = '', ...names]: BrowserPath): [bucket: string, key: string] => [bucket, names.join('/')];

async function listBuckets(prefix: string, signal?: AbortSignal): Promise<FolderListing> {
  const entries = all(await s3Xml('GET', '', '', { signal }), 'Bucket').map((bucket): ListedEntry => ({
    name: text(bucket, 'Name'),
    type: 'directory',
    modified_at: timeIn(bucket, 'CreationDate'),
  }));
  return { entries: entries.filter(({ name }) => name.startsWith(prefix)) };
}

/** A user who may not ask may still be allowed to list versions, so the page then offers them. */
async function isVersioned(bucket: string): Promise<boolean> {
  return s3Xml('GET', bucket, '', { query: { versioning: '' } }).then(
    (answer) => text(answer, 'Status') !== '',
    () => true,
  );
}

/** A user of S3 cannot take the snapshot that would keep the null version. @throws Error */
async function refuseLosingNullVersion(bucket: string, key: string): Promise<void> {
  const isSuspended = await s3Xml('GET', bucket, '', { query: { versioning: '' } }).then(
    (answer) => text(answer, 'Status') === 'Suspended',
    () => false,
  );
  if (!isSuspended) return;
  const hasNullVersion = await s3('HEAD', bucket, key, { query: { versionId: 'null' } }).then(
    () => true,
    () => false,
  );
  if (!hasNullVersion) return;
  throw new Error(
    'Versioning is suspended, so a restore would replace the version "null" for good. ' +
      'Download the version that you need, or ask the operator to restore it.',
  );
}

function entriesOf(answer: Document, prefix: string): ListedEntry[] {
  const folders = all(answer, 'CommonPrefixes').map((each): ListedEntry => ({
    name: keyIn(each, 'Prefix').slice(prefix.length, -1),
    type: 'directory',
  }));
  const files = all(answer, 'Contents, Version, DeleteMarker')
    .filter((each) => text(each, 'IsLatest') !== 'false' && keyIn(each, 'Key') !== prefix)
    .map((each): ListedEntry => {
      const common = {
        name: keyIn(each, 'Key').slice(prefix.length),
        type: 'file',
        modified_at: timeIn(each, 'LastModified'),
      } as const;
      return each.localName === 'DeleteMarker'
        ? { ...common, deleted: true }
        : { ...common, size: Number(text(each, 'Size')) };
    });
  return [...folders, ...files];
}

/** Runs a request that must not replace an object unless `overwrite` is set. */
async function unlessExisting<T>(
  overwrite: boolean,
  request: (headers: Record<string, string>) => Promise<T>,
): Promise<T> {
  try {
    return await request(overwrite ? {} : { 'if-none-match': '*' });
  } catch (error) {
    throw hasCode(error, 'PreconditionFailed') ? exists() : error;
  }
}

const exists = (): ApiError => new ApiError('EEXIST', 'This name is taken.', 409);

/** S3 may report the failure of a copy or a completion in the body of a successful response. */
function checked(answer: Document): void {
  if (answer.documentElement.localName === 'Error') {
    throw new ApiError(text(answer, 'Code'), text(answer, 'Message'), 500);
  }
}

async function uploadInParts(bucket: string, key: string, file: File, overwrite: boolean): Promise<UploadTransfer> {
  // The completion decides. This only saves sending a large file in vain, so its failure does not matter.
  const existing = overwrite ? undefined : await s3('HEAD', bucket, key).catch(() => undefined);
  if (existing !== undefined) throw exists();
  const headers = { 'content-type': file.type || 'application/octet-stream' };
  const uploadId = text(await s3Xml('POST', bucket, key, { query: { uploads: '' }, headers }), 'UploadId');
  const partBytes = Math.max(PART_BYTES, Math.ceil(file.size / PARTS_MAX));
  const parts: string[] = [];
  return {
    partBytes,
    async send(offset, body, signal) {
      const partNumber = offset / partBytes + 1;
      const etag =
        (await s3('PUT', bucket, key, { query: { uploadId, partNumber }, body, signal })).headers.get('etag') ?? '';
      parts[partNumber - 1] = `<Part><PartNumber>${partNumber}</PartNumber><ETag>${etag}</ETag></Part>`;
    },
    async finish() {
      const body = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
      checked(
        await unlessExisting(overwrite, (headers) =>
          s3Xml('POST', bucket, key, { query: { uploadId }, headers, body }),
        ),
      );
    },
    async cancel() {
      await s3('DELETE', bucket, key, { query: { uploadId } });
    },
  };
}

export const s3Source: FileSource = {
  isWholePool: false,

  async list({ path, deleted }, { prefix: filter, after }, signal) {
    const [name] = path;
    const prefix = prefixOf(path);
    if (name === undefined) return listBuckets(filter, signal);
    const kind = deleted ? { versions: '', 'key-marker': after } : { 'list-type': 2, 'continuation-token': after };
    const query = {
      ...kind,
      prefix: prefix + filter,
      delimiter: '/',
      'max-keys': PAGE_ENTRIES,
      'encoding-type': 'url',
    };
    const [answer, versioned] = await Promise.all([s3Xml('GET', name, '', { query, signal }), isVersioned(name)]);
    const next = deleted ? keyIn(answer, 'NextKeyMarker') : text(answer, 'NextContinuationToken');
    const isLast = text(answer, 'IsTruncated') !== 'true';
    return { bucket: { name, prefix, versioned }, entries: entriesOf(answer, prefix), next: isLast ? undefined : next };
  },

  url(item, { version, inline } = {}) {
    const { bucket, key } = itemObjectAddress(item);
    return s3Url(bucket, key, { versionId: version }, inline);
  },

  async head(item, bytes, signal) {
    const { bucket, key } = itemObjectAddress(item);
    return (await s3('GET', bucket, key, { headers: { range: `bytes=0-${bytes - 1}` }, signal })).arrayBuffer();
  },

  async tags(item) {
    const { bucket, key } = itemObjectAddress(item);
    return all(await s3Xml('GET', bucket, key, { query: { tagging: '' } }), 'Tag').map((tag) => [
      text(tag, 'Key'),
      text(tag, 'Value'),
    ]);
  },

  async versions(item, after) {
    const { bucket, key } = itemObjectAddress(item);
    const start = after === undefined ? {} : { 'key-marker': key, 'version-id-marker': after };
    const query = { versions: '', prefix: key, ...start, 'max-keys': VERSIONS_PAGE, 'encoding-type': 'url' };
    const found = all(await s3Xml('GET', bucket, '', { query }), 'Version, DeleteMarker').filter(
      (each) => keyIn(each, 'Key') === key,
    );
    return found.map((each): Version => ({
      id: text(each, 'VersionId'),
      latest: text(each, 'IsLatest') === 'true',
      delete_marker: each.localName === 'DeleteMarker',
      modified_at: timeIn(each, 'LastModified'),
      size: each.localName === 'DeleteMarker' ? null : Number(text(each, 'Size')),
    }));
  },

  async restoreVersion(item, id) {
    const { bucket, key } = itemObjectAddress(item);
    if (id !== 'null') await refuseLosingNullVersion(bucket, key);
    const source = `/${bucket}/${encodeURIComponent(key)}?versionId=${encodeURIComponent(id)}`;
    checked(await s3Xml('PUT', bucket, key, { headers: { 'x-amz-copy-source': source } }));
    return {};
  },

  deleteVersion(item, versionId) {
    const { bucket, key } = itemObjectAddress(item);
    return s3('DELETE', bucket, key, { query: { versionId } });
  },

  share(item, seconds) {
    const { bucket, key } = itemObjectAddress(item);
    return shareAsUser(bucket, key, seconds);
  },

  async makeFolder(path) {
    await unlessExisting(false, (headers) => s3('PUT', ...addressOf([...path, '']), { headers }));
  },

  async *remove(item) {
    const { bucket, key } = itemObjectAddress(item);
    let keys = [key];
    let token: string | undefined;
    do {
      if (item.entry.type === 'directory') {
        const query = { 'list-type': 2, prefix: `${key}/`, 'continuation-token': token, 'encoding-type': 'url' };
        const answer = await s3Xml('GET', bucket, '', { query });
        keys = all(answer, 'Contents').map((each) => keyIn(each, 'Key'));
        token = text(answer, 'NextContinuationToken') || undefined;
      }
      for (const each of keys) {
        await s3('DELETE', bucket, each);
        yield 1;
      }
    } while (token !== undefined);
  },

  async upload(path, file, overwrite) {
    const [bucket, key] = addressOf(path);
    if (file.size > PART_BYTES) return uploadInParts(bucket, key, file, overwrite);
    return {
      partBytes: PART_BYTES,
      async send(_offset, _part, signal) {
        await unlessExisting(overwrite, (headers) => s3('PUT', bucket, key, { headers, body: file, signal }));
      },
      finish: () => Promise.resolve(),
      cancel: () => Promise.resolve(),
    };
  },
};
