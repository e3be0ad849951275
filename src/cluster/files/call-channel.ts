/** One connection between a mount and a leader, on which both sides make calls. */
import type { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import * as v from 'valibot';
import type { MessageStream } from '../../base/async/message-stream.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';
import { FILE_MESSAGE_BYTES_MAX } from './limits.js';
import type { CallHeader, FileCallAnswer } from './protocol.js';

/** All calls in flight on one connection. Those that wait for recalls hold no data, and the kernel bounds them. */
const CONNECTION_CALLS_MAX = 4096;

export interface ReceivedCall {
  readonly name: string;
  readonly given: unknown[];
  readonly header: CallHeader;
}

/** Must call `reply` once, and must not throw. */
export type ServeCall = (call: ReceivedCall, reply: (answer: FileCallAnswer) => void) => void;

const changeSchema = v.object({ id: v.string(), slot: v.number(), generation: v.number() });
const headerSchema = v.object({ isLeased: v.exactOptional(v.boolean()), change: v.exactOptional(changeSchema) });
const callSchema = v.tuple([v.string(), v.array(v.unknown()), v.optional(headerSchema, {})]);
const CLOSED = 'the connection was closed';

export class CallChannel {
  /** Resolves when the socket has closed. */
  readonly closed: Promise<void>;
  readonly #waiting = new Map<number, (answer: FileCallAnswer) => void>();
  #lastCall = 0;
  #serving = 0;
  #written = Promise.resolve();

  /** @param side decides the sign of the numbers of this side's calls */
  constructor(
    readonly socket: Socket,
    private readonly messages: MessageStream,
    private readonly side: 'mount' | 'leader',
    private readonly serve: ServeCall,
  ) {
    socket.on('error', () => socket.destroy());
    this.closed = new Promise((resolve) => socket.on('close', resolve)).then(() => {
      for (const answer of this.#waiting.values()) answer({ again: CLOSED, ran: true });
      this.#waiting.clear();
    });
    void this.#receive()
      .catch(ignoreDisconnect)
      .finally(() => socket.destroy());
  }

  get isOpen(): boolean {
    return this.socket.writable;
  }

  /** The calls of this side that have no answer yet. */
  get unanswered(): number {
    return this.#waiting.size;
  }

  /**
   * Sends a call at once. It never rejects.
   * @param onAnswer is called before any later message is handled
   */
  call(
    name: string,
    given: readonly unknown[],
    header: CallHeader = {},
    onAnswer?: (answer: FileCallAnswer) => void,
  ): Promise<FileCallAnswer> {
    if (!this.isOpen) return Promise.resolve({ again: CLOSED, ran: false });
    this.#lastCall += this.side === 'mount' ? 1 : -1;
    const number = this.#lastCall;
    void this.messages.write({ call: number, payload: serialize([name, given, header]) });
    return new Promise((resolve) => {
      this.#waiting.set(number, (answer) => {
        onAnswer?.(answer);
        resolve(answer);
      });
    });
  }

  /** Returns or fails at the first message that breaks the protocol. */
  async #receive(): Promise<void> {
    const isLeader = this.side === 'leader';
    for (;;) {
      // A mount that reads no answers gets no further calls served.
      if (isLeader && this.socket.writableLength > FILE_MESSAGE_BYTES_MAX) await this.#written;
      const { call, payload } = await this.messages.read();
      if (this.socket.destroyed) return;
      const message: unknown = deserialize(payload);
      const isAnswer = isLeader ? call < 0 : call >= 0;
      if (isAnswer) {
        this.#waiting.get(call)?.(message as FileCallAnswer);
        this.#waiting.delete(call);
        continue;
      }
      const parsed = v.safeParse(callSchema, message);
      if (!parsed.success || (isLeader && this.#serving >= CONNECTION_CALLS_MAX)) return;
      const [name, given, header] = parsed.output;
      this.#serving++;
      this.serve({ name, given, header }, (answer) => {
        this.#serving--;
        this.#written = this.messages.write({ call, payload: serialize(answer) });
      });
    }
  }
}
