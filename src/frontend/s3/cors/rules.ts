/** Applies a bucket's CORS rules to preflight requests and to the responses to all others. */
import * as v from 'valibot';
import { type Infer, texts } from '../../../base/data/schemas.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import type { Compat, S3Response } from '../api/exchange.js';
import { S3Error } from '../protocol/errors.js';

/** The header names in a preflight request. Each is compared with every allowed header of the bucket. */
const PREFLIGHT_HEADERS_MAX = 128;
/** The name of the bucket's setting. It holds the rules as a JSON array. */
export const CORS_SETTING = 'cors';

/** Each origin and each header may contain one `*`. */
const ruleSchema = v.object({
  id: v.optional(v.string()),
  origins: texts,
  headers: texts,
  methods: texts,
  exposed: texts,
  maxAgeSeconds: v.optional(v.number()),
});
export type CorsRule = Infer<typeof ruleSchema>;
/** A received bucket can have any text as its setting. What is not valid allows nothing. */
const storedSchema = v.fallback(v.optional(v.pipe(v.string(), v.parseJson(), v.array(ruleSchema))), undefined);

type Headers = ReadonlyMap<string, string>;

const VARY = 'Origin, Access-Control-Request-Headers, Access-Control-Request-Method';

/** The store replaces a bucket's settings when they change. */
const parsed = new WeakMap<Bucket['settings'], readonly CorsRule[] | undefined>();

export function readCorsRules({ settings }: Bucket): readonly CorsRule[] | undefined {
  const stored = settings.get(CORS_SETTING);
  if (stored === undefined) return undefined;
  if (!parsed.has(settings)) parsed.set(settings, v.parse(storedSchema, stored));
  return parsed.get(settings);
}

const MINIO_METHODS = ['GET', 'PUT', 'HEAD', 'POST', 'DELETE', 'OPTIONS', 'PATCH'];
/** Browsers take the star for all headers only in a request without credentials. */
const MINIO_EXPOSED = [
  'Date',
  'ETag',
  'Server',
  'Connection',
  'Accept-Ranges',
  'Content-Range',
  'Content-Encoding',
  'Content-Length',
  'Content-Type',
  'Content-Disposition',
  'Last-Modified',
  'Content-Language',
  'Cache-Control',
  'Retry-After',
  'X-Amz-Bucket-Region',
  'Expires',
  '*',
];

/** MinIO allows every origin by name, also outside of buckets. A bucket's own rules take the place of that. */
function rulesInForce(
  bucket: Bucket | undefined,
  headers: Headers,
  compat: Compat | undefined,
): readonly CorsRule[] | undefined {
  if (compat === undefined || bucket?.settings.has(CORS_SETTING) === true) return bucket && readCorsRules(bucket);
  return [{ origins: [headers.get('origin') ?? ''], headers: ['*'], methods: MINIO_METHODS, exposed: MINIO_EXPOSED }];
}

function matches(pattern: string, text: string): boolean {
  const star = pattern.indexOf('*');
  if (star < 0) return pattern === text;
  return (
    text.length >= pattern.length - 1 &&
    text.startsWith(pattern.slice(0, star)) &&
    text.endsWith(pattern.slice(star + 1))
  );
}

/** Returns the headers of the first rule that allows the request. */
function grant(
  rules: readonly CorsRule[],
  origin: string,
  method: string,
  names: readonly string[],
): S3Response['headers'] {
  const rule = rules.find(
    ({ origins, methods, headers }) =>
      methods.includes(method) &&
      origins.some((pattern) => matches(pattern, origin)) &&
      names.every((name) => headers.some((pattern) => matches(pattern.toLowerCase(), name))),
  );
  if (rule === undefined) return undefined;
  const anyOrigin = rule.origins.includes('*');
  return {
    'Access-Control-Allow-Origin': anyOrigin ? '*' : origin,
    'Access-Control-Allow-Credentials': anyOrigin ? undefined : 'true',
    'Access-Control-Allow-Methods': rule.methods.join(', '),
    'Access-Control-Allow-Headers': names.join(', ') || undefined,
    'Access-Control-Expose-Headers': rule.exposed.join(', ') || undefined,
    'Access-Control-Max-Age': rule.maxAgeSeconds,
    Vary: VARY,
  };
}

/** Returns the headers for any response to a request, including an error. */
export function corsHeaders(
  bucket: Bucket | undefined,
  method: string,
  headers: Headers,
  compat?: Compat,
): S3Response['headers'] {
  const rules = rulesInForce(bucket, headers, compat);
  if (rules === undefined) return undefined;
  const origin = headers.get('origin');
  const granted =
    origin === undefined ? undefined : grant(rules, origin, headers.get('access-control-request-method') ?? method, []);
  // Without Vary, a cache would answer a later cross-origin request with this response.
  return granted ?? { Vary: VARY };
}

/** Answers an OPTIONS request, which browsers never sign. @throws S3Error */
export function preflight(bucket: Bucket | undefined, headers: Headers, compat?: Compat): S3Response {
  const origin = headers.get('origin');
  const method = headers.get('access-control-request-method');
  if (origin === undefined || method === undefined) {
    throw new S3Error('BadRequest', 'A preflight request needs the headers Origin and Access-Control-Request-Method.');
  }
  const listed = (headers.get('access-control-request-headers') ?? '').toLowerCase().split(',');
  const names = [...new Set(listed.map((name) => name.trim()))].filter((name) => name !== '');
  if (names.length > PREFLIGHT_HEADERS_MAX) {
    throw new S3Error('BadRequest', `A preflight request may name ${PREFLIGHT_HEADERS_MAX} headers.`);
  }
  const granted = grant(rulesInForce(bucket, headers, compat) ?? [], origin, method, names);
  if (granted === undefined) throw new S3Error('AccessForbidden', undefined, { fields: { Method: method } });
  return { headers: granted };
}
