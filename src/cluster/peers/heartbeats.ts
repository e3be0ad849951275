/** Listens to the heartbeats of other nodes. They only tell when it is worth asking etcd about a node's lease. */
import type { Socket } from 'node:net';
import type { Cancel } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { NodeAddress } from '../api/cluster-view.js';
import type { Peers } from './peers.js';
import { HEARTBEAT_SERVICE } from './wire.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

interface Link {
  socket?: Socket;
  heardMs: number;
  askedMs: number;
}

export class Heartbeats {
  readonly #links = new Map<string, Link>();
  readonly #stopPruning: Cancel;

  /** @param patienceMs a connection that is silent or unneeded for this long is dropped, and may be tried again */
  constructor(
    private readonly peers: Pick<Peers, 'toNode' | 'clock'>,
    patienceMs: number,
  ) {
    const { clock } = peers;
    this.#stopPruning = repeatEvery(clock, patienceMs, () => this.#dropBefore(clock.monotonicMs() - patienceMs));
  }

  /** Returns the time since the node's last heartbeat, or undefined without a connection. */
  silenceMs(node: NodeAddress): number | undefined {
    const nowMs = this.peers.clock.monotonicMs();
    const link = this.#links.get(node.name);
    if (link === undefined) {
      this.#open(node, { heardMs: nowMs, askedMs: nowMs }).catch(ignoreUntilRetry);
      return undefined;
    }
    link.askedMs = nowMs;
    return link.socket?.destroyed === false ? nowMs - link.heardMs : undefined;
  }

  close(): void {
    this.#stopPruning();
    this.#dropBefore(Infinity);
  }

  async #open(node: NodeAddress, link: Link): Promise<void> {
    this.#links.set(node.name, link);
    const socket = await this.peers.toNode(node, HEARTBEAT_SERVICE);
    if (this.#links.get(node.name) !== link) socket.destroy();
    link.socket = socket;
    link.heardMs = this.peers.clock.monotonicMs();
    socket.on('data', () => (link.heardMs = this.peers.clock.monotonicMs())).resume();
  }

  #dropBefore(limitMs: number): void {
    for (const [name, { socket, heardMs, askedMs }] of this.#links) {
      if (Math.min(heardMs, askedMs) >= limitMs) continue;
      socket?.destroy();
      this.#links.delete(name);
    }
  }
}
