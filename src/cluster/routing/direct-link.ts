/**
 * Connects one request with a transfer worker of this node. The router only copies bytes, and understands none of the
 * calls.
 */
import type { Socket } from 'node:net';
import { HOP_HEADERS } from '../../frontend/s3/http/hop.js';
import { LeaderConnection, type ResponseHead } from './leader-connection.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** The two connections between the router and a transfer worker for one request. */
export interface TransferSockets {
  /** Carries the calls between the leader and the worker. */
  readonly control: Socket;
  /** Carries the client's body. */
  readonly body: Socket;
}

/** Opens direct transfers through this node's transfer workers. */
export interface DirectTransfers {
  /** Returns true if the leader of this partition should be offered a direct transfer now. */
  offers(partition: number): boolean;
  /** @param skipBytes the start of a download that the client has already @throws OperatingError */
  open(skipBytes: number): Promise<TransferSockets>;
}

export class DirectLink {
  readonly body: LeaderConnection;
  readonly #control: Socket;

  constructor(
    private readonly leader: LeaderConnection,
    { control, body }: TransferSockets,
  ) {
    this.body = new LeaderConnection(body, leader.partition, '');
    this.#control = control.on('data', (data: Buffer) => void leader.write(data)).on('close', this.#workerLost);
  }

  readonly #workerLost = (): void => this.leader.close();

  /** Passes on the bytes that an interim response announces. @throws OperatingError */
  async relay(head: ResponseHead): Promise<void> {
    for (let leftBytes = Number(head.headers.get(HOP_HEADERS.direct)?.value); leftBytes > 0;) {
      const data = await this.leader.read(leftBytes);
      leftBytes -= data.length;
      this.#control.write(data);
    }
  }

  /**
   * Relays the calls of a download until the leader closes its connection. The worker then closes `body`, which can be
   * read to its end.
   */
  follow(): void {
    const relayAll = async (): Promise<void> => {
      for (;;) await this.relay(await this.leader.readHead());
    };
    void relayAll()
      .catch(ignoreDisconnect)
      .then(() => this.#control.destroy());
  }

  /** Runs `send` if the worker asks for the body of an upload. */
  async upload(send: (worker: LeaderConnection) => Promise<void>): Promise<void> {
    const { body } = this;
    const goAhead = await body.read(1).catch(ignoreDisconnect);
    if (goAhead === undefined || body.socket.destroyed) return;
    await send(body);
    body.socket.end();
  }

  /** Ends an upload. The leader's response can still be read. */
  close(): void {
    this.#control.off('close', this.#workerLost).destroy();
    this.body.close();
  }
}
