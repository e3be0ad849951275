/**
 * The synced replica of a cluster's node. A file beside it records its last full verification, and a follower renews
 * that in the background, so a node that becomes the leader need not read the whole replica. A reboot voids the record,
 * because a disk may lose writes in a power cut.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { refuse } from '../../../base/errors.js';
import type { VerificationPause } from '../../quorum/api/state-machine.js';
import { SqliteWorkingReplica, type WorkingReplicaOptions } from './sqlite-working.js';
import { ignoreAsUnknown, ignoreReportedElsewhere, ignoreUntilRetry } from '../../../base/expected-errors.js';

/** A follower verifies its replica once a week, and has another week to finish before a leader would begin again. */
const RENEW_SECONDS = 7 * 86_400;
const VALID_SECONDS = 2 * RENEW_SECONDS;
const POLL_MS = 5000;
/** A step takes 25 ms, so a follower uses at most a fifth of a processor. */
const STEP_PAUSE_MS = 100;

/** The replicas of a node share its disk, and are all due after a reboot. */
const steps = new Mutex();

export class KeptReplica extends SqliteWorkingReplica {
  /** What the verification in the background has found, and what to do about it. */
  damage: string | undefined;
  readonly #options: WorkingReplicaOptions;
  readonly #record: string;
  #stopRenewing: Cancel | undefined;

  private constructor(options: WorkingReplicaOptions) {
    super({ ...options, synced: true });
    this.#options = options;
    this.#record = join(options.directory, 'verified');
  }

  /** Works like `openWorkingReplica`. */
  static async open(options: WorkingReplicaOptions): Promise<KeptReplica> {
    const replica = new KeptReplica(options);
    await replica.open().catch(async (error: unknown) => {
      await replica.close();
      throw error;
    });
    return replica;
  }

  /** Resolves with true if the replica was found intact since the last reboot, and within this time. */
  async isVerified(seconds = VALID_SECONDS): Promise<boolean> {
    const [bootId, at] = (await readFile(this.#record, 'utf8').catch(ignoreAsUnknown))?.split(' ') ?? [];
    return bootId === this.#options.bootId && Math.abs(this.#options.clock.now().seconds - Number(at)) < seconds;
  }

  override async verify(pause: VerificationPause): Promise<string | undefined> {
    const { bootId, clock } = this.#options;
    const damage = await super.verify(pause);
    const recording =
      damage === undefined
        ? writeFile(this.#record, `${bootId} ${clock.now().seconds}`, { mode: 0o600 })
        : rm(this.#record);
    await recording.catch(ignoreReportedElsewhere);
    return damage;
  }

  /** Renews the record until the replica is closed. */
  keepVerified(): this {
    this.#stopRenewing = repeatEvery(this.#options.clock, POLL_MS, () => this.#renew().catch(ignoreUntilRetry));
    return this;
  }

  override close(): Promise<void> {
    this.#stopRenewing?.();
    this.#stopRenewing = undefined;
    return super.close();
  }

  async #renew(): Promise<void> {
    const { clock, log } = this.#options;
    const pause = async (): Promise<void> => {
      await steps.enqueue(() => clock.sleep(STEP_PAUSE_MS));
      if (this.#stopRenewing === undefined) refuse('ECANCELED', 'the replica was closed');
    };
    // A replica of epoch 0 is empty, or is being loaded.
    if ((this.point?.epoch ?? 0) === 0 || (await this.isVerified(RENEW_SECONDS))) return;
    const damage = await this.verify(pause);
    if (damage === undefined) return;
    // Only a leader checks that the checkpoint is intact before it gives up a replica.
    this.damage = `the replica is damaged: ${damage}. While another node leads, stop this one, delete ${this.#options.directory}, and start it`;
    log('error', this.damage);
    this.#stopRenewing?.();
  }
}
