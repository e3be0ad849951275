/**
 * Takes one request through the limits on load: its admission, its place in the queues, and the price of its failure.
 */
import { KiB } from '../../../base/limits.js';
import type { S3Request } from '../api/exchange.js';
import { ANONYMOUS, type RequestAdmission } from '../overload/admission.js';
import { FAILURE_DELAY_MS_MAX, QUEUE_MS } from '../overload/limits.js';
import type { Slots } from '../overload/slots.js';
import { S3Error, type S3ErrorCode } from '../protocol/errors.js';
import { STALL_MS } from '../protocol/limits.js';
import type { HttpConnection } from './connection.js';

/** Discarding this much of a body that is not authenticated counts as one failure. */
const DISCARD_BYTES_PER_FAILURE = 512 * KiB;
/** Each discarded piece counts as at least this long, since a body can consist of tiny chunks. */
const DISCARD_PIECE_BYTES_MIN = 8 * KiB;
/** Sending this much of a response counts as much as starting a request. */
const BYTES_PER_START = 512 * KiB;

/** An anonymous client gets these in the normal use of a public bucket. */
const ORDINARY: ReadonlySet<S3ErrorCode> = new Set([
  'NoSuchKey',
  'NoSuchVersion',
  'PreconditionFailed',
  'InvalidRange',
]);

/** One request's claim on the limits on load. This is unrelated to the ticket in a URL of the console. */
export class Ticket {
  /** The name under which the client's address is counted. It must not change after `admit`. */
  group: string;
  #key = ANONYMOUS;
  #admitted = false;
  #isExcused = false;
  #slots: Slots | undefined;

  constructor(
    private readonly admission: RequestAdmission,
    private readonly connection: HttpConnection,
  ) {
    this.group = connection.peer.group;
  }

  /**
   * Admits a request whose signature was verified or that has none. It returns a promise if the request has to wait.
   * @param bytes the length of the body, or Infinity
   * @throws S3Error SlowDown
   */
  admit(
    keyId: string | undefined,
    request: Pick<S3Request, 'method' | 'key' | 'query'>,
    bytes: number,
  ): Promise<void> | undefined {
    const { admission, connection } = this;
    if (keyId !== undefined) this.verify(keyId);
    admission.enter(this.group, this.#key);
    connection.streaming = true;
    this.#admitted = true;
    connection.allow(STALL_MS);
    const slots = admission.slotsFor(request, bytes);
    return slots === undefined ? admission.scheduler.take(this.#key) : this.#takeSlot(slots);
  }

  /** Notes that the request has a verified signature. */
  verify(keyId: string): void {
    this.#key = keyId;
    this.connection.verify(this.#key);
  }

  /** Makes the request count as one without a signature from now on. */
  distrust(): void {
    this.#leave();
    this.#key = ANONYMOUS;
  }

  /** Returns true if an error counts toward the budget for failures. */
  isFailure(error: S3Error): boolean {
    return this.#key === ANONYMOUS && !(this.#admitted && ORDINARY.has(error.s3Code));
  }

  /** Lets other clients and the mount run if this one has had its share of the tick. */
  sent(bytes: number): Promise<void> | undefined {
    return this.admission.scheduler.take(this.#key, bytes / BYTES_PER_START);
  }

  /** Notes that the server could not verify the signature, by its own fault. Discarding the body is then free. */
  excuse(): void {
    this.#isExcused = true;
  }

  /** Counts a discarded piece of the body. Returns false if the rest should not be read. */
  discarded(bytes: number): boolean {
    if (this.#key !== ANONYMOUS || this.#isExcused) return true;
    return (
      this.admission.failures.count(
        this.group,
        Math.max(bytes, DISCARD_PIECE_BYTES_MIN) / DISCARD_BYTES_PER_FAILURE,
      ) === 0
    );
  }

  /** Waits until a failure may be answered, and returns the error to answer with. */
  async refuse(error: S3Error): Promise<S3Error> {
    const { admission, connection } = this;
    if (this.#key !== ANONYMOUS) {
      if (!this.#admitted) await admission.scheduler.take(this.#key);
      return error;
    }
    if (!this.isFailure(error)) return error;
    this.#leave();
    const delayMs = admission.failures.count(this.group);
    if (delayMs === 0) return error;
    connection.ignoreInput();
    const state = { due: false };
    const cancel = admission.clock.after(delayMs, () => {
      state.due = true;
      connection.wake();
    });
    await this.#until(() => state.due, Infinity);
    cancel();
    return delayMs < FAILURE_DELAY_MS_MAX ? error : new S3Error('SlowDown');
  }

  /** The caller calls this in any case, after the response. */
  end(): void {
    if (this.#admitted) this.connection.served = true;
    this.#leave();
  }

  #leave(): void {
    if (this.#admitted) this.admission.leave(this.group, this.#key);
    this.#slots?.release(this.#key);
    this.#admitted = false;
    this.#slots = undefined;
  }

  async #takeSlot(slots: Slots): Promise<void> {
    const granted = (): void => {
      this.#slots = slots;
      this.connection.wake();
    };
    slots.request(this.#key, granted);
    await this.#until(() => this.#slots !== undefined, QUEUE_MS);
    if (this.#slots === undefined) {
      slots.cancel(this.#key, granted);
      throw new S3Error('SlowDown');
    }
    await this.admission.scheduler.take(this.#key);
  }

  /** Also returns when the connection has closed or the time has passed. */
  async #until(condition: () => boolean, limitMs: number): Promise<void> {
    const { connection } = this;
    connection.allow(limitMs);
    while (!condition() && !connection.closed) {
      if (await connection.wait()) break;
    }
    connection.allow(STALL_MS);
  }
}
