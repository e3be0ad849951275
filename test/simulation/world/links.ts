/** Simulates a TCP connection, which delivers data in order after a random delay in virtual time. */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { Random } from '../../../src/base/async/clock.js';
import type { VirtualTime } from './virtual-time.js';

const DELAY_MS_MAX = 20;

export class Link {
  readonly client = this.#createEnd(() => this.server);
  readonly server = this.#createEnd(() => this.client);
  /** Nothing arrives while this is true, and neither side learns of it. */
  isSilent = false;

  constructor(
    private readonly time: VirtualTime,
    private readonly random: Random,
  ) {}

  /** Ends the connection as the death of the server's process does, in which nothing more runs. */
  reset(): void {
    this.isSilent = true;
    this.client.destroy();
  }

  #createEnd(other: () => Socket): Socket {
    let arrivalMs = 0;
    const send = (arrive: () => void): void => {
      arrivalMs = Math.max(arrivalMs, this.time.nowMs + this.random.below(DELAY_MS_MAX));
      this.time.at(arrivalMs, () => {
        if (!this.isSilent) arrive();
      });
    };
    const end = new Duplex({
      read: () => undefined,
      write(chunk: Buffer, _encoding, done) {
        const copy = Buffer.from(chunk);
        send(() => other().push(copy));
        done();
      },
      destroy(error, done) {
        send(() => other().destroy());
        done(error);
      },
    });
    return end as Socket;
  }
}
