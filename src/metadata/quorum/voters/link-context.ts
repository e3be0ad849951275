/** The interface through which a `VoterLink` reaches its log. */
import type { Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { LogHistory } from '../history/history.js';
import type { ReplicaHolder } from '../history/replica-holder.js';
import type { ReplicaStore, WorkingReplica } from '../api/state-machine.js';

/** The parts of the leading log that a link uses. */
export interface LinkContext<Link> {
  readonly poolId: string;
  readonly cipher?: MessageCipher | undefined;
  readonly epoch: number;
  readonly clock: Clock;
  /** The minimum time between mark updates while the voter is being written. */
  readonly markIntervalMs: number;
  readonly replicas: ReplicaStore;
  readonly working: WorkingReplica;
  /** Resolves when the file data of all entries up to this position is synced. */
  readonly dataSynced: (position: number) => Promise<void>;
  readonly history: LogHistory;
  /** The position up to which voters should write entries. */
  target(): number;
  durablePosition(): number;
  /** Whether commits are blocked until more voters return. */
  lacksMajority(): boolean;
  readonly log: Log;
  /** The most advanced usable replica, other than that of `except`. */
  bestReplica(except: Link): ReplicaHolder | undefined;
  /** Reports that a voter has synced more entries or changed its state. */
  changed(link: Link): void;
  failed(link: Link, error: OperatingError): void;
  /** Reports that another process has become the leader in this higher epoch. */
  fenced(epoch: number): void;
}
