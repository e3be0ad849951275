/**
 * What a cluster's router and a partition's server add to HTTP. `cluster/routing/README.md` describes the protocol.
 * Only a server on a Unix socket reads an envelope, so a client cannot send one. The envelope is a header that the
 * router adds to a request which it forwards.
 */
import * as v from 'valibot';
import { crashOnBug } from '../../../base/errors.js';
import { Misdirected, findClusterSummary } from '../api/partition.js';
import { asS3Error, S3Error } from '../protocol/errors.js';

/** The first header of each request. A later header of that name is the client's, and has no meaning. */
const ENVELOPE = 'x-ostraka-envelope';
/** The most that an envelope adds to the headers. */
export const ENVELOPE_BYTES_MAX = 1024;

/** The headers of a response that are meant for the router. */
export const HOP_HEADERS = {
  /** The access key whose signature was verified. */
  signer: 'x-ostraka-signer',
  /** The request counts toward the budget for failures. */
  failure: 'x-ostraka-failure',
  /** The request was not executed. The value is the partition to ask, or empty for the same one. */
  resend: 'x-ostraka-resend',
  /** The server could not confirm its leadership. The request may have been executed. */
  unconfirmed: 'x-ostraka-unconfirmed',
  /**
   * In an interim response, the number of bytes for the transfer worker that follow. In a final one, that worker sends
   * the content.
   */
  direct: 'x-ostraka-direct',
} as const;

const envelopeSchema = v.object({
  /** The server's greeting. Bytes of a client that were mistaken for a request would lack it. */
  token: v.string(),
  client: v.object({ address: v.string(), secure: v.boolean(), tlsVersion: v.optional(v.string()) }),
  /** The router's name for virtual hosts. */
  domain: v.optional(v.string()),
  /** The router has read the key in this way, and the leader must find the same one. */
  compat: v.optional(v.literal('minio')),
  /** The bucket whose website the request is for. */
  website: v.optional(v.string()),
  /** The router sends the body only after `100 Continue`. */
  waits: v.boolean(),
  /** The router offers a direct transfer with this version of the protocol. */
  direct: v.optional(v.number()),
});

/** What a router tells a partition's server about a forwarded request. */
export type Envelope = v.InferOutput<typeof envelopeSchema>;

/** Returns the header line that carries an envelope. */
export const envelopeLine = (envelope: Envelope): string => `${ENVELOPE}: ${JSON.stringify(envelope)}\r\n`;

/** Removes the envelope from a request's headers. Returns undefined if it has no valid one. */
export function takeEnvelope(rawHeaders: string[], token: string): Envelope | undefined {
  const [name, text = ''] = rawHeaders.splice(0, 2);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), envelopeSchema), text);
  return name === ENVELOPE && parsed.success && parsed.output.token === token ? parsed.output : undefined;
}

/**
 * The response that tells a router to send its request again. A server that stops writes it to every connection, to
 * answer a request that is on its way and that the server will not read.
 */
export const FAREWELL = `HTTP/1.1 503 Service Unavailable\r\n${HOP_HEADERS.resend}:\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`;

/** Tells the router, ahead of a long body, that the client has a valid signature. */
export const signerNotice = (keyId: string): string =>
  `HTTP/1.1 102 Processing\r\n${HOP_HEADERS.signer}: ${keyId}\r\n\r\n`;

/** Returns the interim response that precedes this many bytes from the server in a tunnel (tunnel.ts). */
export const tunnelHead = (bytes: number): string =>
  `HTTP/1.1 102 Processing\r\n${HOP_HEADERS.direct}: ${bytes}\r\n\r\n`;

/** Returns the 503 error for a request that the cluster cannot serve at present. */
export function unavailable(reason: string, cause: unknown): S3Error {
  return new S3Error('ServiceUnavailable', `The cluster cannot serve the request now: ${reason}.`, { cause });
}

/** Works like `asS3Error` for the failures that only a cluster has. */
export function asClusterError(thrown: unknown): S3Error {
  if (thrown instanceof Misdirected) {
    return new S3Error('ServiceUnavailable', undefined, { headers: { [HOP_HEADERS.resend]: thrown.partition } });
  }
  const error = asS3Error(thrown);
  const summary = thrown instanceof S3Error ? undefined : findClusterSummary(thrown);
  if (summary !== undefined) return unavailable(summary, thrown);
  if (error.s3Code !== 'InternalError' || (error.cause as { code?: unknown } | undefined)?.code !== 'ENOTCONN') {
    return error;
  }
  return new S3Error('ServiceUnavailable', 'The leader of a partition cannot be reached.', { cause: thrown });
}

/** Returns the error that replaces a response which the server must not send. */
export function unconfirmed(thrown: unknown): S3Error {
  crashOnBug(thrown);
  const reason = findClusterSummary(thrown) ?? 'its changes cannot be made durable';
  const message = `The leader cannot confirm its state: ${reason}. The request may have taken effect.`;
  return new S3Error('ServiceUnavailable', message, { cause: thrown, headers: { [HOP_HEADERS.unconfirmed]: 1 } });
}
