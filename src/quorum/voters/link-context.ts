/** The interface through which a `VoterLink` reaches its log. */
import type { Clock } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { History } from '../history/history.js';
import type { ReplicaHolder } from '../history/replica-holder.js';
import type { ReplicaStore, WorkingReplica } from '../api/state-machine.js';

/** What a link knows of its log. */
export interface LinkContext<Link> {
  readonly poolId: string;
  readonly epoch: number;
  readonly clock: Clock;
  /** A voter's mark is brought up so often while it is written to. */
  readonly markIntervalMs: number;
  readonly replicas: ReplicaStore;
  readonly working: WorkingReplica;
  /** Resolves when the data is synced that the entries up to this position point to. */
  readonly dataSynced: (position: number) => Promise<void>;
  readonly history: History;
  /** Up to here voters shall have the entries. */
  target(): number;
  durablePosition(): number;
  /** Nothing can be committed until voters are back. */
  lacksMajority(): boolean;
  readonly log: Log;
  /** The most advanced replica on the history beside that of `except`. */
  bestReplica(except: Link): ReplicaHolder | undefined;
  /** A voter synced more, or its state changed. */
  changed(link: Link): void;
  failed(link: Link, error: OperatingError): void;
  /** Another process leads. */
  fenced(epoch: number): void;
}
