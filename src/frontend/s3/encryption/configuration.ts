/**
 * Reads and sets the encryption configuration of a bucket. The default changes nothing, because an encrypted pool
 * encrypts every object.
 */
import type { S3Response } from '../api/exchange.js';
import { requiredDocument, type BucketCall } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { CustomerKey } from './customer-key.js';
import { ALGORITHM, parseCustomerKey, KMS_ALGORITHMS, kmsRefused, poolNotEncrypted } from './headers.js';

/**
 * The name of the bucket's encryption setting. Its value lists, separated by commas, the default algorithm, the blocked
 * type and "bucket-key", each only if it is set.
 */
const SETTING = 'encryption';
const BLOCKED_TYPES = ['NONE', 'SSE-C'] as const;
const DOCUMENT = 'ServerSideEncryptionConfiguration';
const DEFAULT = 'ApplyServerSideEncryptionByDefault';

const storedRule = ({ bucket }: BucketCall): string[] | undefined => bucket.settings.get(SETTING)?.split(',');

export function getBucketEncryption(call: BucketCall): S3Response {
  const rule = storedRule(call);
  if (rule === undefined) {
    throw new S3Error('ServerSideEncryptionConfigurationNotFoundError', undefined, {
      fields: { BucketName: call.bucket.name },
    });
  }
  const blocked = BLOCKED_TYPES.find((type) => rule.includes(type));
  const parts = [
    rule.includes(ALGORITHM) ? group(DEFAULT, element('SSEAlgorithm', ALGORITHM)) : '',
    element('BucketKeyEnabled', rule.includes('bucket-key')),
    blocked === undefined ? '' : group('BlockedEncryptionTypes', element('EncryptionType', blocked)),
  ];
  return { xml: xmlDocument(DOCUMENT, group('Rule', ...parts)) };
}

export async function putBucketEncryption(call: BucketCall): Promise<S3Response> {
  const rule = (await requiredDocument(call, DOCUMENT)).only('Rule').required('Rule');
  const byDefault = rule.only(DEFAULT, 'BucketKeyEnabled', 'BlockedEncryptionTypes').optional(DEFAULT);
  const algorithm = byDefault
    ?.only('SSEAlgorithm', 'KMSMasterKeyID')
    .required('SSEAlgorithm')
    .oneOf([ALGORITHM, ...KMS_ALGORITHMS]);
  if (algorithm !== undefined && algorithm !== ALGORITHM) throw kmsRefused();
  if (byDefault?.optional('KMSMasterKeyID')?.text) {
    throw new S3Error('InvalidArgument', `${ALGORITHM} takes no KMSMasterKeyID.`);
  }
  if (algorithm !== undefined && !call.encrypted) throw poolNotEncrypted();
  const blocked = rule
    .optional('BlockedEncryptionTypes')
    ?.only('EncryptionType')
    .optional('EncryptionType')
    ?.oneOf(BLOCKED_TYPES);
  // A bucket key has no effect without KMS. It is kept so that a program which compares configurations finds its own.
  const bucketKey = rule.optional('BucketKeyEnabled')?.oneOf(['true', 'false']) === 'true' ? 'bucket-key' : undefined;
  await call.store.buckets.configure(
    call.bucket,
    SETTING,
    [algorithm, blocked, bucketKey].filter((each) => each !== undefined).join(','),
  );
  return {};
}

export async function deleteBucketEncryption({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.configure(bucket, SETTING, undefined);
  return { status: 204 };
}

/**
 * Returns the key for a new object or upload, if the request has one.
 * @throws S3Error AccessDenied if the bucket blocks SSE-C
 */
export function keyOfNewObject(call: BucketCall): CustomerKey | undefined {
  const key = CustomerKey.create(parseCustomerKey(call.request), call.random);
  if (key !== undefined && storedRule(call)?.includes('SSE-C') === true) {
    throw new S3Error('AccessDenied', 'The bucket blocks encryption with a customer key (SSE-C).');
  }
  return key;
}
