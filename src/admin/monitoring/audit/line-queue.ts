/**
 * Collects the lines of one kind and writes them in batches. Lines that cannot be queued or written are counted, in the
 * log as well.
 */
import { Buffer } from 'node:buffer';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { OperatingError } from '../../../base/errors.js';
import { KiB, MiB } from '../../../base/limits.js';
import type { AppendOptions, FileWriter } from './file-writer.js';
import { LINES_DROPPED, lineText, timeText, type AuditLineKind } from './line.js';
import { sealLine } from './sealed-line.js';

/** A request's line waits this long for others to join its write. */
export const BATCH_WAIT_MS = 100;
/** A write starts at once when this many bytes wait. */
const BATCH_BYTES = 128 * KiB;
/** The most bytes of one kind that wait for a write: about 10,000 lines. */
export const QUEUE_BYTES_MAX = 4 * MiB;
/** A queue's buffer that a burst has grown beyond this is not used again. */
const KEPT_BYTES_MAX = 4 * BATCH_BYTES;
/** The interval between attempts to record a loss of lines while the disk fails. */
const RETRY_MS = 5000;

export interface LineQueueOptions {
  readonly kind: AuditLineKind;
  readonly writer: Pick<FileWriter, 'append'>;
  readonly clock: Clock;
  /** Encrypts the lines of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
  /**
   * Returns the limits of the log. It is called for each batch, because the budget is a setting. With a budget of 0
   * nothing is written.
   */
  readonly limits: () => Omit<AppendOptions, 'sync'>;
  readonly failed: (failure: OperatingError) => void;
}

export class LineQueue {
  /** The number of lines that were dropped since the start. */
  dropped = 0;
  /** Why the last write failed. */
  failure: OperatingError | undefined;
  readonly #options: LineQueueOptions;
  readonly #writing = new Mutex();
  /** Lines wait as bytes. As strings they would keep alive the headers from which their fields were cut. */
  #buffer = Buffer.alloc(0);
  #bytes = 0;
  /** The buffer of the last write, for use after the next one. */
  #spare = Buffer.alloc(0);
  /** The dropped lines that no line of the log counts yet. */
  #unreported = 0;
  #unsynced = false;
  /** A write waits for the lock, and will take the lines that are added meanwhile. */
  #writeWaits = false;
  #cancelTimer: Cancel | undefined;

  constructor(options: LineQueueOptions) {
    this.#options = options;
  }

  /** @param text one line, with its line feed */
  add(text: string): void {
    if (this.#bytes >= QUEUE_BYTES_MAX) {
      this.#drop(1);
      return;
    }
    this.#append(text);
    if (this.#bytes >= BATCH_BYTES) this.#writeSoon();
    else this.#writeAfter(BATCH_WAIT_MS);
  }

  /** Resolves when the lines that were added are durable or dropped. */
  flush(): Promise<void> {
    return this.#writing.enqueue(() => this.#write(true));
  }

  #append(line: string): void {
    const { cipher, kind } = this.#options;
    const text = cipher === undefined ? line : sealLine(cipher, kind, line);
    // One unit of UTF-16 takes at most three bytes.
    const neededBytes = this.#bytes + 3 * text.length;
    if (neededBytes > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(Math.ceil(1.5 * neededBytes));
      this.#buffer.copy(larger, 0, 0, this.#bytes);
      this.#buffer = larger;
    }
    this.#bytes += this.#buffer.write(text, this.#bytes);
  }

  /** Empties the queue. The result is valid until the next call. */
  #take(): Buffer {
    const buffer = this.#buffer;
    const bytes = this.#bytes;
    this.#buffer = this.#spare;
    this.#bytes = 0;
    this.#spare = buffer.length <= KEPT_BYTES_MAX ? buffer : Buffer.alloc(0);
    return buffer.subarray(0, bytes);
  }

  #drop(lines: number): void {
    this.dropped += lines;
    this.#unreported += lines;
  }

  #writeAfter(delayMs: number): void {
    this.#cancelTimer ??= this.#options.clock.after(delayMs, () => {
      this.#cancelTimer = undefined;
      this.#writeSoon();
    });
  }

  #writeSoon(): void {
    if (this.#writeWaits) return;
    this.#writeWaits = true;
    void this.#writing.enqueue(() => {
      this.#writeWaits = false;
      return this.#write(this.#options.kind === 'admin');
    });
  }

  /** The caller holds the lock. */
  async #write(sync: boolean): Promise<void> {
    const { kind, writer, clock, limits, failed } = this.#options;
    const dropped = this.#unreported;
    const within = limits();
    this.#unreported = 0;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    if (dropped > 0) {
      this.#append(
        lineText({ time: timeText(clock.now()), kind, operation: LINES_DROPPED, result: 'failed', dropped }),
      );
    }
    const lines = this.#take();
    if (within.budgetBytes === 0) this.failure = undefined;
    if (within.budgetBytes === 0 || (lines.length === 0 && !(sync && this.#unsynced))) return;
    const { unwritten, failure } = await writer.append(lines, { ...within, sync });
    this.#unsynced = !sync || failure !== undefined;
    if (failure !== undefined && failure.code !== this.failure?.code) failed(failure);
    this.failure = failure;
    if (unwritten === 0) return;
    // The count was the last line, so it is among the unwritten ones.
    this.#drop(dropped > 0 ? unwritten - 1 : unwritten);
    this.#unreported += dropped;
    this.#writeAfter(RETRY_MS);
  }
}
