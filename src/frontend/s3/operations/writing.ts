/** PutObject, and the steps that it shares with the other operations that store content. */
import type { Draft, Precondition } from '../../../namespace/api/object-store.js';
import type { ChecksumAlgorithm, Digests, S3Response } from '../api/exchange.js';
import { fileOwner } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import { quoted } from '../calls/formats.js';
import { PUT_BYTES_MAX } from '../calls/limits.js';
import { permitNewObject } from '../permissions/new-objects.js';
import { S3Error } from '../protocol/errors.js';
import { createdVersion, VERSION_ID } from '../versions/naming.js';
import { wantedLock } from '../versions/object-locks.js';
import { checksumHeaders, fullChecksum, wantedAlgorithm } from './checksums.js';
import { writeCondition } from './conditions.js';
import { metadataOf } from './metadata.js';

function checkSize(bytes: number): void {
  if (bytes > PUT_BYTES_MAX)
    throw new S3Error('EntityTooLarge', undefined, { fields: { ProposedSize: bytes, MaxSizeAllowed: PUT_BYTES_MAX } });
}

/** Returns the request's condition for the store. It fails now if the condition is already false, which spares the transfer. */
export async function checkedCondition({ store, bucket, request }: BucketCall): Promise<Precondition | undefined> {
  const precondition = writeCondition(request.headers, request.key);
  if (precondition !== undefined) precondition(await store.head(bucket, request.key));
  return precondition;
}

/**
 * Receives the request's body, and calls `publish` once it is verified.
 * @param algorithm the checksum to compute if the client sends none
 */
export async function withBody<T>(
  { store, bucket, request }: BucketCall,
  algorithm: ChecksumAlgorithm | undefined,
  publish: (draft: Draft, digests: Digests) => Promise<T>,
): Promise<T> {
  const { body } = request;
  if (algorithm !== undefined && (body.algorithm ?? algorithm) !== algorithm)
    throw new S3Error('InvalidRequest', `The checksum must be ${algorithm}, not ${body.algorithm}.`);
  checkSize(body.bytes ?? 0);
  const draft = await store.draft(bucket, request.key, body.bytes);
  try {
    const digests = await body.receive(async (data) => {
      if (draft.size + data.length > (body.bytes ?? Infinity)) throw new S3Error('IncompleteBody');
      checkSize(draft.size + data.length);
      await draft.write(data);
    }, algorithm);
    return await publish(draft, digests);
  } finally {
    await draft.close();
  }
}

export async function putObject(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const lock = wantedLock(call);
  const metadata = await permitNewObject(call, request.headers, metadataOf(request.headers));
  const precondition = await checkedCondition(call);
  return withBody(call, wantedAlgorithm(request.headers), async (draft, digests) => {
    const checksum = fullChecksum(digests);
    const options = { owner: fileOwner(call), etag: digests.md5, checksum, metadata, precondition, lock };
    const { version } = await store.put(bucket, request.key, draft, options);
    return { headers: { etag: quoted(digests.md5), [VERSION_ID]: createdVersion(version), ...checksumHeaders(checksum) } };
  });
}
