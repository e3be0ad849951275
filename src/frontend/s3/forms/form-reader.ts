/**
 * Reads a multipart/form-data body: first the fields before the file, and then the file as it arrives. Later fields are
 * ignored.
 */
import { Buffer } from 'node:buffer';
import type { Writable } from 'node:stream';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import type { BodySource } from '../body/verified-body.js';
import { S3Error } from '../protocol/errors.js';
import { FORM_BYTES_MAX } from '../protocol/limits.js';

/**
 * A form's bytes before and after its file are parsed in pieces of this size, which bounds the work on very many small
 * fields.
 */
const FORM_PIECE_BYTES = 16 * KiB;

export class FormReader implements BodySource {
  /** The names are in lower case. */
  readonly fields = new Map<string, string>();
  /** Without any directory. */
  filename = '';
  #state: 'fields' | 'file' | 'after' = 'fields';
  #input: Buffer = Buffer.alloc(0);
  #file: Buffer[] = [];
  /** The bytes that were parsed before the file, or since its end. */
  #otherBytes = 0;
  #failure: S3Error | undefined;

  private constructor(
    private readonly source: BodySource,
    private readonly parser: Writable,
    private readonly clock: Clock,
  ) {}

  /** Reads up to the beginning of the file. @throws S3Error */
  static async open(source: BodySource, contentType: string, clock: Clock): Promise<FormReader> {
    const { Busboy } = (await import('@fastify/busboy')).default;
    let parser;
    try {
      // Some clients give every field a file name.
      parser = new Busboy({
        headers: { 'content-type': contentType },
        isPartAFile: (name) => name?.toLowerCase() === 'file',
      });
    } catch (error) {
      throw new S3Error('MalformedPOSTRequest', 'The Content-Type has no valid boundary.', {
        cause: asOperatingError(error),
      });
    }
    const form = new FormReader(source, parser, clock);
    const malformed = (): void => void (form.#failure ??= new S3Error('MalformedPOSTRequest'));
    parser.on('error', malformed);
    parser.on('field', (name: string | undefined, value) => form.#addField(name?.toLowerCase() ?? '', value));
    parser.on('file', (_name, file, filename: string | undefined) => {
      file.on('error', malformed);
      if (form.#state !== 'fields') {
        form.#failure ??= new S3Error('IncorrectNumberOfFilesInPostRequest');
        return;
      }
      form.#state = 'file';
      form.filename = wellFormed(filename ?? '');
      form.#otherBytes = 0;
      // The parser reuses the buffer in which it keeps what may be the start of a boundary, so each piece is copied as
      // it is pushed.
      file.push = (data: Buffer | null): boolean => {
        if (data === null) form.#state = 'after';
        else form.#file.push(Buffer.from(data));
        return true;
      };
    });
    while (form.#state === 'fields') {
      if (!(await form.#parseMore())) throw new S3Error('IncorrectNumberOfFilesInPostRequest');
    }
    return form;
  }

  async next(): Promise<Buffer | undefined> {
    while (this.#file.length === 0) {
      if (await this.#parseMore()) continue;
      if (this.#state !== 'after') throw new S3Error('MalformedPOSTRequest', 'The form ends within its file.');
      return undefined;
    }
    return this.#file.shift();
  }

  #addField(name: string, value: string): void {
    if (this.#state !== 'fields') return;
    const earlier = this.fields.get(name);
    if (earlier === undefined) {
      this.fields.set(name, wellFormed(value));
    } else if (name.startsWith('x-amz-meta-')) {
      this.fields.set(name, `${earlier},${wellFormed(value)}`);
    } else {
      this.#failure ??= new S3Error('InvalidArgument', 'A field of the form is repeated.', {
        fields: { ArgumentName: name },
      });
    }
  }

  /** Returns false at the end of the body. */
  async #parseMore(): Promise<boolean> {
    const input = this.#input.length > 0 ? this.#input : await this.source.next();
    if (input === undefined) return false;
    const piece = this.#state === 'file' ? input : input.subarray(0, FORM_PIECE_BYTES);
    this.#input = input.subarray(piece.length);
    // The parser has stopped if it has not taken the earlier pieces. Before the file, that is a fault of the form.
    if (this.parser.writableLength > 0 && this.#state !== 'after') throw new S3Error('MalformedPOSTRequest');
    const isOutsideFile = this.#state !== 'file';
    if (isOutsideFile) this.#otherBytes += piece.length;
    if (isOutsideFile && this.#otherBytes > FORM_BYTES_MAX) {
      throw new S3Error(
        'MaxPostPreDataLengthExceededError',
        `A form may have ${FORM_BYTES_MAX} bytes besides its file.`,
      );
    }
    this.parser.write(piece);
    // The parser's streams emit their events before the event loop continues. Its callbacks are not awaited, since bad
    // input can lose one.
    await this.clock.yield();
    if (this.#failure !== undefined) throw this.#failure;
    return true;
  }
}

/** A field in UTF-16 can hold half of a surrogate pair. */
function wellFormed(text: string): string {
  return Buffer.from(text).toString();
}
