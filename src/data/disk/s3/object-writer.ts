/**
 * Sends the PUTs of one store. Stores and proxies refuse different headers, so a refused PUT is repeated without them.
 * What the store then accepts is used for a while, after which the full set is tried again.
 */
import { Buffer } from 'node:buffer';
import type { IncomingHttpHeaders } from 'node:http';
import { crc32 } from 'node:zlib';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { computeMd5 } from '../../../base/crypto/md5.js';
import { totalLength } from '../../../base/data/bytes.js';
import { crc32c, OPAQUE_ETAG_HEADER } from '../../../base/data/store-protocol.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { sha256 } from '../../../base/net/signing.js';
import type { BucketHttp } from './bucket-http.js';
import { isTransient, errorHttpStatus } from './failures.js';
import { CONTINUE_BYTES_MIN } from './limits.js';
import type { Attempt, Requests } from './requests.js';
import { UploadBody } from './upload-body.js';
import type { WriteOptions } from './versioned-client.js';

/** A header that the store has refused is tried again after this time. */
const REFUSED_HEADER_MS = 600_000;

/** Without `crc32`, a large body has a Content-MD5. A small one always has a signed SHA-256. */
type Header = 'expect' | 'crc32' | 'condition';

/**
 * What is left out after a refusal. The expectation goes last, because a refusal without it costs an upload and may be
 * lost.
 */
const FALLBACKS: readonly (readonly Header[])[] = [
  ['crc32'],
  ['condition'],
  ['crc32', 'condition'],
  ['expect'],
  ['expect', 'crc32'],
  ['expect', 'condition'],
  ['expect', 'crc32', 'condition'],
];
const EXPECTATION_FAILED = 417;

function mayRefuseHeader(error: OperatingError, sent: ReadonlySet<Header>): boolean {
  // A store that refuses a body unread resets the connection. That is no reason to give up the condition.
  if (error.code === 'ENOTCONN') return sent.has('crc32') && !sent.has('expect');
  return error.code === 'EIO' && !isTransient(error) && [400, 501].includes(errorHttpStatus(error) ?? 0);
}

/** Returns a CRC in S3's notation. */
function checksumOf(content: readonly Uint8Array[], crc: typeof crc32c): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(content.reduce((sum, piece) => (piece.length === 0 ? sum : crc(piece, sum)), 0));
  return bytes.toString('base64');
}

export class ObjectWriter {
  /** When each header was last found to be refused. */
  readonly #refusedMs = new Map<Header, number>();

  constructor(
    private readonly http: BucketHttp,
    private readonly requests: Requests,
    private readonly clock: Clock,
  ) {}

  /** @throws OperatingError with the status 412 if the object exists */
  async put(key: string, content: readonly Uint8Array[], options: WriteOptions = {}): Promise<IncomingHttpHeaders> {
    const nowMs = this.clock.monotonicMs();
    const large: Header[] = ['expect', 'crc32'];
    const wanted = [...(totalLength(content) < CONTINUE_BYTES_MIN ? [] : large), 'condition' as const].filter(
      (header) => nowMs - (this.#refusedMs.get(header) ?? -Infinity) >= REFUSED_HEADER_MS,
    );
    let refusal: OperatingError | undefined;
    for (const omitted of [[], ...FALLBACKS.filter((each) => each.every((header) => wanted.includes(header)))]) {
      const sent = new Set(wanted.filter((header) => !omitted.includes(header)));
      const answer = await this.#send(key, content, sent, options).catch(asOperatingError);
      if (answer instanceof OperatingError) {
        if (errorHttpStatus(answer) === EXPECTATION_FAILED && sent.has('expect')) {
          this.#refusedMs.set('expect', this.clock.monotonicMs());
          return this.put(key, content, options);
        }
        if (!mayRefuseHeader(answer, sent)) {
          throw refusal !== undefined && answer.code === 'ENOTCONN' ? refusal : answer;
        }
        refusal ??= answer;
        continue;
      }
      for (const header of omitted) this.#refusedMs.set(header, nowMs);
      return answer;
    }
    throw must(refusal, 'the first attempt is always made');
  }

  async #send(
    key: string,
    content: readonly Uint8Array[],
    headers: ReadonlySet<Header>,
    options: WriteOptions,
  ): Promise<IncomingHttpHeaders> {
    const bytes = totalLength(content);
    // SHA-256 would block the event loop, so a large body is sent unsigned, and its checksum protects it.
    const isLarge = bytes >= CONTINUE_BYTES_MIN;
    const needsMd5 = (isLarge || options.needsChecksum === true) && !headers.has('crc32');
    const fields = {
      'content-type': 'application/octet-stream',
      'x-amz-checksum-crc32': headers.has('crc32') ? checksumOf(content, crc32) : undefined,
      'content-md5': needsMd5 ? await computeMd5(content, this.clock) : undefined,
      'if-none-match': headers.has('condition') ? '*' : undefined,
      expect: headers.has('expect') ? '100-continue' : undefined,
    };
    const payload = isLarge ? undefined : sha256(Buffer.concat(content));
    const send = async (attempt: Attempt): Promise<IncomingHttpHeaders> => {
      const body = new UploadBody(content, this.clock, isLarge ? options.pace : undefined);
      const answer = await this.http.ask({ method: 'PUT', key, headers: fields, body, sha256: payload }, attempt);
      // Each upload would wait in vain.
      if (headers.has('expect') && !body.wasInvited) this.#refusedMs.set('expect', this.clock.monotonicMs());
      return answer.headers;
    };
    if (!isLarge) await options.pace?.(bytes);
    return this.requests.run(send, { uploadBytes: bytes });
  }

  /**
   * Works like `put` for the store of a cluster's host. That takes every header, and reads a body that it has refused,
   * so its answer is never lost.
   */
  async putOnHost(
    key: string,
    content: readonly Uint8Array[],
    { pace }: WriteOptions = {},
  ): Promise<IncomingHttpHeaders> {
    const headers = {
      'x-amz-checksum-crc32c': checksumOf(content, crc32c),
      'if-none-match': '*',
      [OPAQUE_ETAG_HEADER]: 'yes',
    };
    const body = new UploadBody(content, this.clock, pace);
    const call = { method: 'PUT', key, headers, body } as const;
    const answer = await this.requests.run((attempt) => this.http.ask(call, attempt), { uploadBytes: body.bytes });
    return answer.headers;
  }
}
