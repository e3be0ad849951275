/**
 * Sends the PUTs of one store. Stores and proxies refuse different headers, so a refused PUT is repeated without them.
 * What the store then accepts is used for a while, after which the full set is tried again.
 */
import { Buffer } from 'node:buffer';
import zlib from 'node:zlib';
import { PutObjectCommand, type PutObjectCommandOutput, type S3Client } from '@aws-sdk/client-s3';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { md5Of } from '../../../base/crypto/md5.js';
import { lengthOf } from '../../../base/data/bytes.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { isTransient, statusOf } from './failures.js';
import { CONTINUE_BYTES_MIN, REFUSED_HEADER_MS } from './limits.js';
import type { Attempt, Requests } from './requests.js';
import { UploadBody } from './upload-body.js';
import type { WriteOptions } from './versioned-client.js';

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
  return error.code === 'EIO' && !isTransient(error) && [400, 501].includes(statusOf(error) ?? 0);
}

/** Returns the CRC-32 in S3's notation. */
function crc32Of(content: readonly Uint8Array[]): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(content.reduce((sum, piece) => (piece.length === 0 ? sum : zlib.crc32(piece, sum)), 0));
  return bytes.toString('base64');
}

export class ObjectWriter {
  /** When each header was last found to be refused. */
  readonly #refusedMs = new Map<Header, number>();

  constructor(
    private readonly sdk: S3Client,
    private readonly requests: Requests,
    private readonly bucket: string,
    private readonly clock: Clock,
  ) {}

  /** @throws OperatingError with the status 412 if the object exists */
  async put(key: string, content: readonly Uint8Array[], options: WriteOptions = {}): Promise<PutObjectCommandOutput> {
    const nowMs = this.clock.monotonicMs();
    // Node has CRC-32 since 20.15.
    const large: Header[] = 'crc32' in (zlib as object) ? ['expect', 'crc32'] : ['expect'];
    const wanted = [...(lengthOf(content) < CONTINUE_BYTES_MIN ? [] : large), 'condition' as const].filter(
      (header) => nowMs - (this.#refusedMs.get(header) ?? -Infinity) >= REFUSED_HEADER_MS,
    );
    let refusal: OperatingError | undefined;
    for (const omitted of [[], ...FALLBACKS.filter((each) => each.every((header) => wanted.includes(header)))]) {
      const sent = new Set(wanted.filter((header) => !omitted.includes(header)));
      const answer = await this.#send(key, content, sent, options).catch(asOperatingError);
      if (answer instanceof OperatingError) {
        if (statusOf(answer) === EXPECTATION_FAILED && sent.has('expect')) {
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
  ): Promise<PutObjectCommandOutput> {
    const bytes = lengthOf(content);
    // The SDK hashes a buffer with SHA-256 on the event loop. A stream is sent unsigned and uncopied, and its checksum
    // protects it.
    const isStreamed = bytes >= CONTINUE_BYTES_MIN;
    const input = {
      Bucket: this.bucket,
      Key: key,
      ContentLength: bytes,
      ChecksumCRC32: headers.has('crc32') ? crc32Of(content) : undefined,
      ContentMD5:
        (isStreamed || options.needsChecksum === true) && !headers.has('crc32')
          ? await md5Of(content, this.clock)
          : undefined,
      IfNoneMatch: headers.has('condition') ? '*' : undefined,
    };
    const send = async (attempt: Attempt): Promise<PutObjectCommandOutput> => {
      const body = isStreamed ? new UploadBody(content, attempt, this.clock, options.pace) : undefined;
      const command = new PutObjectCommand({ ...input, Body: body ?? Buffer.concat(content) });
      if (headers.has('expect')) {
        command.middlewareStack.add(
          (next) => (call) => {
            (call.request as { headers: Record<string, string> }).headers.Expect = '100-continue';
            return next(call);
          },
          { step: 'build' },
        );
      }
      const answer = await this.sdk.send(command, { abortSignal: attempt.signal });
      // Each upload would wait in vain.
      if (headers.has('expect') && body?.wasInvited === false) this.#refusedMs.set('expect', this.clock.monotonicMs());
      return answer;
    };
    if (!isStreamed) await options.pace?.(bytes);
    return this.requests.run(send, { uploadBytes: bytes });
  }
}
