/**
 * Checks what the operator says about a target. All that is needed to connect is stored as one secret, because a URL
 * may be one.
 */
import * as v from 'valibot';
import { about, flag, type Infer, integer, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { normaliseStoreAddress, parseStoreAddress } from '../../data/disk/s3/address.js';
import type { TargetRow } from '../../engine/namespace/api/outbox.js';
import { credentialsSchema } from '../backup/common/definitions.js';

/** A request to a webhook carries at most this many events. */
const BATCH_MAX = 1000;

const short = v.pipe(text, v.nonEmpty(), v.maxLength(8192));

/** The schemas of the fields of `TargetAccess`. */
export const accessFields = {
  kind: v.picklist(['webhook', 'nats', 's3']),
  url: about('http(s)://HOST/PATH, nats://HOST:PORT, tls://HOST:PORT, or s3://BUCKET/PREFIX?endpoint=URL', short),
  token: about(
    "A webhook's Authorization header or bearer token. For NATS: a token, USER:PASSWORD or credentials.",
    v.optional(short),
  ),
  ca: about("The path of the certificate authority of a webhook or NATS, on the pool's machine.", v.optional(short)),
  batch: about('The most events in one request to a webhook. The default is 1.', v.optional(integer(1, BATCH_MAX))),
  subject: about('The NATS subject. The default is the path of the URL, or ostraka.events.', v.optional(short)),
  jetstream: about('A NATS stream must confirm each message.', v.optional(flag)),
  credentials: about(
    "The keys for an S3 server. Without them, the daemon uses AWS's credentials file.",
    v.optional(credentialsSchema),
  ),
};
const accessSchema = v.object(accessFields);
/** The kind and the URL of a target, and all else that is needed to connect to it. */
export type TargetAccess = Infer<typeof accessSchema>;

const OPTIONS = {
  webhook: ['token', 'ca', 'batch'],
  nats: ['token', 'ca', 'subject', 'jetstream'],
  s3: ['credentials'],
};

/**
 * Checks that a name is valid for a target. The name becomes part of a key and of an ARN.
 * @throws OperatingError EINVAL
 */
export function checkTargetName(name: string): void {
  if (!/^[A-Za-z\d][\w.-]{0,63}$/.test(name)) {
    refuse(
      'EINVAL',
      'the name of the target is not valid',
      'Begin with a letter or a digit, and use at most 64 of those, dots, dashes and underscores.',
    );
  }
}

/** The message never repeats the URL. */
function parseUrl(url: string, schemes: readonly string[], example: string): URL {
  const parsed = URL.canParse(url) ? new URL(url) : undefined;
  // Node would throw a URIError for a wrong escape in the user's name or password.
  const isDecodable = (part: string): boolean =>
    !new URLSearchParams(`a=${part}`).get('a')?.includes('\ufffd') && !/%(?![\da-f]{2})/i.test(part);
  if (
    parsed &&
    schemes.includes(parsed.protocol) &&
    parsed.hostname !== '' &&
    [parsed.username, parsed.password].every(isDecodable)
  ) {
    return parsed;
  }
  return refuse('EINVAL', 'the URL of the target is not valid', `Give one such as ${example}.`);
}

export function natsUrl({ url }: TargetAccess): URL {
  return parseUrl(url.includes('://') ? url : `nats://${url}`, ['nats:', 'tls:'], 'nats://broker.example.com:4222');
}

export function natsSubject(access: TargetAccess): string {
  const subject = access.subject ?? (natsUrl(access).pathname.slice(1) || 'ostraka.events');
  if (/^[^\s.*>\p{Cc}]+(\.[^\s.*>\p{Cc}]+)*$/u.test(subject) && subject.length <= 255) return subject;
  return refuse(
    'EINVAL',
    'the NATS subject is not valid',
    'Give names with dots between them, without spaces or wildcards.',
  );
}

/** Returns the parts of a target's row that follow from its access. @throws OperatingError EINVAL */
export function describeAccess(access: TargetAccess): Pick<TargetRow, 'kind' | 'address' | 'destination'> {
  const { kind, url, token, ca } = access;
  for (const [name, value] of Object.entries(access)) {
    if (value !== undefined && name !== 'kind' && name !== 'url' && !OPTIONS[kind].includes(name)) {
      refuse('EINVAL', `"${name}" does not apply to a target of the kind ${kind}`);
    }
  }
  if (ca?.startsWith('/') === false) refuse('EINVAL', 'the path of the certificate authority must be absolute');
  if (kind === 's3') return { kind, address: normaliseStoreAddress(url), destination: parseStoreAddress(url).bucket };
  if (kind === 'nats') {
    return { kind, address: `${natsUrl(access).protocol}//${natsUrl(access).host}/${natsSubject(access)}` };
  }
  const { origin, pathname, search, protocol } = parseUrl(url, ['http:', 'https:'], 'https://example.com/hook');
  if (ca !== undefined && protocol === 'http:') refuse('EINVAL', 'a certificate authority needs an https:// URL');
  if (token !== undefined && !/^[\x20-\x7e]+$/.test(token)) {
    refuse('EINVAL', 'the token of a webhook must be one line of ASCII');
  }
  return { kind, address: pathname + search === '/' ? origin : `${origin}/…` };
}

/** Parses the stored JSON of a target's access. @throws OperatingError EIO */
export function parseAccess(json: string): TargetAccess {
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), accessSchema), json);
  return parsed.success ? parsed.output : refuse('EIO', 'the definition of the target cannot be read');
}
