/**
 * A request's body, which is compared with everything that the client claims about it while it passes to an operation.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { MiB } from '../../../base/limits.js';
import type { Body, ChecksumAlgorithm, Digests } from '../api/exchange.js';
import type { ChunkSignatures } from '../auth/signature-v4.js';
import { hexToBase64, type Algorithm, type DigestValues } from '../hashing/digest-set.js';
import { buildDigests, type Hasher, type HashStream } from '../hashing/hasher.js';
import { S3Error } from '../protocol/errors.js';
import { ChunkDecoder } from './chunk-decoder.js';
import {
  parseChecksumClaim,
  parseFraming,
  announcedLength,
  parseContentMd5,
  type ChecksumClaim,
  type Framing,
} from './claims.js';

/** The most bytes of XML that all requests together may have received and not yet handed to their operations. */
export const BUFFERED_BYTES_MAX = 32 * MiB;
/**
 * A body lets other work run after this many pieces, since one read from a socket can hold thousands of tiny chunks.
 */
const BODY_YIELD_PIECES = 256;

/** The bytes of a body as they arrive. */
export interface BodySource {
  /** True if the request has neither Content-Length nor Transfer-Encoding. */
  readonly unframed?: boolean;
  /** Returns the next bytes, which stay valid, or undefined at the end. @throws S3Error */
  next(): Promise<Buffer | undefined>;
  /** Frees bytes that `next` returned, of which the caller has kept no view. */
  free?(data: Buffer): void;
}

/** What all bodies of a server share. */
export interface BodyResources {
  readonly hasher: Hasher;
  readonly clock: Pick<Clock, 'yield'>;
  /** The bytes that calls of `buffer` hold. */
  bufferedBytes: number;
}

type Sink = (data: Uint8Array) => Promise<void> | undefined;

const TRAILER_SIGNATURE = 'x-amz-trailer-signature';

export class VerifiedBody implements Body {
  readonly bytes: number | undefined;
  readonly #framing: Framing;
  readonly #checksum: ChecksumClaim | undefined;
  readonly #signatures: ChunkSignatures | undefined;
  #received = 0;
  #started = false;

  /** @throws S3Error if the headers contradict each other */
  constructor(
    private readonly resources: BodyResources,
    private readonly source: BodySource,
    private readonly headers: ReadonlyMap<string, string>,
    signatures?: ChunkSignatures,
  ) {
    this.#framing = parseFraming(headers);
    this.bytes = announcedLength(headers, this.#framing);
    this.#checksum = parseChecksumClaim(headers, this.#framing);
    if (this.#framing.signed && signatures === undefined) {
      throw new S3Error('InvalidRequest', 'Signed chunks need Signature Version 4.');
    }
    this.#signatures = this.#framing.signed ? signatures : undefined;
  }

  get algorithm(): ChecksumAlgorithm | undefined {
    return this.#checksum?.algorithm;
  }

  async receive(sink: Sink, algorithm?: ChecksumAlgorithm, etag?: string): Promise<Digests> {
    // A request with neither Content-Length nor Transfer-Encoding would replace an object with an empty one.
    if (this.source.unframed === true) throw new S3Error('MissingContentLength');
    return this.#receive(sink, true, algorithm, etag);
  }

  async buffer(bytesMax: number, ownChecksum = true): Promise<Buffer> {
    const tooLarge = (): S3Error =>
      new S3Error('MaxMessageLengthExceeded', `The body of this request may have at most ${bytesMax} bytes.`);
    if ((this.bytes ?? 0) > bytesMax) throw tooLarge();
    let buffer = Buffer.alloc(0);
    let filled = 0;
    // The pieces are copied, because each could keep a much larger buffer alive.
    const collect = (data: Uint8Array): undefined => {
      if (filled + data.length > bytesMax) throw tooLarge();
      if (filled + data.length > buffer.length) {
        const size = Math.min(2 * (filled + data.length), this.bytes ?? bytesMax);
        if (this.resources.bufferedBytes + size - buffer.length > BUFFERED_BYTES_MAX) throw new S3Error('SlowDown');
        this.resources.bufferedBytes += size - buffer.length;
        buffer = Buffer.concat([buffer], size);
      }
      buffer.set(data, filled);
      filled += data.length;
    };
    try {
      await this.#receive(collect, ownChecksum, undefined);
      return buffer.subarray(0, filled);
    } finally {
      this.resources.bufferedBytes -= buffer.length;
    }
  }

  async #receive(
    sink: Sink,
    ownChecksum: boolean,
    wanted: ChecksumAlgorithm | undefined,
    etag?: string,
  ): Promise<Digests> {
    assert(!this.#started, 'a body is read once');
    this.#started = true;
    const md5 = parseContentMd5(this.headers);
    // A trailer always describes the body.
    const claim = ownChecksum || this.#checksum?.value === undefined ? this.#checksum : undefined;
    if (ownChecksum && claim === undefined && this.headers.has('x-amz-sdk-checksum-algorithm')) {
      throw new S3Error(
        'InvalidRequest',
        'x-amz-sdk-checksum-algorithm needs an x-amz-checksum- header or an x-amz-trailer.',
      );
    }
    const algorithm = claim?.algorithm ?? wanted;
    const skipsMd5 = etag !== undefined && md5 === undefined && claim !== undefined;
    const algorithms: Algorithm[] = skipsMd5 ? [] : ['MD5'];
    if (algorithm !== undefined) algorithms.push(algorithm);
    if (this.#framing.sha256 !== undefined) algorithms.push('SHA256');
    const stream = await this.resources.hasher.open({ algorithms, chunks: this.#framing.signed }, this.bytes);
    try {
      const trailer = await this.#transfer(stream, sink);
      const values = await stream.finish();
      if (this.bytes !== undefined && this.#received !== this.bytes) throw new S3Error('IncompleteBody');
      const trailing = this.#verifyTrailer(trailer);
      this.#verifyDigests(values, md5, claim && { ...claim, value: trailing ?? claim.value });
      return buildDigests(this.#received, skipsMd5 ? { ...values, MD5: etag } : values, algorithm);
    } finally {
      stream.close();
    }
  }

  /** Returns the trailer's fields, if the body is chunked. */
  async #transfer(stream: HashStream, sink: Sink): Promise<Map<string, string> | undefined> {
    const decoder = this.#framing.chunked ? new ChunkDecoder(this.#framing.signed) : undefined;
    const signatures = this.#signatures;
    let pieces = 0;
    for (let input = await this.source.next(); input !== undefined; input = await this.source.next()) {
      for (const item of decoder?.decode(input) ?? [input]) {
        pieces++;
        if (pieces % BODY_YIELD_PIECES === 0) await this.resources.clock.yield();
        if (item instanceof Uint8Array) {
          this.#received += item.length;
          if (this.#received > (this.bytes ?? Infinity)) throw new S3Error('IncompleteBody');
          await stream.update(item);
          await sink(item);
        } else if (signatures?.verifyChunk(stream.endChunk(), item.signature) === false) {
          throw forged();
        }
      }
      this.source.free?.(input);
    }
    return decoder?.end();
  }

  /** Returns the checksum in the trailer, if one was announced. */
  #verifyTrailer(fields: Map<string, string> | undefined): string | undefined {
    if (fields === undefined) return undefined;
    const name = this.#checksum?.value === undefined ? this.#checksum?.name : undefined;
    const value = name && fields.get(name);
    const signatures = this.#framing.trailer ? this.#signatures : undefined;
    const expected = [name, signatures && TRAILER_SIGNATURE].filter((field) => field !== undefined);
    if (fields.size !== expected.length || !expected.every((field) => fields.has(field))) {
      throw new S3Error('MalformedTrailerError', 'The trailer does not have the announced fields.');
    }
    if (
      signatures?.verifyTrailer(name === undefined ? '' : `${name}:${value}\n`, fields.get(TRAILER_SIGNATURE) ?? '') ===
      false
    ) {
      throw forged();
    }
    return value;
  }

  #verifyDigests(values: DigestValues, md5: string | undefined, claim: ChecksumClaim | undefined): void {
    const { sha256 } = this.#framing;
    if (sha256 !== undefined && sha256 !== values.SHA256) {
      const fields = { ClientComputedContentSHA256: sha256, S3ComputedContentSHA256: values.SHA256 };
      throw new S3Error('XAmzContentSHA256Mismatch', undefined, { fields });
    }
    if (md5 !== undefined && md5 !== values.MD5) {
      throw new S3Error('BadDigest', 'The Content-MD5 does not match the content that was received.');
    }
    if (claim !== undefined && claim.value !== hexToBase64(values[claim.algorithm])) {
      throw new S3Error('BadDigest', `The ${claim.algorithm} checksum does not match the content that was received.`);
    }
  }
}

function forged(): S3Error {
  return new S3Error('SignatureDoesNotMatch', 'The signature of a chunk or of the trailer does not match.');
}
