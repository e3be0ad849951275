/**
 * The log of a pool that was opened without a majority. The working replica shows the most advanced surviving state,
 * and appends are refused. This log never becomes writable, because every layer above it would need a new epoch.
 * Instead, `worthReopening` tells the daemon when to reopen the pool.
 */
import type { Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { majorityCount } from '../../data/disk/identity/voters.js';
import { runVerification, type AuditedPart, type AuditOptions } from './api/audit.js';
import { originLogPoint } from './api/log-point.js';
import type { QuorumLog, QuorumOptions, VoterStatus } from './api/quorum-log.js';
import { acceptsWrites } from './files/write-trial.js';
import type { LogPoint } from './api/state-machine.js';

/**
 * The retry interval for failures that a trial write cannot detect. Each attempt uses up epochs, so attempts are rare.
 */
const BLIND_RETRY_MS = 10 * 60_000;

/** Why a pool was opened read-only, and what was found on its voters. */
export interface ReadOnlyState {
  readonly reason: string;
  /** The highest epoch seen. */
  readonly epoch: number;
  readonly head: LogPoint | undefined;
  readonly durablePosition: number;
  readonly voters: readonly VoterStatus[];
  /** No voter failed, so reopening is pointless until a disk returns. */
  readonly waitsForDisks: boolean;
}

export class ReadOnlyLog implements QuorumLog {
  readonly writable = false;
  readonly readOnlyReason: string;
  readonly epoch: number;
  readonly head: LogPoint;
  readonly durablePosition: number;
  readonly refusalCode = 'EROFS';
  #voters: VoterStatus[];
  readonly #clock: Clock;
  readonly #working: QuorumOptions['working'];
  readonly #disks: Map<number, Disk | undefined>;
  readonly #waitsForDisks: boolean;
  readonly #openedMs: number;
  #diskReturned = false;
  /** A majority of the voters was present at some time, but too few of them accepted a trial write. */
  #trialFailed = false;

  constructor(state: ReadOnlyState, { clock, voters, working }: Pick<QuorumOptions, 'clock' | 'voters' | 'working'>) {
    this.#working = working;
    this.#clock = clock;
    this.#disks = new Map(voters.map(({ number, disk }) => [number, disk]));
    this.#waitsForDisks = state.waitsForDisks;
    this.#openedMs = clock.monotonicMs();
    this.readOnlyReason = state.reason;
    this.epoch = state.epoch;
    this.head = state.head ?? originLogPoint;
    this.durablePosition = state.durablePosition;
    this.#voters = [...state.voters];
  }

  reserve(): undefined {
    return undefined;
  }

  append(): number {
    throw this.#error();
  }

  durable(position: number): Promise<void> {
    return position <= this.durablePosition ? Promise.resolve() : Promise.reject(this.#error());
  }

  setVoterDisk(number: number, disk: Disk | undefined): void {
    this.#disks.set(number, disk);
    this.#diskReturned ||= disk !== undefined;
    const state = disk === undefined ? 'absent' : 'behind';
    const reason = disk === undefined ? 'its disk is offline' : 'its disk is back, but the pool still has no majority';
    this.#voters = this.#voters.map((voter) => (voter.number === number ? { ...voter, state, reason } : voter));
  }

  voters(): VoterStatus[] {
    return [...this.#voters];
  }

  async worthReopening(): Promise<boolean> {
    const majority = majorityCount(this.#voters.length);
    const disks = this.#voters.flatMap(({ number, state }) =>
      state === 'broken' ? [] : (this.#disks.get(number) ?? []),
    );
    if (disks.length < majority || (this.#waitsForDisks && !this.#diskReturned)) return false;
    const writable = (await Promise.all(disks.map(acceptsWrites))).filter(Boolean).length >= majority;
    this.#trialFailed ||= !writable;
    return (
      writable &&
      (this.#diskReturned || this.#trialFailed || this.#clock.monotonicMs() - this.#openedMs > BLIND_RETRY_MS)
    );
  }

  /** Verifies only the working replica. The durable replicas are closed, and could not be repaired anyway. */
  async audit({ pause }: AuditOptions): Promise<AuditedPart[]> {
    const unverified = { state: 'unverified', message: 'the pool has no majority of its voters' } as const;
    const parts = this.#voters.flatMap(({ number }) =>
      (['replica', 'log'] as const).map((part) => ({ part, disk: number, ...unverified })),
    );
    return [
      ...parts,
      { part: 'working-replica', disk: null, ...(await runVerification(() => this.#working.verify(pause))) },
    ];
  }

  addLearner(): Promise<void> {
    return Promise.reject(this.#error());
  }

  dropLearner(): Promise<void> {
    return Promise.resolve();
  }

  changeVoters(): Promise<void> {
    return Promise.reject(this.#error());
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #error(): OperatingError {
    return new OperatingError('EROFS', 'the pool is read-only', { hint: this.readOnlyReason });
  }
}
