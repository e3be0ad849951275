/**
 * Passes requests on to other control sockets: from a node to the leaders, and from a cluster's console to its node.
 */
import type { Origin } from '../api/operation-context.js';
import type { ControlClient } from './control-client.js';

export class ControlRelay {
  /** A caller keeps its connection for each partition, because a paged task belongs to a connection. */
  readonly #clients = new WeakMap<AbortSignal, Map<number, ControlClient>>();

  constructor(private readonly connect: (partition: number, connection: AbortSignal) => Promise<ControlClient>) {}

  /**
   * Returns the client that carries the requests of `origin`. It is closed with that connection.
   * @throws as `connect` does
   */
  async clientOf(partition: number, { connection, caller }: Origin): Promise<ControlClient> {
    const clients = this.#clients.get(connection) ?? new Map<number, ControlClient>();
    if (!this.#clients.has(connection)) {
      this.#clients.set(connection, clients);
      connection.addEventListener('abort', () => {
        for (const client of clients.values()) client.close();
      });
    }

    const known = clients.get(partition);
    const client = known?.isOpen === true ? known : await this.connect(partition, connection);
    clients.set(partition, client);
    client.caller ??= caller;
    if (connection.aborted) client.close();
    return client;
  }
}
