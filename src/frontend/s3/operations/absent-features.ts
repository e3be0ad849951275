/**
 * Handles the features of Amazon S3 that this server lacks. A request that asks for one is refused. A request that only
 * reads the state of one, or sets it to what the server does anyway, gets the answer of a bucket that does not use the
 * feature.
 */
import type { S3Response } from '../api/exchange.js';
import { notImplemented } from '../calls/call.js';
import { xmlDocument } from '../protocol/xml.js';

/** The headers that ask for a missing feature unless they have one of these values. */
const ACCEPTED_VALUES: ReadonlyMap<string, readonly string[]> = new Map([
  ['x-amz-bucket-namespace', ['global']],
  ['x-minio-extract', ['false']],
]);

/** Matches the names of the headers that ask for a missing feature, whatever their value. */
const REFUSED = new RegExp(
  `^content-range$|^x-amz-(${[
    // Every Object Lock header except the three that are supported.
    'object-lock-(?!(mode|retain-until-date|legal-hold)$)',
    'write-offset-bytes',
    'rename-source',
    'mfa',
    'checksum-(md5|sha512|xxhash)',
  ].join('|')})`,
);

/**
 * Refuses a request whose headers ask for a feature that this server lacks.
 * @param headers the headers of a request, or the fields of a form
 * @throws S3Error NotImplemented
 */
export function refuseAbsentFeatures(headers: ReadonlyMap<string, string>): void {
  for (const [name, value] of headers) {
    const accepted = ACCEPTED_VALUES.get(name);
    // This message leaves out the value, which may be a secret. The headers in ACCEPTED_VALUES carry no secrets.
    if (accepted === undefined && REFUSED.test(name)) {
      throw notImplemented(`The feature that the header ${name} asks for`);
    }
    if (accepted !== undefined && value !== '' && !accepted.includes(value.toLowerCase())) {
      throw notImplemented(`"${name}: ${value}"`);
    }
  }
}

/** Returns an operation that reports a configuration which never changes. */
export function constantConfiguration(root: string, ...children: readonly string[]): () => S3Response {
  return () => ({ xml: xmlDocument(root, ...children) });
}
