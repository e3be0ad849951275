/**
 * Removes the `aws-chunked` framing from a body. It checks the syntax only.
 *
 *     SIZE[;chunk-signature=HEX] CRLF DATA CRLF     any number of times; SIZE is hexadecimal
 *     0[;chunk-signature=HEX] CRLF
 *     NAME:VALUE CRLF                               the trailer, if there is one
 *     CRLF
 */
import type { Buffer } from 'node:buffer';
import { KiB } from '../../../base/limits.js';
import { S3Error } from '../protocol/errors.js';

/** The longest header line of an `aws-chunked` chunk. A signed one has about 90 bytes. */
const CHUNK_LINE_BYTES_MAX = 256;
/** The longest trailer of an `aws-chunked` body. A checksum and a signature need about 170 bytes. */
const TRAILER_BYTES_MAX = 1 * KiB;

/** The end of a chunk. The signature is empty in an unsigned body. */
export interface ChunkEnd {
  readonly signature: string;
}

const SIGNED_LINE = /^([\da-fA-F]{1,16});chunk-signature=([\da-f]{64})\r\n$/;
const UNSIGNED_LINE = /^([\da-fA-F]{1,16})\r\n$/;

function malformed(reason: string): S3Error {
  return new S3Error('IncompleteBody', `The aws-chunked body is malformed: ${reason}.`);
}

export class ChunkDecoder {
  #state: 'header' | 'data' | 'separator' | 'trailer' = 'header';
  /** The incomplete line, or the trailer so far. */
  #text = '';
  #bytesLeft = 0;
  #signature = '';

  constructor(private readonly signed: boolean) {}

  /**
   * Yields the data in the next bytes of the body, and the end of each chunk, including the empty last one.
   * @throws S3Error
   */
  *decode(input: Buffer): Generator<Buffer | ChunkEnd> {
    for (let at = 0; at < input.length;) {
      if (this.#state === 'data') {
        const data = input.subarray(at, at + Math.min(this.#bytesLeft, input.length));
        at += data.length;
        this.#bytesLeft -= data.length;
        if (this.#bytesLeft === 0) this.#state = 'separator';
        yield data;
      } else if (this.#state === 'trailer') {
        if (this.#text.length + input.length - at > TRAILER_BYTES_MAX) {
          throw new S3Error('MalformedTrailerError', 'The trailer is too long.');
        }
        this.#text += input.toString('latin1', at);
        return;
      } else {
        const end = input.indexOf(0x0a, at) + 1 || input.length;
        if (this.#text.length + end - at > CHUNK_LINE_BYTES_MAX) throw malformed('a line is too long');
        this.#text += input.toString('latin1', at, end);
        at = end;
        if (this.#text.endsWith('\n') && this.#takeLine()) yield { signature: this.#signature };
      }
    }
  }

  /** Returns the trailer's fields, with names in lower case. @throws S3Error if the body is incomplete */
  end(): Map<string, string> {
    if (this.#state !== 'trailer') throw malformed('it ends before its last chunk');
    const fields = new Map<string, string>();
    // Clients differ in the line breaks around the trailer's fields.
    for (const line of this.#text.split(/[\r\n]+/)) {
      if (line === '') continue;
      const colon = line.indexOf(':');
      const name = line.slice(0, colon).toLowerCase();
      if (colon < 1 || fields.has(name)) throw new S3Error('MalformedTrailerError');
      fields.set(name, line.slice(colon + 1).trim());
    }
    return fields;
  }

  /** Returns true if the line ends a chunk. */
  #takeLine(): boolean {
    const line = this.#text;
    this.#text = '';
    if (this.#state === 'separator') {
      if (line !== '\r\n') throw malformed('a chunk is longer than its header states');
      this.#state = 'header';
      return true;
    }
    const [, size, signature = ''] = (this.signed ? SIGNED_LINE : UNSIGNED_LINE).exec(line) ?? [];
    if (size === undefined) throw malformed("a chunk's header is not valid");
    this.#bytesLeft = parseInt(size, 16);
    this.#signature = signature;
    this.#state = this.#bytesLeft === 0 ? 'trailer' : 'data';
    return this.#bytesLeft === 0;
  }
}
