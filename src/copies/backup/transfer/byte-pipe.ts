/** A bounded queue of bytes with one reader. It does not copy them, and a failure wakes both ends at once. */
import { Buffer } from 'node:buffer';
import type { Readable, Writable } from 'node:stream';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** A writer waits above this size. It lets both ends work on a frame of a stream at the same time. */
const PIPE_BYTES = 2 * MiB;

/** Whether a value is an array of buffers. */
export const isPieces = (value: unknown): value is Buffer[] =>
  Array.isArray(value) && value.every((each) => Buffer.isBuffer(each));

export class BytePipe {
  #pieces: Buffer[] = [];
  #bytes = 0;
  #hasEnded = false;
  #failure: OperatingError | undefined;
  readonly #listeners = new Set<() => void>();

  get bytes(): number {
    return this.#bytes;
  }

  get isFull(): boolean {
    return this.#bytes >= PIPE_BYTES;
  }

  /** Nothing is left to read, and nothing will follow. */
  get isDone(): boolean {
    return this.#hasEnded && this.#bytes === 0;
  }

  /** Calls `listener` after each change, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #notifyListeners(): void {
    for (const listener of [...this.#listeners]) listener();
  }

  #nextChange(): Promise<void> {
    return new Promise((resolve) => {
      const stop = this.watch(() => {
        stop();
        resolve();
      });
    });
  }

  /** Adds the pieces at once. The caller must not add more while the pipe is full. */
  push(pieces: readonly Buffer[]): void {
    if (this.#hasEnded) return;
    for (const piece of pieces.filter(({ length }) => length > 0)) {
      this.#pieces.push(piece);
      this.#bytes += piece.length;
    }
    this.#notifyListeners();
  }

  /** Adds the pieces, and waits for room. @throws the pipe's failure */
  async write(pieces: readonly Buffer[]): Promise<void> {
    this.push(pieces);
    while (this.isFull && !this.#hasEnded) await this.#nextChange();
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** @param failure the reader gets it after the bytes that are left */
  end(failure?: OperatingError): void {
    if (!this.#hasEnded) {
      this.#hasEnded = true;
      this.#failure = failure;
    }
    this.#notifyListeners();
  }

  /** Drops what is left. */
  fail(failure: OperatingError): void {
    this.#pieces = [];
    this.#bytes = 0;
    this.#hasEnded = true;
    this.#failure = this.#failure ?? failure;
    this.#notifyListeners();
  }

  /** Removes and returns what is there, up to a size. */
  take(bytesMax: number): Buffer[] {
    const taken: Buffer[] = [];
    for (let piece = this.#pieces[0], left = bytesMax; piece !== undefined && left > 0; piece = this.#pieces[0]) {
      const part = piece.subarray(0, left);
      if (part.length === piece.length) this.#pieces.shift();
      else this.#pieces[0] = piece.subarray(left);
      taken.push(part);
      left -= part.length;
      this.#bytes -= part.length;
    }
    if (taken.length > 0) this.#notifyListeners();
    return taken;
  }

  async next(bytesMax = Infinity): Promise<IteratorResult<Buffer, undefined>> {
    while (this.#bytes === 0 && !this.#hasEnded) await this.#nextChange();
    const [value] = this.take(Math.min(bytesMax, this.#pieces[0]?.length ?? 0));
    if (value !== undefined) return { value };
    if (this.#failure !== undefined) throw this.#failure;
    return { done: true, value };
  }

  /** Copies a stream into the pipe, and resolves with the error that has ended it, if any. It leaves the pipe open. */
  async fill(source: Readable): Promise<OperatingError | undefined> {
    try {
      for await (const piece of source as AsyncIterable<Buffer>) await this.write([piece]);
      return undefined;
    } catch (thrown) {
      return asOperatingError(thrown);
    }
  }

  /** Copies the pipe to a stream, until either has ended. */
  async drain(sink: Writable): Promise<void> {
    sink.on('error', ignoreReportedElsewhere);
    while (sink.writable) {
      const next = await this.next().catch(ignoreReportedElsewhere);
      if (next === undefined || next.done === true) break;
      await writeToStream(sink, [next.value, ...this.take(PIPE_BYTES / 2)]).catch(ignoreReportedElsewhere);
    }
    sink.end();
  }
}

/** Resolves when the stream has passed the pieces on. @throws OperatingError */
export function writeToStream(sink: Writable, pieces: readonly Buffer[]): Promise<void> {
  return new Promise((resolve, reject) => {
    sink.cork();
    for (const piece of pieces.slice(0, -1)) sink.write(piece);
    sink.write(pieces.at(-1) ?? '', (error) => (error ? reject(asOperatingError(error)) : resolve()));
    sink.uncork();
  });
}
