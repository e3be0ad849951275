/** Connects the leases with the namespace, so that every change is recalled, whichever front end has made it. */
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { Leases, MountLease } from './leases.js';

export class ChangeWatch {
  /** A transaction of a mount sets this when it commits. */
  origin: MountLease | undefined;
  #mirrorTransitions: number;
  #bucketDirectories: Ino[];

  constructor(
    private readonly namespace: PoolNamespace,
    private readonly leases: Leases,
  ) {
    const { metadataStore, objects } = namespace;
    this.#mirrorTransitions = metadataStore.mirrors.transitions;
    this.#bucketDirectories = [...metadataStore.buckets.keys()];
    metadataStore.onApplied = (change) => {
      const { origin } = this;
      this.origin = undefined;
      const formerBuckets = this.#formerBuckets().map((ino) => [ino, undefined] as const);
      const hasSwitchedMirror = metadataStore.mirrors.transitions !== this.#mirrorTransitions;
      this.#mirrorTransitions = metadataStore.mirrors.transitions;
      if (leases.all.size === 0) return;
      const names = [...change.names.values()].map(({ parent, name }) => ({ parent, name }));
      const rows = new Map([...formerBuckets, ...change.inodes]);
      if (rows.size + names.length > 0) leases.changed(rows, names, origin);
      if (hasSwitchedMirror) leases.recallEverything();
    };
    metadataStore.splitBuckets.onSplit = () => leases.recallEverything();
    objects.changes.onOutdated = () => this.#recalled();
  }

  /** The object store asks during its commit, before the recalls are sent. */
  async #recalled(): Promise<void> {
    await Promise.resolve();
    await this.leases.recalled();
  }

  /** Returns the directories that have ceased to be buckets since the last call. */
  #formerBuckets(): Ino[] {
    const { buckets } = this.namespace.metadataStore;
    if (buckets.size === this.#bucketDirectories.length) return [];
    const former = this.#bucketDirectories.filter((directory) => !buckets.has(directory));
    this.#bucketDirectories = [...buckets.keys()];
    return former;
  }
}
