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
  /** A removal lasts until the node is listed again, also through a recovery. */
  #isRemoved = false;

  constructor(
    private readonly view: Pick<WatchedCluster, 'registry' | 'secret' | 'onChange'>,
    private readonly cluster: ClusterSettings,
  ) {
    this.#listedIn = view.registry.createRevision;
    this.#secret = view.secret;
    view.onChange(() => this.#followRegistry());
  }

  /** A mount on a machine that has left the cluster does not adopt the cluster's next secret. */
  get secret(): Uint8Array {
    this.#followRegistry();
    return this.#secret;
  }

  /** @throws OperatingError EPERM if the node was removed */
  check(): void {
    this.#followRegistry();
    if (this.#isRemoved) {
      throw new OperatingError('EPERM', `this machine is no longer a node of cluster "${this.cluster.name}"`);
    }
  }

  #followRegistry(): void {
    const { nodes, createRevision } = this.view.registry;
    const { name, id } = this.cluster.node;
    if (nodes.get(name)?.id === id) {
      this.#listedIn = createRevision;
      this.#secret = this.view.secret;
      this.#isRemoved = false;
    } else if (this.#listedIn === createRevision) {
      this.#isRemoved = true;
    }
  }
}
