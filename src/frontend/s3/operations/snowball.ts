/**
 * MinIO's snowball upload: a PutObject whose body is a tar archive. Once the archive is verified, each entry runs as a
 * PutObject of its own, which is authorised and audited like any other.
 *
 * The series can take long. It therefore ends when the client goes, and each PUT replaces only what its key held when
 * the archive arrived.
 */
import { Buffer } from 'node:buffer';
import { posix } from 'node:path';
import { Semaphore } from '../../../base/async/semaphore.js';
import { KEY_BYTES_MAX, KiB } from '../../../base/limits.js';
import { ObjectError } from '../../../engine/namespace/api/object-store.js';
import type { RequestNotes } from '../api/caller.js';
import type { Body, S3Handler, S3Request, S3Response } from '../api/exchange.js';
import type { Replaced } from '../api/store.js';
import { archiveTooLarge } from '../archives/errors.js';
import { ARCHIVE_BYTES_MAX, ARCHIVES_BYTES_MAX } from '../archives/limits.js';
import type { TarEntry } from '../archives/tar-archive.js';
import { demand } from '../calls/access.js';
import { type BucketCall, notImplemented } from '../calls/call.js';
import { quoteEtag, unquoted } from '../calls/formats.js';
import { CONTENT_HEADERS } from '../calls/metadata.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import { VERSION_ID } from '../versions/naming.js';

/** The PUT of an entry gets its content in pieces of this size, as it would from a socket. */
const CONTENT_STEP_BYTES = 256 * KiB;
const HEADER = 'x-amz-meta-snowball-auto-extract';
const OPTION = 'x-amz-meta-minio-snowball-';
/** The start of the name of a PAX record that holds a header of its entry. */
const HEADER_RECORD = 'minio.metadata.';

/** The headers of the request that describe the archive, and not the objects. */
const ARCHIVE_HEADER = /^(content-|x-amz-(checksum-|sdk-checksum-|trailer|decoded-|meta-(minio-)?snowball-))/;
/** The headers that an entry may bring besides `CONTENT_HEADERS`. None of them makes another operation of a PUT. */
const ENTRY_HEADER =
  /^x-amz-(meta-|acl$|grant-|tagging$|storage-class$|object-lock-|server-side-encryption|website-redirect-location$)/;

/** Uploads wait here before their bodies are read. The limit on requests in flight bounds their number. */
const receivedBytes = new Semaphore(ARCHIVES_BYTES_MAX);

export const isSnowball = ({ headers }: S3Request): boolean => headers.get(HEADER)?.toLowerCase() === 'true';

const hasOption = ({ headers }: S3Request, name: string): boolean =>
  headers.get(OPTION + name)?.toLowerCase() === 'true';

/** Returns a path without empty names and dots. A ".." stays, so that the key can be refused by its name. */
function normalisedPath(path: string): string {
  return path
    .split('/')
    .filter((name) => name !== '' && name !== '.')
    .join('/');
}

/** Returns the prefix of all keys, without a slash at either end. */
function keyPrefix({ headers }: S3Request): string {
  return normalisedPath(Buffer.from(headers.get(`${OPTION}prefix`) ?? '', 'latin1').toString());
}

const prefixedKey = (prefix: string, name: string): string =>
  prefix === '' || name === '' ? prefix + name : `${prefix}/${name}`;

/** Returns the key of an entry without the prefix, or undefined if the entry is not to become an object. */
function entryName(request: S3Request, { isDirectory, path }: TarEntry): string | undefined {
  if (!isDirectory) return normalisedPath(path);
  const isIgnored = hasOption(request, 'ignore-dirs') || posix.join('/', path) === '/';
  return isIgnored ? undefined : `${normalisedPath(path)}/`;
}

function entryHeaders(request: S3Request, { readRecords }: TarEntry): Map<string, string> {
  const headers = new Map([...request.headers].filter(([name]) => !ARCHIVE_HEADER.test(name)));
  for (const [record, value] of readRecords()) {
    const name = record.startsWith(HEADER_RECORD) ? record.slice(HEADER_RECORD.length).toLowerCase() : '';
    const describesObject = CONTENT_HEADERS.includes(name) || (ENTRY_HEADER.test(name) && !ARCHIVE_HEADER.test(name));
    if (describesObject) headers.set(name, value.toString('latin1'));
  }
  return headers;
}

function entryBody({ hashing }: BucketCall, content: Buffer): Body {
  return {
    bytes: content.length,
    algorithm: undefined,
    buffer: async () => content,
    receive(sink, algorithm) {
      async function* written(): AsyncGenerator<Buffer> {
        for (let at = 0; at < content.length; at += CONTENT_STEP_BYTES) {
          const piece = content.subarray(at, at + CONTENT_STEP_BYTES);
          await sink(piece);
          yield piece;
        }
      }
      return hashing.digest(written(), algorithm);
    },
  };
}

/** Lets other work run, and ends the upload if its client has gone. */
async function pace({ clock, request }: BucketCall): Promise<void> {
  await clock.yield();
  if (request.hasClientLeft?.() === true) throw new S3Error('IncompleteBody', 'The connection was closed.');
}

/** A router would send the archive again after a KeyMoved, and always to the same partition. */
function asUploadError(thrown: unknown): S3Error {
  const isElsewhere = thrown instanceof ObjectError && thrown.reason === 'KeyMoved';
  return isElsewhere ? notImplemented('A snowball upload with keys of several partitions') : asS3Error(thrown);
}

/**
 * Returns what each key holds now, by the name of its entry. A key that the store refuses holds nothing, and its PUT
 * reports that.
 */
async function presentObjects(call: BucketCall, entries: readonly TarEntry[]): Promise<Map<string, Replaced>> {
  const prefix = keyPrefix(call.request);
  const present = new Map<string, Replaced>();
  for (const entry of entries) {
    await pace(call);
    const name = entryName(call.request, entry);
    if (name === undefined || present.has(name)) continue;
    const key = prefixedKey(prefix, name);
    try {
      const object = key === '' ? undefined : await call.store.head(call.bucket, key);
      if (object === undefined) continue;
      const { etag, modified, version, age } = object;
      present.set(name, { etag, modified, version, sinceMs: age.sinceMs });
    } catch (thrown) {
      const error = asUploadError(thrown);
      if (error.status >= 500) throw error;
    }
  }
  return present;
}

/** Runs the PUT of one entry, and reports it to the audit log. Returns its response or its error. */
async function putEntry(
  call: BucketCall,
  put: S3Handler,
  { key, entry, replaces }: { key: string; entry: TarEntry; replaces: Replaced | null },
): Promise<S3Response | S3Error> {
  const { request, clock } = call;
  const { id = '', identity } = request.notes;
  const notes: RequestNotes = { id, identity, operation: 'PutObject', source: `${request.bucket}/${request.key}` };
  const run = async (): Promise<S3Response> => {
    if (entry.content === undefined) throw new S3Error('InvalidRequest', 'A symbolic link or a device is skipped.');
    if (key === '' || key.includes('\ufffd') || key.split('/').includes('..')) {
      throw new S3Error('InvalidArgument', 'The name is empty, is not UTF-8, or contains "..".');
    }
    const headers = entryHeaders(request, entry);
    const body = entryBody(call, entry.content);
    return put({ ...request, key, headers, body, notes, replaces, direct: undefined });
  };

  const startMs = clock.monotonicMs();
  const outcome = await run().catch(asUploadError);
  const error = outcome instanceof S3Error ? outcome : undefined;
  notes.refusal ??= error?.message;
  call.audit?.record({
    id,
    address: request.client.address,
    method: request.method,
    bucket: request.bucket,
    key,
    version: outcome.headers?.[VERSION_ID]?.toString(),
    notes,
    status: outcome.status ?? 200,
    error: error?.s3Code,
    complete: true,
    // The archive's own request counts the bytes.
    bytesIn: 0,
    bytesOut: 0,
    durationMs: clock.monotonicMs() - startMs,
    userAgent: request.headers.get('user-agent'),
  });
  return outcome;
}

/** A refused entry costs only itself (I16). A failure of the server ends the series, and the client repeats it. */
async function putEntries(call: BucketCall, put: S3Handler, entries: readonly TarEntry[]): Promise<void> {
  const { request } = call;
  const prefix = keyPrefix(request);
  const present = await presentObjects(call, entries);
  let firstRefusal: { key: string; error: S3Error } | undefined;
  let refusals = 0;
  for (const entry of entries) {
    await pace(call);
    const name = entryName(request, entry);
    if (name === undefined) continue;
    const key = prefixedKey(prefix, name);
    const outcome = await putEntry(call, put, { key, entry, replaces: present.get(name) ?? null });
    if (!(outcome instanceof S3Error)) {
      // The archive may have the key again.
      present.set(name, { etag: unquoted(String(outcome.headers?.etag)) });
      continue;
    }
    if (outcome.status >= 500) {
      const message = `Unpacking has stopped at ${JSON.stringify(key)}: ${outcome.message}`;
      throw new S3Error(outcome.s3Code, message, { cause: outcome.cause });
    }
    // An entry that a later write has superseded counts as stored before that write.
    const isSkipped = entry.content === undefined || outcome.s3Code === 'ConditionalRequestConflict';
    if (isSkipped) continue;
    firstRefusal ??= { key, error: outcome };
    refusals++;
  }

  if (firstRefusal === undefined || hasOption(request, 'ignore-errors')) return;
  const { key, error } = firstRefusal;
  const summary = `The archive was unpacked, except for ${refusals} of its entries`;
  throw new S3Error(error.s3Code, `${summary}. The first is ${JSON.stringify(key)}: ${error.message}`);
}

async function receiveAndUnpack(call: BucketCall, put: S3Handler, bytes: number): Promise<S3Response> {
  const sent = Buffer.alloc(bytes);
  let filled = 0;
  const { md5 } = await call.request.body.receive(async (data) => {
    if (filled + data.length > bytes) throw new S3Error('IncompleteBody');
    sent.set(data, filled);
    filled += data.length;
  });
  // Few servers ever get an archive, so the libraries are loaded on demand.
  const { withDecompressed } = await import('../archives/compression.js');
  const { readTar } = await import('../archives/tar-archive.js');
  const pacing = { yield: () => pace(call) };
  await withDecompressed(sent, pacing, async (archive) => {
    const entries = await readTar(archive, pacing);
    await putEntries(call, put, entries);
  });
  return { headers: { etag: quoteEtag(md5) } };
}

/**
 * Stores each entry of the archive in the request's body as an object.
 * @param put authorises and stores one object
 */
export async function putSnowball(call: BucketCall, put: S3Handler): Promise<S3Response> {
  const { bucket, request } = call;
  const { compat, notes, signature, headers, body } = request;
  if (compat === undefined) throw notImplemented('A snowball upload without "--compat minio"');
  // A form or a presigned URL grants one key, and not all that its signer may write.
  if (notes.operation !== 'PutObject' || signature?.type !== 'REST-HEADER') {
    throw notImplemented('A snowball upload that is not one PutObject with an Authorization header');
  }
  notes.operation = 'PutObjectExtract';
  // Clients choose the archive's own key at random, so a sender who may write only the prefix must get through.
  const prefix = keyPrefix(request);
  if (Buffer.byteLength(prefix) > KEY_BYTES_MAX) {
    throw new S3Error('InvalidArgument', 'The prefix is longer than a key may be.');
  }
  const key = prefixedKey(prefix, normalisedPath(request.key));
  demand(call, { action: 's3:PutObject', bucket, key, content: { headers } });
  const { bytes } = body;
  if (bytes === undefined) throw new S3Error('MissingContentLength');
  if (bytes > ARCHIVE_BYTES_MAX) throw archiveTooLarge();
  return receivedBytes.run(() => receiveAndUnpack(call, put, bytes), bytes);
}
