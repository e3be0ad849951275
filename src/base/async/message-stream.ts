/**
 * The framing of the messages between Ostraka's processes; README.md specifies it. A stream is read only while a caller
 * waits for a message, so a slow receiver slows the sender. One caller may read at a time, and none after a failure.
 */
import { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import * as v from 'valibot';
import { OperatingError, refuse } from '../errors.js';

const headerSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ call: v.number(), bytes: v.pipe(v.number(), v.integer(), v.minValue(0)) }),
);

export interface Message {
  /** The number that an answer shares with its call. */
  readonly call: number;
  readonly payload: Buffer;
}

/**
 * Reads and writes framed messages on a stream. The methods that read throw an OperatingError: ECONNRESET at the end of
 * the stream, EMSGSIZE, or EPROTO.
 */
export class MessageStream {
  readonly #text = new StringDecoder();
  #unread: Buffer = Buffer.alloc(0);

  /** @param lengthMax bounds the characters of a line, and the bytes of a payload */
  constructor(
    private readonly stream: Duplex,
    private readonly lengthMax: number,
  ) {}

  /** Reads one line, and leaves what follows in the stream, which does not flow afterwards. */
  static async firstLine(stream: Duplex, lengthMax: number): Promise<string> {
    const messages = new MessageStream(stream, lengthMax);
    const line = await messages.readLine();
    if (messages.#unread.length > 0) stream.unshift(messages.#unread);
    return line;
  }

  async readLine(): Promise<string> {
    for (let line = ''; ;) {
      const end = (await this.peek()).indexOf('\n');
      line += this.#text.write(this.#take(end < 0 ? Infinity : end + 1));
      this.#checkLength(end < 0 ? line.length : line.length - 1);
      if (end >= 0) return line.slice(0, -1);
    }
  }

  async read(): Promise<Message> {
    const header = v.safeParse(headerSchema, await this.readLine());
    if (!header.success) refuse('EPROTO', 'the peer speaks another protocol');
    return { call: header.output.call, payload: await this.readBytes(header.output.bytes) };
  }

  /** Like `write`, it resolves when the stream has passed the message on or has closed, and never rejects. */
  writeLine(value: object, ...payload: Buffer[]): Promise<void> {
    return this.writeBytes(Buffer.from(`${JSON.stringify(value)}\n`), ...payload);
  }

  write({ call, payload }: Message): Promise<void> {
    return this.writeLine({ call, bytes: payload.length }, payload);
  }

  private writeBytes(...pieces: Buffer[]): Promise<void> {
    const { stream } = this;
    return new Promise((resolve) => {
      if (!stream.writable) return resolve();
      stream.cork();
      for (const piece of pieces.slice(0, -1)) stream.write(piece);
      stream.write(pieces.at(-1), () => resolve());
      stream.uncork();
    });
  }

  private async readBytes(bytes: number): Promise<Buffer> {
    const pieces = await this.readPieces(bytes);
    return (pieces.length === 1 ? pieces[0] : undefined) ?? Buffer.concat(pieces);
  }

  /** Returns the bytes as they have arrived, which saves a copy. */
  async readPieces(bytes: number): Promise<Buffer[]> {
    this.#checkLength(bytes);
    const pieces: Buffer[] = [];
    for (let left = bytes; left > 0; left -= pieces.at(-1)?.length ?? 0) {
      pieces.push(await this.peek().then(() => this.#take(left)));
    }
    return pieces;
  }

  /** Returns at least one byte, without consuming it. */
  private async peek(): Promise<Buffer> {
    const { stream } = this;
    while (this.#unread.length === 0) {
      const data = stream.read() as Buffer | null;
      if (data !== null) {
        this.#unread = data;
      } else if (stream.destroyed || stream.readableEnded) {
        throw new OperatingError('ECONNRESET', stream.errored?.message ?? 'the connection was closed', {
          cause: stream.errored,
        });
      } else {
        await new Promise((resolve) => {
          const wake = (): void => resolve(stream.off('readable', wake).off('end', wake).off('close', wake));
          stream.on('readable', wake).on('end', wake).on('close', wake);
        });
      }
    }
    return this.#unread;
  }

  #take(bytesMax: number): Buffer {
    const taken = this.#unread.subarray(0, bytesMax);
    this.#unread = this.#unread.subarray(taken.length);
    return taken;
  }

  #checkLength(length: number): void {
    if (length > this.lengthMax) refuse('EMSGSIZE', `a message is longer than ${this.lengthMax} bytes`);
  }
}
