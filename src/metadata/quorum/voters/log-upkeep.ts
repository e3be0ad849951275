/** Connects a leading log to the audit and the idle cleaner, which maintain its voters' files. */
import { OperatingError } from '../../../base/errors.js';
import { IdleCleaner } from './idle-cleaner.js';
import type { QuorumLog, QuorumOptions } from '../api/quorum-log.js';
import { VoterAudit, type MaintainedLog } from './voter-audit.js';
import type { VoterSet } from './voter-set.js';

type LogProgress = Pick<QuorumLog, 'head' | 'writable' | 'durable' | 'durablePosition'>;

export class LogUpkeep {
  readonly audit: VoterAudit;
  readonly cleaner: IdleCleaner;
  readonly #options: QuorumOptions;
  readonly #log: LogProgress;

  /** @param trimLogs is called after the replicas have advanced */
  constructor(options: QuorumOptions, log: LogProgress, voters: VoterSet, trimLogs: () => void) {
    this.#options = options;
    this.#log = log;
    const maintained: MaintainedLog = {
      clock: options.clock,
      log: options.log,
      working: options.working,
      voters,
      headPosition: () => log.head.position,
      durable: (position) => log.durable(position),
      feedAndTrim: async () => {
        await Promise.all(voters.all.map((link) => link.feedReplica()));
        trimLogs();
      },
    };
    this.audit = new VoterAudit(maintained);
    this.cleaner = new IdleCleaner(maintained);
  }

  /**
   * Resolves when the file data of all entries up to `position` is synced. Recovery assumes this of every entry in a
   * replica (I2). Normally this waits until the log is durable, which takes a majority. If there is none, waiting could
   * last forever, because the majority may need the replica that is being copied. The data is then synced directly.
   */
  async dataSynced(position: number): Promise<void> {
    if (this.#log.writable || position <= this.#log.durablePosition) {
      await this.#log.durable(position);
    } else if (!(await this.#options.syncData())) {
      throw new OperatingError('EIO', 'the data of the latest changes could not be synced');
    }
  }
}
