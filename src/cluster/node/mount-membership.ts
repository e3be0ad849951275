/**
 * Tells a mount whether its machine is still a node. A recovery creates a registry that lacks each node until it has
 * joined again, so a node counts as removed only if the same registry has listed it before.
 */
import { OperatingError } from '../../base/errors.js';
import type { ClusterSettings } from '../../pool/config/cluster-settings.js';
import type { WatchedCluster } from '../registry/watch-cluster.js';

export class MountMembership {
  /** The revision that created the last registry with this node. */
  #listedIn: number;
  #secret: Uint8Array;

  constructor(
    private readonly view: Pick<WatchedCluster, 'registry' | 'secret'>,
    private readonly cluster: ClusterSettings,
  ) {
    this.#listedIn = view.registry.createRevision;
    this.#secret = view.secret;
  }

  /** A mount on a machine that has left the cluster does not adopt the cluster's next secret. */
  get secret(): Uint8Array {
    if (this.#isListed()) this.#adoptRegistry();
    return this.#secret;
  }

  /** @throws OperatingError EPERM if the node was removed */
  check(): void {
    if (this.#isListed()) {
      this.#adoptRegistry();
    } else if (this.#listedIn === this.view.registry.createRevision) {
      throw new OperatingError('EPERM', `this machine is no longer a node of cluster "${this.cluster.name}"`);
    }
  }

  #isListed(): boolean {
    const { name, id } = this.cluster.node;
    return this.view.registry.nodes.get(name)?.id === id;
  }

  #adoptRegistry(): void {
    this.#listedIn = this.view.registry.createRevision;
    this.#secret = this.view.secret;
  }
}
