/** The interface of the place that a backup goes to, which is another machine's pool or a store. */
import type { Buffer } from 'node:buffer';
import type { Random } from '../../base/async/clock.js';
import type { Transfer } from '../../index/schema/replica-rows.js';
import type { Incoming, KeptState, Outgoing } from '../../namespace/api/replicas.js';
import type { Schedule } from '../jobs/snapshot-schedule.js';
import type { CheckResult, PointReport } from './results.js';
import type { Work } from './site.js';

export interface TargetOptions extends Work {
  readonly random: Random;
  /** In bytes for each second. */
  readonly limit?: number | undefined;
}

export interface Delivery {
  readonly transfer: Transfer;
  readonly accounts: Buffer | undefined;
  /** What the pool defines outside the tree's rows, such as quotas and classes. */
  readonly definitions?: Buffer | undefined;
  /** The directory was promoted after it received the base, so the target may become its replica. */
  readonly isReturn: boolean;
  readonly force: boolean;
  /** Without it, nothing expires. */
  readonly keep: Schedule | undefined;
  readonly expiresOthers: boolean;
}

export interface Delivered {
  /** The number of points that have expired. */
  readonly expired: number;
  readonly notes: readonly string[];
}

export interface Download {
  readonly outgoing: Outgoing;
  /** Call it after the changes have ended. */
  accounts(): Promise<Buffer | undefined>;
  /** Those of the `Delivery`. A point of an earlier release has none. */
  readonly definitions?: Buffer | undefined;
}

/** Calls must not overlap. */
export interface Target {
  readonly sentBytes: number;
  /** Returns the points in time, oldest first. */
  points(): Promise<PointReport[]>;
  /**
   * Returns the state that the next transfer can continue from, and the transfer that was interrupted.
   * @param states those of the sending directory
   * @param own those of them that the backup's own snapshots hold
   */
  standing(
    states: readonly KeptState[],
    own: readonly KeptState[],
    force: boolean,
  ): Promise<{ readonly base: KeptState | undefined; readonly interrupted: Transfer | undefined }>;
  incoming(delivery: Delivery): Promise<Incoming<Delivered>>;
  /** Follows a transfer, also one that has found the target full. */
  expire(delivery: Delivery): Promise<Delivered>;
  /** @param path lies within the point's tree */
  download(point: PointReport, path: readonly string[], withAccounts: boolean): Promise<Download>;
  check(how: { readonly latest: boolean; readonly quick: boolean }): Promise<CheckResult & { readonly isNewestDamaged: boolean }>;
  /** It never rejects. */
  close(): Promise<void>;
}
