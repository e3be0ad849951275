/**
 * MinIO's snowball upload: a PutObject whose body is a tar archive, each file of which becomes an object. The archive
 * is held in memory, so that nothing is published before its signature is verified.
 */
import { Buffer } from 'node:buffer';
import { posix } from 'node:path';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { asOperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { ObjectError } from '../../../engine/namespace/api/object-store.js';
import type { Body, Handler, S3Request, S3Response } from '../api/exchange.js';
import { type BucketCall, notImplemented } from '../calls/call.js';
import { quoted } from '../calls/formats.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import type { Entry } from './tar-archive.js';

const HEADER = 'x-amz-meta-snowball-auto-extract';
const OPTION = 'x-amz-meta-minio-snowball-';
/** It holds before and after decompression. */
const ARCHIVE_BYTES_MAX = 64 * MiB;
const ARCHIVES_AT_ONCE = 2;

/** These describe the archive, and not the objects. */
const ARCHIVE_HEADER = /^(content-|x-amz-(checksum-|sdk-checksum-|trailer|decoded-|meta-(minio-)?snowball-))/;

let archives = 0;

export const isSnowball = ({ headers }: S3Request): boolean => headers.get(HEADER)?.toLowerCase() === 'true';

const tooLarge = (): S3Error =>
  new S3Error('EntityTooLarge', `A snowball archive may have ${ARCHIVE_BYTES_MAX / MiB} MiB. Send smaller batches.`);
const unreadable = (cause: string): S3Error => new S3Error('InvalidRequest', `The archive cannot be read: ${cause}.`);
const isGzip = (data: Buffer): boolean => data.toString('hex', 0, 2) === '1f8b';

async function receiveArchive(body: Body): Promise<{ archive: Buffer; md5: string }> {
  if (body.bytes === undefined) throw new S3Error('MissingContentLength');
  if (body.bytes > ARCHIVE_BYTES_MAX) throw tooLarge();
  const sent = Buffer.alloc(body.bytes);
  let filled = 0;
  const { md5 } = await body.receive(async (data) => {
    if (filled + data.length > sent.length) throw new S3Error('IncompleteBody');
    sent.set(data, filled);
    filled += data.length;
  });
  if (!isGzip(sent)) return { archive: sent, md5 };
  const archive = await promisify(gunzip)(sent, { maxOutputLength: ARCHIVE_BYTES_MAX }).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ERR_BUFFER_TOO_LARGE') throw tooLarge();
      throw unreadable(asOperatingError(error).message);
    },
  );
  return { archive, md5 };
}

/** Returns undefined for an entry that becomes no object. */
function keyOf({ headers }: S3Request, { path, type }: Entry): string | undefined {
  const isDirectory = type === 'Directory';
  if (!isDirectory && !type.endsWith('File')) throw unreadable(`it has an entry of the type ${type}`);
  if (path.includes('\ufffd') || path.split('/').includes('..')) {
    throw unreadable('a name is not UTF-8, or contains ".."');
  }
  const name = posix.resolve('/', path);
  if (isDirectory && (name === '/' || headers.get(`${OPTION}ignore-dirs`) === 'true')) return undefined;
  if (name === '/') throw unreadable('a file has no name');
  const prefix = Buffer.from(headers.get(`${OPTION}prefix`) ?? '', 'latin1').toString();
  return posix.join('/', prefix, name, isDirectory ? '/' : '').slice(1);
}

function bodyOf({ hashing }: BucketCall, pieces: readonly Buffer[]): Body {
  return {
    bytes: pieces.reduce((sum, piece) => sum + piece.length, 0),
    algorithm: undefined,
    buffer: async () => Buffer.concat(pieces),
    receive(sink, algorithm) {
      async function* written(): AsyncGenerator<Buffer> {
        for (const piece of pieces) {
          await sink(piece);
          yield piece;
        }
      }
      return hashing.digest(written(), algorithm);
    },
  };
}

async function unpack(call: BucketCall, put: Handler): Promise<S3Response> {
  const { request } = call;
  const { archive, md5 } = await receiveArchive(request.body);
  if (isGzip(archive) || archive.toString('latin1', 257, 262) !== 'ustar') {
    throw unreadable('it must be a tar file, either plain or compressed with gzip');
  }
  const { readTar } = await import('./tar-archive.js');
  const { entries, fault } = await readTar(archive, call.clock);
  if (fault !== undefined) throw unreadable(fault);

  const objects = entries.map((entry) => ({ key: keyOf(request, entry), pieces: entry.pieces }));
  const headers = new Map([...request.headers].filter(([name]) => !ARCHIVE_HEADER.test(name)));
  for (const { key, pieces } of objects) {
    if (key === undefined) continue;
    await put({ ...request, key, headers, body: bodyOf(call, pieces), direct: undefined }).catch((thrown: unknown) => {
      if (thrown instanceof ObjectError && thrown.reason === 'KeyMoved') {
        throw notImplemented('A snowball upload with keys of several partitions');
      }
      const { s3Code, message } = asS3Error(thrown);
      throw new S3Error(s3Code, `Unpacking has stopped at ${JSON.stringify(key)}: ${message}`, { cause: thrown });
    });
  }
  return { headers: { etag: quoted(md5) } };
}

/** @param put authorises and stores one object */
export async function putSnowball(call: BucketCall, put: Handler): Promise<S3Response> {
  const { compat, notes, signature } = call.request;
  if (compat === undefined) throw notImplemented('A snowball upload without "--compat minio"');
  // A form or a presigned URL grants one key, and not all that its signer may write.
  if (notes.operation !== 'PutObject' || signature?.type !== 'REST-HEADER') {
    throw notImplemented('A snowball upload that is not one PutObject with an Authorization header');
  }
  if (archives >= ARCHIVES_AT_ONCE) throw new S3Error('SlowDown');
  archives++;
  try {
    return await unpack(call, put);
  } finally {
    archives--;
  }
}
