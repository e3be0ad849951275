/**
 * The daemon's side of the relay that reports sync(2) and syncfs(2) on kernels without SYNCFS.
 * native/fuse/sync-relay.h explains it and lists the bytes.
 */
import { connect, type Socket } from 'node:net';
import { crashOnBug } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';

const Answer = { DURABLE: 0, FAILED: 1, ENDED: 2 } as const;
const NAME_DIGITS = 5;

export class SyncRelay {
  readonly #socket: Socket;
  #hasLeft = false;

  /**
   * @param number the hexadecimal name of the relay's abstract socket
   * @param sync makes everything durable
   */
  constructor(number: number, sync: () => Promise<void>, log: Log) {
    const name = number.toString(16).padStart(NAME_DIGITS, '0');
    this.#socket = connect(`\0${name}`);
    // The relay asks again only after an answer.
    this.#socket.on('data', () => void this.#answer(sync));
    // The event "close" follows an error.
    this.#socket.on('error', () => undefined);
    this.#socket.on('close', () => {
      if (this.#hasLeft) return;
      log('error', 'ostraka-waiter has ended, so sync does not wait until the pool is mounted again');
    });
  }

  async #answer(sync: () => Promise<void>): Promise<void> {
    let answer: number = Answer.DURABLE;
    try {
      await sync();
    } catch (thrown) {
      crashOnBug(thrown);
      answer = Answer.FAILED;
    }
    if (!this.#hasLeft) this.#socket.write(Uint8Array.of(answer));
  }

  /** Leaves the relay to the next daemon, which also gets a question that is unanswered. */
  handOver(): void {
    this.#hasLeft = true;
    this.#socket.destroy();
  }

  /** Tells the relay that the connection has ended. */
  end(): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#socket.end(Uint8Array.of(Answer.ENDED));
  }
}
