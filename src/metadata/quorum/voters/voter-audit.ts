/**
 * Verifies the voters' files and the working replica of a leading log, and repairs the voters' files. Commits continue
 * during the audit, and the voters stay online.
 *
 *   durable replicas, one at a time ─▶ working replica ─▶ damaged replicas are replaced ─▶ logs, marks and promises,
 *   each repaired at once
 *
 * A damaged replica is replaced by a copy of the working replica if that is intact, and otherwise by a copy of an
 * intact durable one. A damaged log is replaced by starting a new file and feeding the replica until the old files can
 * be trimmed. Nothing is reported as repaired before it has been verified again (I8).
 */
import type { Clock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import {
  afterRepair,
  attemptRepair,
  runVerification,
  type AuditedPart,
  type AuditOptions,
  type AuditOutcome,
} from '../api/audit.js';
import { findLogDamage } from '../files/log-damage.js';
import type { QuorumOptions } from '../api/quorum-log.js';
import type { ReplicaSource, WorkingReplica } from '../api/state-machine.js';
import { VOTER_RETRY_MS } from '../limits.js';
import type { OnlineVoter, VoterLink } from './voter-link.js';
import type { VoterSet } from './voter-set.js';

/** A voter that has just failed is tried again after VOTER_RETRY_MS. The audit waits for that once. */
const RETURN_WAIT_MS = VOTER_RETRY_MS + 1000;
const RETURN_POLL_MS = 100;

/** What the audit and the idle cleaner need of the log. */
export interface MaintainedLog {
  readonly clock: Clock;
  readonly log: QuorumOptions['log'];
  readonly working: WorkingReplica;
  readonly voters: VoterSet;
  readonly headPosition: () => number;
  readonly durable: (position: number) => Promise<void>;
  /** Brings all durable replicas up to date, and then trims the logs. */
  readonly feedAndTrim: () => Promise<void>;
}

type Verify = (voter: OnlineVoter) => Promise<string | undefined>;

export class VoterAudit {
  readonly #log: MaintainedLog;
  /** Repairs run one at a time, also those of different audits. */
  readonly #repairing = new Mutex();

  constructor(log: MaintainedLog) {
    this.#log = log;
  }

  /** See `QuorumLog.audit`. */
  async run({ repair, logs, pause }: AuditOptions): Promise<AuditedPart[]> {
    const links = this.#log.voters.all.filter((link) => this.#log.voters.votes(link.number));
    const verifyReplica: Verify = ({ holder }) => holder.replica.verify(pause);
    const replicas = new Map<VoterLink, AuditOutcome>();
    for (const link of links) replicas.set(link, await this.#verify(link, verifyReplica, pause));
    const working = await runVerification(() => this.#log.working.verify(pause));
    const those = (state: AuditOutcome['state']): VoterLink[] =>
      links.filter((link) => replicas.get(link)?.state === state);
    const damaged = those('damaged');
    if (repair && damaged.length > 0) {
      const failures = await this.#repairing.enqueue(() =>
        this.#replaceReplicas(damaged, working.state === 'verified', those('verified')),
      );
      for (const [link, found] of replicas) {
        if (found.state === 'damaged') {
          replicas.set(link, afterRepair(found, await this.#verify(link, verifyReplica, pause), failures.get(link)));
        }
      }
    }
    const parts: AuditedPart[] = [...replicas].map(([link, outcome]) => ({
      part: 'replica',
      disk: link.number,
      ...outcome,
    }));
    parts.push({ part: 'working-replica', disk: null, ...working });
    if (logs) {
      for (const link of links) {
        parts.push({ part: 'log', disk: link.number, ...(await this.#auditLog(link, repair, pause)) });
      }
    }
    return parts;
  }

  /** See `QuorumLog.purge`. */
  purge(): Promise<boolean> {
    const links = this.#log.voters.all;
    const allOnline = (): boolean => links.every((link) => link.online);
    return this.#repairing.enqueue(async () => {
      for (const link of links) {
        if (!allOnline()) return false;
        await this.#renewLog(link);
        await link.shrinkReplica(true);
      }
      return allOnline();
    });
  }

  /** Verifies a part of a voter. A voter that goes offline in the meantime gets a second chance. */
  async #verify(link: VoterLink, verify: Verify, pause: AuditOptions['pause']): Promise<AuditOutcome> {
    for (let tries = 1; ; tries++) {
      const voter = await this.#online(link, pause);
      if (voter === undefined) {
        return { state: 'unverified', message: `its voter is offline: ${link.status().reason ?? 'unknown'}` };
      }
      const outcome = await runVerification(() => verify(voter));
      if (link.current?.holder === voter.holder) return outcome;
      if (tries === 2) return { state: 'unverified', message: 'its voter went offline while it was read' };
    }
  }

  /** Waits for a voter whose disk is there and that is being brought up, or is about to be. */
  async #online(link: VoterLink, pause: AuditOptions['pause']): Promise<OnlineVoter | undefined> {
    const { clock } = this.#log;
    const endMs = clock.monotonicMs() + RETURN_WAIT_MS;
    await pause(0);
    while (!link.online && link.hasDisk && (link.comingUp || clock.monotonicMs() < endMs)) {
      await clock.sleep(RETURN_POLL_MS);
      await pause(0);
    }
    return link.current;
  }

  /** Resolves with the reason for each replica that could not be replaced. */
  async #replaceReplicas(
    damaged: readonly VoterLink[],
    fromWorking: boolean,
    intact: readonly VoterLink[],
  ): Promise<Map<VoterLink, string>> {
    const { working, durable, log } = this.#log;
    const failures = new Map(damaged.map((link) => [link, 'no intact replica is left to copy']));
    const left = (): VoterLink[] => damaged.filter((link) => link.current?.holder.replica.damage !== undefined);
    const copyFrom = async (source: ReplicaSource): Promise<void> => {
      for (const link of left()) {
        log('info', `replacing the damaged replica of voter ${link.number}`);
        const failure = await attemptRepair(() => link.replaceReplica(source));
        if (failure !== undefined) failures.set(link, failure);
      }
    };
    const attempt = async (copy: () => Promise<void>): Promise<void> => {
      const failure = left().length > 0 ? await attemptRepair(copy) : undefined;
      if (failure !== undefined) {
        for (const link of left()) failures.set(link, failure);
      }
    };
    // A copy is older than the replica that it replaces by the time it is ready, so the voter's log must reach back to
    // it.
    for (const link of damaged) link.keepsLog = true;
    try {
      if (fromWorking) {
        await attempt(() =>
          working.lendCopy(async (copy) => {
            // A durable replica is never ahead of the last barrier (I4).
            await durable(copy.point.position);
            await copyFrom(copy);
          }),
        );
      }
      for (const source of intact) {
        await attempt(async () => {
          await source.feedReplica();
          const holder = source.current?.holder;
          await holder?.run(() => copyFrom(holder.replica));
        });
      }
    } finally {
      for (const link of damaged) link.keepsLog = false;
    }
    for (const link of damaged) {
      if (link.current === undefined) failures.set(link, 'the disk has gone offline');
    }
    await this.#log.feedAndTrim();
    return failures;
  }

  async #auditLog(link: VoterLink, repair: boolean, pause: AuditOptions['pause']): Promise<AuditOutcome> {
    const verify: Verify = async (voter) => {
      const damage = await findLogDamage(voter);
      voter.writer.damage = damage;
      if (damage !== undefined) voter.disk.health.checksumErrors++;
      return damage;
    };
    const found = await this.#verify(link, verify, pause);
    if (found.state !== 'damaged' || !repair) return found;
    const failure = await this.#repairing.enqueue(() => attemptRepair(() => this.#renewLog(link)));
    return afterRepair(found, await this.#verify(link, verify, pause), failure);
  }

  /** If a step fails, the voter goes offline, and bringing it up repairs its files in another way. */
  async #renewLog(link: VoterLink): Promise<void> {
    const { durable, headPosition, feedAndTrim } = this.#log;
    await link.withWriter(async (writer) => {
      await writer.rewritePromiseAndMark();
      await writer.startNewFile();
    });
    await durable(headPosition());
    await feedAndTrim();
    await link.withWriter((writer) => writer.removeSpare());
  }
}
