/** PutBucketCors, GetBucketCors and DeleteBucketCors. */
import type { Clock } from '../../../base/async/clock.js';
import { KiB } from '../../../base/limits.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import type { ServedStore } from '../api/store.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, readXml, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { CORS_SETTING, readCorsRules, type CorsRule } from './rules.js';

/** A bucket's CORS configuration, as on AWS. */
const CORS_XML_BYTES_MAX = 64 * KiB;
const CORS_RULES_MAX = 100;

interface CorsCall {
  readonly store: ServedStore;
  readonly clock: Clock;
  readonly request: S3Request;
  readonly bucket: Bucket;
}

const METHODS = ['GET', 'PUT', 'HEAD', 'POST', 'DELETE'];
const ID_CHARS_MAX = 255;

function parseRule(rule: XmlElement): CorsRule {
  rule.only('ID', 'AllowedOrigin', 'AllowedMethod', 'AllowedHeader', 'ExposeHeader', 'MaxAgeSeconds');
  const texts = (name: string): string[] => rule.all(name).map(({ text }) => text.trim());
  const origins = texts('AllowedOrigin');
  const methods = texts('AllowedMethod');
  const headers = texts('AllowedHeader');
  const exposed = texts('ExposeHeader');
  const id = rule.optional('ID')?.text;
  const maxAge = rule.optional('MaxAgeSeconds')?.text.trim();
  if (origins.length === 0 || methods.length === 0) {
    throw new S3Error('MalformedXML', 'A CORS rule needs an AllowedOrigin and an AllowedMethod.');
  }
  if (maxAge !== undefined && !/^\d{1,10}$/.test(maxAge)) {
    throw new S3Error('MalformedXML', 'MaxAgeSeconds must be a number of seconds.');
  }
  if (id !== undefined && id.length > ID_CHARS_MAX) {
    throw new S3Error('InvalidArgument', `A rule's ID has at most ${ID_CHARS_MAX} characters.`);
  }
  const refuse = (text: string | undefined, reason: string): void => {
    if (text !== undefined) throw new S3Error('InvalidRequest', `"${text}" ${reason}.`);
  };
  refuse(
    methods.find((method) => !METHODS.includes(method)),
    `is not one of the methods ${METHODS.join(', ')}`,
  );
  refuse(
    [...origins, ...headers].find((pattern) => pattern.indexOf('*') !== pattern.lastIndexOf('*')),
    'has more than one wildcard',
  );
  refuse(
    [...origins, ...headers, ...exposed].find((text) => /[^\x20-\x7e]/.test(text)),
    'has a character that is not printable ASCII',
  );
  return { id, origins, methods, headers, exposed, maxAgeSeconds: maxAge === undefined ? undefined : Number(maxAge) };
}

/** Returns the stored form of a configuration. @throws S3Error */
export function storedCors(document: XmlElement): string {
  const rules = document.only('CORSRule').children;
  if (rules.length === 0 || rules.length > CORS_RULES_MAX) {
    throw new S3Error('MalformedXML', `There must be 1 to ${CORS_RULES_MAX} CORS rules.`);
  }
  return JSON.stringify(rules.map(parseRule));
}

export async function putBucketCors({ store, clock, request, bucket }: CorsCall): Promise<S3Response> {
  const document = await readXml(await request.body.buffer(CORS_XML_BYTES_MAX), 'CORSConfiguration', clock);
  await store.buckets.configure(bucket, CORS_SETTING, storedCors(document));
  return {};
}

export function getBucketCors({ bucket }: CorsCall): S3Response {
  const rules = readCorsRules(bucket);
  if (rules === undefined) {
    throw new S3Error('NoSuchCORSConfiguration', undefined, { fields: { BucketName: bucket.name } });
  }
  const list = (name: string, texts: readonly string[]): string => texts.map((text) => element(name, text)).join('');
  const elements = rules.map((rule) =>
    group(
      'CORSRule',
      element('ID', rule.id),
      list('AllowedOrigin', rule.origins),
      list('AllowedMethod', rule.methods),
      list('AllowedHeader', rule.headers),
      list('ExposeHeader', rule.exposed),
      element('MaxAgeSeconds', rule.maxAgeSeconds),
    ),
  );
  return { xml: xmlDocument('CORSConfiguration', ...elements) };
}

export async function deleteBucketCors({ store, bucket }: CorsCall): Promise<S3Response> {
  await store.buckets.configure(bucket, CORS_SETTING, undefined);
  return { status: 204 };
}
