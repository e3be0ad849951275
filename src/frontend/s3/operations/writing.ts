/** PutObject, and the steps that it shares with the other operations that store content. */
import { newUuid } from '../../../base/data/ids.js';
import { OPAQUE_ETAG_HEADER } from '../../../base/data/store-protocol.js';
import type { Bucket, Draft, Metadata, ObjectSummary, PutOptions } from '../../../engine/namespace/api/object-store.js';
import type { ChecksumAlgorithm, Digests, S3Response } from '../api/exchange.js';
import type { WriteCondition } from '../api/store.js';
import { fileOwner } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import { quoteEtag } from '../calls/formats.js';
import { PUT_BYTES_MAX } from '../calls/limits.js';
import { wantedClass } from '../calls/storage-class.js';
import { receiveDirectly } from '../direct/delegation.js';
import { keyOfNewObject } from '../encryption/configuration.js';
import { Encrypter, sealedSize, WHOLE_OBJECT } from '../encryption/content.js';
import type { CustomerKey } from '../encryption/customer-key.js';
import { causeOfReplicable } from '../events/cause.js';
import { EXPIRATION, expirationHeader } from '../lifecycle/operations.js';
import { permitNewObject } from '../permissions/new-objects.js';
import { S3Error } from '../protocol/errors.js';
import { createdVersion, VERSION_ID } from '../versions/naming.js';
import { wantedLock } from '../versions/object-locks.js';
import { checksumHeaders, fullChecksum, wantedAlgorithm } from './checksums.js';
import { writeCondition } from './conditions.js';
import { parseMetadataHeaders } from '../calls/metadata.js';

function checkSize(bytes: number): void {
  if (bytes > PUT_BYTES_MAX) {
    throw new S3Error('EntityTooLarge', undefined, { fields: { ProposedSize: bytes, MaxSizeAllowed: PUT_BYTES_MAX } });
  }
}

/**
 * Returns the request's condition for the store. It fails now if the condition is already false, which spares the
 * transfer.
 */
export async function checkedCondition({ store, bucket, request }: BucketCall): Promise<WriteCondition | undefined> {
  const precondition = writeCondition(request.headers, request.key, request.replaces);
  if (precondition !== undefined) precondition(await store.head(bucket, request.key));
  return precondition;
}

/** Says how an object or a part is stored. */
export interface ObjectStorageOptions {
  /** The checksum to compute if the client sends none. */
  readonly algorithm: ChecksumAlgorithm | undefined;
  readonly key: CustomerKey | undefined;
  /** The number of the part, or WHOLE_OBJECT. */
  readonly part: number;
  /** The id of the part's upload. */
  readonly upload?: number;
  /** By default, that of the key's directory. */
  readonly storageClass: number | undefined;
  /** See `Body.receive`. */
  readonly etag?: string | undefined;
}

/** Starts the content of an object or a part. @param bytes the size of the plaintext, if it is known and needs space */
export function startDraft(
  call: BucketCall,
  destination: ObjectStorageOptions,
  bytes: number | undefined,
): Promise<Draft> {
  const { store, bucket, request } = call;
  const { key, part: number, upload, storageClass } = destination;
  const part = upload === undefined ? undefined : { upload, number };
  return store.draft(
    bucket,
    request.key,
    key && bytes ? sealedSize(bytes) : bytes,
    storageClass,
    part,
    fileOwner(call),
  );
}

/**
 * Returns what the store keeps about the content of an object or a part. With a customer key, none of it reveals the
 * plaintext.
 */
export function describeContent(
  digests: Digests,
  key: CustomerKey | undefined,
): Pick<PutOptions, 'etag' | 'checksum' | 'encryption'> {
  const checksum = fullChecksum(digests);
  if (key === undefined) return { etag: digests.md5, checksum };
  return {
    etag: key.etagOf(digests.md5),
    checksum: checksum && { ...checksum, value: key.sealChecksum(checksum.value) },
    encryption: { check: key.check, size: digests.bytes },
  };
}

/** Receives the request's body, and calls `publish` once it is verified. */
export async function withBody<T>(
  call: BucketCall,
  destination: ObjectStorageOptions,
  publish: (draft: Draft, digests: Digests) => Promise<T>,
): Promise<T> {
  const { body } = call.request;
  const { algorithm, key, part } = destination;
  if (algorithm !== undefined && (body.algorithm ?? algorithm) !== algorithm) {
    throw new S3Error('InvalidRequest', `The checksum must be ${algorithm}, not ${body.algorithm}.`);
  }
  checkSize(body.bytes ?? 0);
  const draft = await startDraft(call, destination, body.bytes);
  try {
    const received = receiveDirectly(call, draft, destination);
    if (received !== undefined) return await publish(draft, await received);
    const encrypter = key && new Encrypter(draft, key, part);
    let bytes = 0;
    const digests = await body.receive(
      async (data) => {
        bytes += data.length;
        if (bytes > (body.bytes ?? Infinity)) throw new S3Error('IncompleteBody');
        checkSize(bytes);
        await (encrypter ?? draft).write(data);
      },
      algorithm,
      destination.etag,
    );
    if (encrypter !== undefined) await encrypter.end();
    return await publish(draft, digests);
  } finally {
    await draft.close();
  }
}

/** Returns the headers that describe a new version. */
export function createdHeaders(bucket: Bucket, stored: ObjectSummary, metadata: Metadata): S3Response['headers'] {
  return { [VERSION_ID]: createdVersion(stored.version), [EXPIRATION]: expirationHeader(bucket, stored, metadata) };
}

/** Returns a random ETag if the client has asked for one. The suffix keeps others from taking it for an MD5. */
function opaqueEtag({ request, random }: BucketCall): string | undefined {
  if (!request.headers.has(OPAQUE_ETAG_HEADER) || !request.body.bytes) return undefined;
  return `${newUuid(random)}-1`;
}

export async function putObject(call: BucketCall): Promise<S3Response> {
  const { store, bucket, request } = call;
  const lock = wantedLock(call);
  const metadata = await permitNewObject(call, request.headers, parseMetadataHeaders(request.headers));
  const key = keyOfNewObject(call);
  const storageClass = wantedClass(call);
  const etag = key === undefined ? opaqueEtag(call) : undefined;
  // A pool never expects its key to exist, so an early test would spare nothing.
  const precondition =
    etag === undefined ? await checkedCondition(call) : writeCondition(request.headers, request.key, request.replaces);
  const cause = await causeOfReplicable(
    call,
    's3:ReplicateObject',
    request.notes.operation === 'PostObject' ? 'Post' : undefined,
  );
  return withBody(
    call,
    { algorithm: wantedAlgorithm(request.headers), key, part: WHOLE_OBJECT, storageClass, etag },
    async (draft, digests) => {
      const options = { owner: fileOwner(call), ...describeContent(digests, key), metadata, precondition, lock, cause };
      const stored = await store.put(bucket, request.key, draft, options);
      return {
        headers: {
          etag: quoteEtag(options.etag),
          ...createdHeaders(bucket, stored, metadata),
          ...checksumHeaders(fullChecksum(digests)),
        },
      };
    },
  );
}
