/** Reads and answers the headers of server-side encryption. No message repeats a header that may hold a key. */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import { KEY_BYTES } from '../../../base/crypto/pool-keys.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import { invalidArgument, notImplemented, type BucketCall } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';

export const SSE = 'x-amz-server-side-encryption';
export const CUSTOMER_ALGORITHM = `${SSE}-customer-algorithm`;
/** The algorithm that the headers of SSE-S3 and SSE-C name. */
export const ALGORITHM = 'AES256';
export const KMS_ALGORITHMS = ['aws:kms', 'aws:kms:dsse', 'aws:fsx'];
const KMS_HEADERS = [`${SSE}-aws-kms-key-id`, `${SSE}-context`];
/** The beginnings of the three headers that give a key. */
const OBJECT_KEY = `${SSE}-customer`;
/** The prefix of the headers with the customer key of a copy's source. */
export const SOURCE_KEY = 'x-amz-copy-source-server-side-encryption-customer';

/** How an operation relates to encryption: it makes an object or upload, adds to an upload, or reads an object. */
export type EncryptionUse = 'creates' | 'continues' | 'reads';

/**
 * Returns the customer key that a request has.
 * @param prefix SOURCE_KEY for the source of a copy
 * @throws S3Error InvalidArgument, InvalidRequest
 */
export function parseCustomerKey({ headers, client }: S3Request, prefix = OBJECT_KEY): Buffer | undefined {
  const algorithm = headers.get(`${prefix}-algorithm`);
  const text = headers.get(`${prefix}-key`);
  const md5 = headers.get(`${prefix}-key-md5`);
  if ((algorithm ?? text ?? md5) === undefined) return undefined;
  if (!client.secure) {
    throw new S3Error(
      'InvalidRequest',
      'A request with a customer key (SSE-C) must use TLS. This key was sent without.',
    );
  }
  if (algorithm === undefined) {
    throw invalidArgument(`${prefix}-algorithm`, undefined, 'is required with a customer key');
  }
  if (algorithm !== ALGORITHM) throw new S3Error('InvalidEncryptionAlgorithmError');
  const key = Buffer.from(text ?? '', 'base64');
  if (key.length !== KEY_BYTES) {
    throw invalidArgument(`${prefix}-key`, undefined, `must be a key of ${KEY_BYTES} bytes in base64`);
  }
  if (
    !createHash('md5')
      .update(key)
      .digest()
      .equals(Buffer.from(md5 ?? '', 'base64'))
  ) {
    throw invalidArgument(`${prefix}-key-MD5`, undefined, 'must be the MD5 of the key in base64');
  }
  return key;
}

export const kmsRefused = (): S3Error => notImplemented('Encryption with a key management service (SSE-KMS)');

export function poolNotEncrypted(): S3Error {
  const reason = 'This pool is not encrypted, so it cannot provide SSE-S3.';
  return new S3Error(
    'InvalidRequest',
    `${reason} Use a pool that was created with "ostraka init --encrypt", or a customer key (SSE-C).`,
  );
}

/** Refuses a request that asks for an encryption which it would not get. @throws S3Error */
export function checkEncryption({ request, encrypted }: BucketCall, use: EncryptionUse): void {
  const { headers } = request;
  const wanted = headers.get(SSE) || undefined;
  const hasCustomerKey = parseCustomerKey(request) !== undefined;
  if (wanted !== undefined && use === 'reads') {
    throw invalidArgument(SSE, wanted, 'is only for requests that store an object');
  }
  if (wanted !== undefined && hasCustomerKey) {
    throw invalidArgument(SSE, wanted, 'cannot be combined with a customer key');
  }
  if (wanted !== undefined && KMS_ALGORITHMS.includes(wanted)) throw kmsRefused();
  const kmsHeader = KMS_HEADERS.find((name) => headers.get(name));
  if (kmsHeader !== undefined) {
    throw invalidArgument(kmsHeader, undefined, 'is only for SSE-KMS, which is not implemented');
  }
  if (wanted !== undefined && wanted !== ALGORITHM) throw invalidArgument(SSE, wanted, `must be ${ALGORITHM}`);
  if (wanted !== undefined && !encrypted) throw poolNotEncrypted();
}

/**
 * Adds the headers that confirm the encryption. The operation has verified the key. An encrypted pool encrypts every
 * object.
 */
export function withEncryptionHeaders({ request, encrypted }: BucketCall, response: S3Response): S3Response {
  const md5 = request.headers.get(`${OBJECT_KEY}-key-md5`);
  if (md5 === undefined && !encrypted) return response;
  const added =
    md5 === undefined ? { [SSE]: ALGORITHM } : { [CUSTOMER_ALGORITHM]: ALGORITHM, [`${OBJECT_KEY}-key-md5`]: md5 };
  return { ...response, headers: { ...response.headers, ...added } };
}
