/**
 * Frees space on the voters once the log has been idle for a while: unused pages of the durable replicas, the spare log
 * file, and large log files. A busy log keeps that space because it will use it again. `LogUpkeep` owns the cleaner.
 */
import type { Cancel } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { LOG_PREALLOCATE_BYTES, REPLICA_INTERVAL_MS } from '../limits.js';
import type { MaintainedLog } from './voter-audit.js';
import type { VoterLink } from './voter-link.js';

/** By then the replicas have been fed in any case, so cleaning up costs no extra batch. */
const IDLE_MS = REPLICA_INTERVAL_MS + 1000;
/** A smaller log file stays: it has space prepared for the next appends, and a new one would soon be as large. */
const IDLE_LOG_BYTES_MAX = 4 * MiB;

export class IdleCleaner {
  readonly #log: MaintainedLog;
  #changedMs = 0;
  #cancel: Cancel | undefined;
  #cleaning = false;
  #stopped = false;

  constructor(log: MaintainedLog) {
    this.#log = log;
  }

  /** Restarts the idle period. Called when a voter has synced more entries or changed its state. */
  changed(): void {
    this.#changedMs = this.#log.clock.monotonicMs();
    this.#arm(IDLE_MS);
  }

  stop(): void {
    this.#stopped = true;
    this.#cancel?.();
  }

  /**
   * Starts new log files so that the logs can be trimmed to almost nothing, which leaves little for the next start to
   * read. Called during close, when the replicas are up to date.
   */
  async shortenLogs(): Promise<void> {
    await Promise.all(this.#log.voters.all.map(startSmallFile));
  }

  #arm(ms: number): void {
    if (this.#cancel !== undefined || this.#stopped) return;
    const { clock } = this.#log;
    this.#cancel = clock.after(ms, () => {
      this.#cancel = undefined;
      const leftMs = this.#changedMs + IDLE_MS - clock.monotonicMs();
      if (leftMs >= 1) this.#arm(leftMs);
      else if (this.#cleaning) this.#arm(IDLE_MS);
      else void this.#clean();
    });
  }

  async #clean(): Promise<void> {
    const { voters, headPosition, feedAndTrim } = this.#log;
    const position = headPosition();
    const idle = (): boolean => !this.#stopped && headPosition() === position;
    const each = (step: (link: VoterLink) => Promise<void>): Promise<unknown> =>
      Promise.all(voters.all.map((link) => (idle() && link.online ? step(link) : Promise.resolve())));
    this.#cleaning = true;
    try {
      // The spare file goes first: on a full disk the other steps need its space.
      await each(removeSpare);
      if (idle()) await feedAndTrim();
      await each(async (link) => {
        while (idle() && (await link.shrinkReplica()));
        if (idle()) await startSmallFile(link);
      });
      if (idle()) await feedAndTrim();
      await each(removeSpare);
    } finally {
      this.#cleaning = false;
    }
  }
}

async function removeSpare(link: VoterLink): Promise<void> {
  // A trim that is under way may be about to leave one.
  await link.settled();
  if (link.current?.writer.hasSpare === true) await link.withWriter((writer) => writer.removeSpare());
}

/**
 * Starts a new log file, so that the large one can be trimmed. Without room for it the voter would go offline, so the
 * old one stays then.
 */
async function startSmallFile(link: VoterLink): Promise<void> {
  const voter = link.current;
  if (voter === undefined || voter.writer.fileBytes <= IDLE_LOG_BYTES_MAX) return;
  try {
    if ((await voter.disk.capacity()).freeBytes < 2 * LOG_PREALLOCATE_BYTES) return;
  } catch (error) {
    // The disk's probe reports what is wrong with it.
    if (error instanceof OperatingError) return;
    throw error;
  }
  await link.withWriter((writer) => writer.startNewFile());
}
