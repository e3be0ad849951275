/**
 * Handles the features of Amazon S3 that this server lacks. A request that asks for one is refused. A request that only
 * reads the state of one, or sets it to what the server does anyway, gets the answer of a bucket that does not use the
 * feature.
 */
import type { S3Response } from '../api/exchange.js';
import { notImplemented } from '../calls/call.js';
import { xmlDocument } from '../protocol/xml.js';

/** The headers that ask for a missing feature unless they have one of these values. */
const ACCEPTED_VALUES: ReadonlyMap<string, readonly string[]> = new Map([['x-amz-bucket-namespace', ['global']]]);

/** The beginnings of the headers that always ask for one. */
const REFUSED = new RegExp(
  `^content-range$|^x-amz-(${[
    'object-lock-(?!(mode|retain-until-date|legal-hold)$)',
    'write-offset-bytes',
    'rename-source',
    'mfa',
    'checksum-(md5|sha512|xxhash)',
  ].join('|')})`,
);

/**
 * @param headers those of a request, or the fields of a form
 * @throws S3Error NotImplemented
 */
export function refuseAbsentFeatures(headers: ReadonlyMap<string, string>): void {
  for (const [name, value] of headers) {
    const accepted = ACCEPTED_VALUES.get(name);
    // The value of another header may be a secret key, so the message does not repeat it.
    if (accepted === undefined && REFUSED.test(name)) {
      throw notImplemented(`The feature that the header ${name} asks for`);
    }
    if (accepted !== undefined && value !== '' && !accepted.includes(value.toLowerCase())) {
      throw notImplemented(`"${name}: ${value}"`);
    }
  }
}

/** Returns an operation that reports a configuration which never changes. */
export function fixed(root: string, ...children: readonly string[]): () => S3Response {
  return () => ({ xml: xmlDocument(root, ...children) });
}
