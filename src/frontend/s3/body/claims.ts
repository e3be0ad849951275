/** Reads what a request's headers claim about its body: the framing, the length and the digests. */
import { Buffer } from 'node:buffer';
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from '../api/exchange.js';
import { S3Error } from '../protocol/errors.js';

type Headers = ReadonlyMap<string, string>;

/** How a body is encoded and signed, according to the request's headers. */
export interface Framing {
  readonly chunked: boolean;
  /** True if the chunks and the trailer are signed. */
  readonly signed: boolean;
  readonly trailer: boolean;
  /** The SHA-256 of the body, in hexadecimal. */
  readonly sha256?: string;
}

const PLAIN: Framing = { chunked: false, signed: false, trailer: false };
const FRAMINGS = new Map<string, Framing>([
  ['UNSIGNED-PAYLOAD', PLAIN],
  ['STREAMING-UNSIGNED-PAYLOAD-TRAILER', { chunked: true, signed: false, trailer: true }],
  ['STREAMING-AWS4-HMAC-SHA256-PAYLOAD', { chunked: true, signed: true, trailer: false }],
  ['STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER', { chunked: true, signed: true, trailer: true }],
]);

export function parseFraming(headers: Headers): Framing {
  const value = headers.get('x-amz-content-sha256');
  if (value === undefined) return PLAIN;
  const framing = /^[\da-fA-F]{64}$/.test(value) ? { ...PLAIN, sha256: value.toLowerCase() } : FRAMINGS.get(value);
  if (framing !== undefined) return framing;
  throw new S3Error(
    'InvalidArgument',
    `x-amz-content-sha256 must be a SHA-256 or one of ${[...FRAMINGS.keys()].join(', ')}.`,
  );
}

/** Returns the length without the framing, if it is announced. */
export function announcedLength(headers: Headers, framing: Framing): number | undefined {
  const name = framing.chunked ? 'x-amz-decoded-content-length' : 'content-length';
  const text = headers.get(name);
  if (text === undefined) return undefined;
  if (!/^\d+$/.test(text)) throw new S3Error('InvalidArgument', `${name} must be a number.`);
  if (!Number.isSafeInteger(Number(text))) throw new S3Error('EntityTooLarge');
  return Number(text);
}

/** Returns the Content-MD5 in hexadecimal. */
export function parseContentMd5(headers: Headers): string | undefined {
  const value = headers.get('content-md5');
  if (value === undefined) return undefined;
  if (!/^[A-Za-z\d+/]{22}==$/.test(value)) throw new S3Error('InvalidDigest');
  return Buffer.from(value, 'base64').toString('hex');
}

/** The checksum that a client announces for its body. */
export interface ChecksumClaim {
  readonly algorithm: ChecksumAlgorithm;
  /** The name of the header or the trailer's field. */
  readonly name: string;
  /** The claimed checksum. Undefined if it follows in the trailer. */
  readonly value: string | undefined;
}

const PREFIX = 'x-amz-checksum-';
const NO_CHECKSUMS = new Set(['algorithm', 'mode', 'type'].map((name) => PREFIX + name));

export function parseChecksumClaim(headers: Headers, framing: Framing): ChecksumClaim | undefined {
  const names: string[] = [];
  for (const name of headers.keys()) {
    if (name.startsWith(PREFIX) && !NO_CHECKSUMS.has(name)) names.push(name);
  }
  const trailer = headers.get('x-amz-trailer')?.toLowerCase();
  if (trailer !== undefined) {
    if (!framing.trailer) {
      throw new S3Error('InvalidRequest', 'x-amz-trailer needs an x-amz-content-sha256 that ends in -TRAILER.');
    }
    if (!trailer.startsWith(PREFIX)) throw new S3Error('InvalidRequest', 'x-amz-trailer must name a checksum.');
    names.push(trailer);
  }
  const [name] = names;
  if (name === undefined) return undefined;
  if (names.length > 1) {
    throw new S3Error('InvalidRequest', 'A request may have only one x-amz-checksum- header or trailer.');
  }
  const algorithm = CHECKSUM_ALGORITHMS.find((known) => PREFIX + known.toLowerCase() === name);
  if (algorithm === undefined) throw new S3Error('NotImplemented', `The checksum ${name} is not implemented.`);
  return { algorithm, name, value: headers.get(name) };
}
