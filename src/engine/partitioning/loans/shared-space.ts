/**
 * The partitions of a cluster share their stores, so a write in one of them can use the space that any other reclaims
 * (I18).
 */
import { orElse } from '../../../base/errors.js';
import type { LoanPeerLink, LoanDependencies } from './dependencies.js';

/**
 * After the other partitions had no space to reclaim, writes to a full cluster fail for this long without asking them
 * again.
 */
const RECLAIM_ELSEWHERE_PAUSE_MS = 1000;

export class SharedSpace {
  #notBeforeMs = -Infinity;

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
  ) {}

  /** See `LoanService.reclaim`. The caller has found no room, whatever this partition's last measurement says. */
  async reclaimHere(): Promise<boolean> {
    const { space, readOnly } = this.dependencies;
    if (readOnly) return false;
    await space.refresh(true);
    return space.reclaimOwn({ bytes: Math.max(0, space.blobRoomOf(undefined)) + 1, storageClass: undefined });
  }

  /**
   * Resolves with true if another partition has gained space. One that has no leader, or runs an earlier release, has
   * gained none.
   */
  async reclaimElsewhere(): Promise<boolean> {
    const { link, dependencies } = this;
    if (!link.isConnected || dependencies.clock.monotonicMs() < this.#notBeforeMs) return false;
    const gains = await Promise.all(
      link.others.map((partition) => link.call(partition, 'reclaim', undefined).catch(orElse(false))),
    );
    if (!gains.includes(true)) this.#notBeforeMs = dependencies.clock.monotonicMs() + RECLAIM_ELSEWHERE_PAUSE_MS;
    return gains.includes(true);
  }
}
