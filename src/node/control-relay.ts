/** Passes the control requests that a node receives on to the leaders of the partitions. */
import { isErrno, OperatingError } from '../base/errors.js';
import type { Peers } from '../cluster/peers/peers.js';
import { ControlClient } from '../admin/socket/control-client.js';
import type { Caller } from '../monitoring/audit/caller.js';
import type { ControlRequest } from '../admin/control-protocol.js';

/** A command's connection to the node. */
export interface Origin {
  /** Aborts when it closes. */
  readonly connection: AbortSignal;
  readonly caller: Caller | undefined;
}

export class ControlRelay {
  readonly #peers: Peers;
  /** A command keeps its connection to each leader, because a paged task belongs to a connection. */
  readonly #clients = new WeakMap<AbortSignal, Map<number, ControlClient>>();

  constructor(peers: Peers) {
    this.#peers = peers;
  }

  /** @throws OperatingError the leader's error; ENOTCONN if there is no leader; ECONNRESET if the leader changed during the request */
  async send(partition: number, request: ControlRequest, origin: Origin): Promise<unknown> {
    const client = await this.#clientOf(partition, origin);
    try {
      return await client.request(request);
    } catch (error) {
      if (!isErrno(error, 'ECONNRESET')) throw error;
      client.close();
      throw new OperatingError('ECONNRESET', `the leader of partition ${partition} changed before it answered`, {
        hint: 'The command may have taken effect. Check that, and run it again if necessary.',
        cause: error,
      });
    }
  }

  async #clientOf(partition: number, { connection, caller }: Origin): Promise<ControlClient> {
    const clients = this.#clients.get(connection) ?? new Map<number, ControlClient>();
    if (!this.#clients.has(connection)) {
      this.#clients.set(connection, clients);
      connection.addEventListener('abort', () => {
        for (const client of clients.values()) client.close();
      });
    }
    const known = clients.get(partition);
    const client = known?.isOpen === true ? known : ControlClient.over(await this.#peers.connect(partition, 'control', connection));
    clients.set(partition, client);
    client.caller ??= caller;
    if (connection.aborted) client.close();
    return client;
  }
}
