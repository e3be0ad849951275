/**
 * Carries the messages of a session and the bytes of its streams in frames: a kind, a length in four bytes, and the
 * content.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { type Clock, limitWait } from '../../../base/async/clock.js';
import { totalLength } from '../../../base/data/bytes.js';
import { text } from '../../../base/data/schemas.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { BytePipe } from '../transfer/byte-pipe.js';

/** No text begins with these bytes, so the greeting of a login script is recognised. */
const MESSAGE = 0xf8;
const DATA = 0xf9;
const PREFIX_BYTES = 5;
/** The largest message. It has room for the states of a pool with the most snapshots. */
const MESSAGE_BYTES_MAX = 8 * MiB;
/** How much of a login script's text an error shows. */
const QUOTED_BYTES_MAX = 80;
/**
 * Both ends send something every few seconds. A receiver must notice a sender that has lost power, or its mirror would
 * stay busy.
 */
const SILENCE_MS = 120_000;

/** The two pipes to the other machine. */
export interface SshConnection {
  readonly input: BytePipe;
  readonly output: BytePipe;
  /** Resolves when the other end has finished. It never rejects. */
  close(): Promise<void>;
}

export class SshChannel<In extends object, Out extends object> {
  sentBytes = 0;
  /** What is left of the data frame that is being read. */
  #dataLeft = 0;

  constructor(
    readonly input: BytePipe,
    readonly output: BytePipe,
    private readonly schema: v.GenericSchema<unknown, In>,
    private readonly clock: Clock,
  ) {}

  #frame(kind: number, pieces: readonly Buffer[]): Buffer[] {
    const prefix = Buffer.alloc(PREFIX_BYTES, kind);
    const bytes = totalLength(pieces);
    prefix.writeUInt32LE(bytes, 1);
    this.sentBytes += PREFIX_BYTES + bytes;
    return [prefix, ...pieces];
  }

  send(message: Out): Promise<void> {
    const payload = Buffer.from(JSON.stringify(message));
    return this.output.write(this.#frame(MESSAGE, [payload]));
  }

  /** Sends a message unless the other end has enough to read. */
  offer(message: Out): void {
    if (this.output.isFull) return;
    const payload = Buffer.from(JSON.stringify(message));
    this.output.push(this.#frame(MESSAGE, [payload]));
  }

  sendData(pieces: readonly Buffer[]): Promise<void> {
    return this.output.write(this.#frame(DATA, pieces));
  }

  /**
   * Returns a message, a piece of data, or undefined at the end.
   * @throws OperatingError EPROTO, ETIMEDOUT, ECONNRESET
   */
  async read(): Promise<In | Buffer | undefined> {
    while (this.#dataLeft === 0) {
      const kind = (await this.#next(1))?.[0];
      if (kind === undefined) return undefined;
      if (kind !== MESSAGE && kind !== DATA) this.#refuseText(kind);
      const lengthField = await this.#exactly(PREFIX_BYTES - 1);
      const bytes = lengthField.readUInt32LE();
      if (kind === DATA) this.#dataLeft = bytes;
      else if (bytes <= MESSAGE_BYTES_MAX) return this.#parse(await this.#exactly(bytes));
      else this.#refuseText(kind);
    }
    const piece = (await this.#next(this.#dataLeft)) ?? connectionLost();
    this.#dataLeft -= piece.length;
    return piece;
  }

  #refuseText(first: number): never {
    const printed = Buffer.concat([Buffer.of(first), ...this.input.take(QUOTED_BYTES_MAX)]).toString();
    const [line = ''] = printed.trim().split(/[\p{Cc}\uFFFD]/u);
    const quotation = line === '' ? '' : `: it has printed "${line}"`;
    refuse(
      'EPROTO',
      `the other machine does not speak the protocol of "ostraka backup"${quotation}`,
      'Make sure that its login scripts print nothing when ssh runs a command.',
    );
  }

  #parse(json: Buffer): In {
    const parsed = v.safeParse(v.pipe(text, v.parseJson(), this.schema), json.toString());
    return parsed.success ? parsed.output : unexpected();
  }

  async #exactly(bytes: number): Promise<Buffer> {
    const whole = Buffer.alloc(bytes);
    for (let at = 0; at < bytes;) {
      const piece = (await this.#next(bytes - at)) ?? connectionLost();
      at += piece.copy(whole, at);
    }
    return whole;
  }

  async #next(bytesMax: number): Promise<Buffer | undefined> {
    const { input, clock } = this;
    if (input.bytes > 0) return (await input.next(bytesMax)).value;
    const onSilence = (): void =>
      input.fail(
        new OperatingError('ETIMEDOUT', `the other machine has sent nothing for ${SILENCE_MS / 1000} seconds`),
      );
    const next = await input.next(bytesMax).finally(limitWait(clock, SILENCE_MS, onSilence));
    return next.value;
  }
}

export function connectionLost(): never {
  refuse('ECONNRESET', 'the other machine has closed the connection');
}

/** Throws the error for a message that the protocol does not allow at this step. */
export function unexpected(): never {
  refuse(
    'EPROTO',
    'the other machine has sent an unexpected message',
    'Install the same release of Ostraka on both machines.',
  );
}
