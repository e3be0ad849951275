/**
 * PostObject, the upload from a browser's form. It checks the form, and then runs as a PutObject of the user who signed
 * the policy, if any.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { percentEncode, percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { S3Handler, S3Request, S3Response } from '../api/exchange.js';
import type { Authenticator } from '../auth/authenticator.js';
import type { SignedRequest } from '../auth/credentials.js';
import { VerifiedBody, type BodyResources, type BodySource } from '../body/verified-body.js';
import { CONTENT_HEADERS } from '../calls/metadata.js';
import { S3Error } from '../protocol/errors.js';
import { storedObjectKey } from '../protocol/leading-slashes.js';
import { FORM_BYTES_MAX, OBJECT_TAGS_MAX } from '../protocol/limits.js';
import { tagsOfXml } from '../protocol/tags.js';
import { asBytes } from '../protocol/request-uri.js';
import { XML_DECLARATION, element, group, readXml } from '../protocol/xml.js';
import { FormReader } from './form-reader.js';
import { checkPolicy, type SizeRange } from './policy.js';

export interface FormContext {
  readonly authenticator: Authenticator;
  readonly resources: BodyResources;
  readonly handler: S3Handler;
  readonly clock: Clock;
}

type Fields = ReadonlyMap<string, string>;

const SIGNATURE_FIELDS = /^x-amz-(algorithm|credential|date|signature|security-token)$/;
/** As headers, these would turn the upload into a copy or change how its file is read. */
const REFUSED_FIELDS = /^x-amz-(copy-source|trailer|decoded-content-length)/;

export function isFormUpload({ method, target, headers }: SignedRequest): boolean {
  if (method !== 'POST' || target.bucket === '' || target.key !== '' || target.query.has('delete')) return false;
  return /^multipart\/form-data\b/i.test(headers.get('content-type') ?? '');
}

/** Returns the fields as the policy sees them. */
function fieldsOf(form: FormReader, bucket: string): Fields {
  const fields = new Map([['bucket', bucket]]);
  let chars = 0;
  for (const [name, value] of form.fields) {
    const parts = value.split('${filename}');
    chars += value.length + (parts.length - 1) * form.filename.length;
    if (chars > FORM_BYTES_MAX) throw new S3Error('MaxPostPreDataLengthExceededError');
    fields.set(name, parts.join(form.filename));
  }
  if (fields.get('bucket') !== bucket) throw new S3Error('AccessDenied', 'The form names another bucket than its URL.');
  return fields;
}

async function headersOf(fields: Fields, clock: Clock): Promise<Map<string, string>> {
  const headers = new Map<string, string>();
  for (const [name, value] of fields) {
    if (REFUSED_FIELDS.test(name)) throw new S3Error('InvalidArgument', `A form cannot have the field ${name}.`);
    const isHeader = name.startsWith('x-amz-')
      ? !SIGNATURE_FIELDS.test(name)
      : CONTENT_HEADERS.includes(name) || name === 'content-md5';
    if (isHeader || name === 'if-match' || name === 'if-none-match') {
      headers.set(name, asBytes(value));
    } else if (name === 'acl') {
      headers.set('x-amz-acl', asBytes(value));
    } else if (name === 'tagging' && value !== '') {
      const document = await readXml(Buffer.from(value), 'Tagging', clock);
      headers.set('x-amz-tagging', tagsOfXml(document.only('TagSet').required('TagSet'), OBJECT_TAGS_MAX) ?? '');
    }
  }
  return headers;
}

function withinRange(file: BodySource, { min, max }: SizeRange): BodySource {
  let bytes = 0;
  return {
    async next() {
      const data = await file.next();
      bytes += data?.length ?? 0;
      if (bytes > max) throw new S3Error('EntityTooLarge', undefined, { fields: { MaxSizeAllowed: max } });
      if (data === undefined && bytes < min) {
        throw new S3Error('EntityTooSmall', undefined, { fields: { ProposedSize: bytes, MinSizeAllowed: min } });
      }
      return data;
    },
  };
}

/** Returns the response that the form asks for. As on AWS, a redirection or a status that cannot be used is ignored. */
function success(fields: Fields, stored: S3Response, bucket: string, key: string, location: string): S3Response {
  const etag = String(stored.headers?.etag ?? '');
  const redirect = fields.get('success_action_redirect') ?? fields.get('redirect') ?? '';
  const [, url, fragment = ''] =
    /^(https?:\/\/[^#]+)(#.*)?$/i.exec(redirect.replace(/[^\x21-\x7e]+/g, percentEncode)) ?? [];
  if (url !== undefined) {
    const query = `bucket=${percentEncode(bucket)}&key=${percentEncode(key)}&etag=${percentEncode(etag)}`;
    return {
      status: 303,
      headers: { ...stored.headers, location: `${url}${url.includes('?') ? '&' : '?'}${query}${fragment}` },
    };
  }
  const headers = { ...stored.headers, location };
  const status = fields.get('success_action_status');
  if (status !== '201') return { status: status === '200' ? 200 : 204, headers };
  const parts = [element('Location', location), element('Bucket', bucket), element('Key', key), element('ETag', etag)];
  return { status: 201, headers, xml: XML_DECLARATION + group('PostResponse', ...parts) };
}

export async function postObject(
  context: FormContext,
  request: SignedRequest,
  source: BodySource,
  { bucketUrl, client, notes, compat }: Pick<S3Request, 'bucketUrl' | 'client' | 'notes' | 'compat'>,
): Promise<S3Response> {
  const { authenticator, resources, handler, clock } = context;
  const { bucket } = request.target;
  notes.operation = 'PostObject';
  const form = await FormReader.open(source, request.headers.get('content-type') ?? '', clock);
  const { identity, signature } = authenticator.authenticateForm(form.fields);
  notes.identity = identity;
  const fields = fieldsOf(form, bucket);
  const key = storedObjectKey(fields.get('key') ?? '', compat);
  notes.key = key;
  if (key === '') throw new S3Error('InvalidArgument', 'The form needs a field named "key" before its file.');
  const range = identity === undefined ? { min: 0, max: Infinity } : checkPolicy(fields, clock.now().seconds);
  const headers = await headersOf(fields, clock);
  // Policies can test these two. The request's other headers describe the form, and not the file.
  for (const [name, value] of request.headers) {
    if (name === 'referer' || name === 'user-agent') headers.set(name, value);
  }
  const body = new VerifiedBody(resources, withinRange(form, range), headers);
  const stored = await handler({
    method: 'PUT',
    bucket,
    key,
    query: new Map(),
    headers,
    bucketUrl,
    identity,
    signature,
    client,
    notes,
    body,
  });
  return success(fields, stored, bucket, key, `${bucketUrl}/${percentEncodePath(key)}`);
}
