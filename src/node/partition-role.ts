/**
 * What a node does for one partition.
 *
 *   following ──wins the leader's key──▶ starting ──▶ leading ──the plan changes, or the node stops──▶ handing over
 *       ▲                                    │           │ the lease ends, or the daemon fails               │
 *       └────────────────────────────────────┴───────────┴───────────────────────────────────────────────────┘
 *
 * While the cluster is halted, the node neither follows nor leads, and saves its replica to the stores instead.
 */
import { systemClock } from '../base/async/clock.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { KeyValueStore } from '../cluster/api/key-value.js';
import { planLeaders } from '../cluster/registry/leader-plan.js';
import { resign, type NodeSession } from '../cluster/registry/node-session.js';
import type { WatchedCluster } from '../cluster/registry/watch-cluster.js';
import type { LeaderProcess } from './leader-process.js';
import type { Presence } from './presence.js';
import type { Replica } from './replica.js';
import type { Standby } from './standby.js';

const STEP_MS = 100;
/** How long a node leaves a partition without a leader to the node that the plan names. That node may have died just now. */
const DEFER_MS = 2000;
/** A node whose replica is not current waits longer, because it needs longer to take over. */
const DEFER_BEHIND_MS = 4000;
/** A leader hands a partition over for the sake of balance only when the plan has asked for that this long. */
const SETTLE_MS = 3000;
/** After its daemon has failed, a node leaves the partition to others for a time that grows with each failure in a row. */
const REST_MS = { first: 1000, factor: 4, max: 600_000 } as const;
/** It rests only this long before it may take a partition that has no leader. No working leader hands over to it until the rest ends. */
const VACANT_REST_MS_MAX = 30_000;
/** A daemon that served this long ends a series of failures. */
const STABLE_MS = 60_000;

export interface RoleOptions {
  readonly partition: number;
  readonly pool: string;
  /** The name of this node. */
  readonly self: string;
  readonly kv: KeyValueStore;
  readonly view: WatchedCluster;
  readonly presence: Pick<Presence, 'session'>;
  readonly replica: Replica;
  readonly standby: Pick<Standby, 'take'>;
  readonly log: Log;
}

interface Term {
  readonly session: NodeSession;
  readonly revision: number;
}

export class PartitionRole {
  readonly #options: RoleOptions;
  readonly #running: Promise<void>;
  #stopping = false;
  #leads = false;
  #serves = false;
  #restMs = 0;
  #failedMs = -Infinity;
  #failure: string | undefined;
  /** Why etcd refused the last campaign. */
  #refusal: OperatingError | undefined;

  constructor(options: RoleOptions) {
    this.#options = options;
    this.#running = this.#run();
  }

  /** The partition's daemon runs on this node, and accepts connections. */
  get serves(): boolean {
    return this.#serves;
  }

  /** Another node holds the partition's lease, or none does. */
  get follows(): boolean {
    return !this.#leads;
  }

  /** The node leads the partition or could take it over at once, and is willing to. */
  get upToDate(): boolean {
    return !this.#stopping && (this.#leads || (this.#options.replica.caughtUp && this.#hasRested(this.#restMs)));
  }

  /** Why the partition's daemon last failed on this node, or why the node cannot follow the log. */
  get failure(): string | undefined {
    return this.#serves ? undefined : (this.#options.replica.failure ?? (this.#hasRested(this.#restMs) ? undefined : this.#failure));
  }

  /** Why the partition has not got this node as its leader. */
  get obstacle(): OperatingError | undefined {
    const failure = this.#failure ?? this.#options.replica.failure;
    return this.#refusal ?? (failure === undefined ? undefined : new OperatingError('EIO', `on this node, ${failure}`));
  }

  /** The cluster is halted, and the stores have everything that this node's replica holds. */
  get halted(): boolean {
    return this.#options.replica.saved;
  }

  /** Hands the partition over if this node leads it, and stops following it. */
  stop(): Promise<void> {
    this.#stopping = true;
    return this.#running;
  }

  #hasRested(restMs: number): boolean {
    return systemClock.monotonicMs() >= this.#failedMs + restMs;
  }

  async #run(): Promise<void> {
    const { replica, view } = this.#options;
    while (!this.#stopping) {
      if (view.halted) {
        await this.#halt();
        continue;
      }
      replica.follow();
      const term = await this.#awaitTerm();
      this.#leads = term !== undefined;
      await replica.release();
      if (term !== undefined) await this.#lead(term);
      this.#leads = false;
    }
  }

  async #halt(): Promise<void> {
    const { replica, view } = this.#options;
    replica.save();
    while (view.halted && !this.#stopping) await systemClock.sleep(STEP_MS);
    await replica.release();
  }

  /** Resolves when this node has won the partition, or with undefined when it stops or the cluster is halted. */
  async #awaitTerm(): Promise<Term | undefined> {
    const { partition, self, kv, view, presence, replica } = this.#options;
    for (let vacantMs = 0; !this.#stopping && !view.halted; await systemClock.sleep(STEP_MS)) {
      const { session } = presence;
      const leader = view.registry.leaders.get(partition);
      vacantMs = leader === undefined ? vacantMs + STEP_MS : 0;
      if (session === undefined || view.failure !== undefined) continue;
      // An earlier process of this node left the key, or the answer to a campaign was lost.
      if (leader?.node === self) await resign(kv, partition, leader.revision).catch(ignoreFailure);
      if (leader !== undefined || !this.#hasRested(Math.min(this.#restMs, VACANT_REST_MS_MAX))) continue;
      if (planLeaders(view.registry)[partition] !== self && vacantMs < (replica.caughtUp ? DEFER_MS : DEFER_BEHIND_MS)) continue;
      const outcome = await session.campaign(partition).catch(asOperatingError);
      this.#refusal = outcome instanceof OperatingError ? outcome : undefined;
      if (typeof outcome === 'number') return { session, revision: outcome };
    }
    return undefined;
  }

  async #lead(term: Term): Promise<void> {
    const { partition, kv, view, log } = this.#options;
    const startMs = systemClock.monotonicMs();
    log('info', `this node takes the lead of partition ${partition}`);
    const failure = await this.#runDaemon(term).catch((thrown: unknown) => asOperatingError(thrown).message);
    this.#serves = false;
    if (failure === undefined) log('info', `this node has handed partition ${partition} over`);
    else log('error', `this node no longer leads partition ${partition}: ${failure}`);
    if (failure === undefined || systemClock.monotonicMs() - startMs > STABLE_MS) this.#restMs = 0;
    if (failure !== undefined && !term.session.ended.aborted) {
      this.#restMs = Math.min(REST_MS.max, Math.max(REST_MS.first, REST_MS.factor * this.#restMs));
      this.#failedMs = systemClock.monotonicMs();
    }
    this.#failure = failure;
    await resign(kv, partition, term.revision).catch(ignoreFailure);
    await view.refresh();
  }

  /** Resolves when the daemon has ended, with the cause unless it stopped cleanly. */
  async #runDaemon({ session, revision }: Term): Promise<string | undefined> {
    const { pool, standby } = this.#options;
    const leaseEnded = 'its lease has ended';
    if (session.ended.aborted) return leaseEnded;
    const daemon = standby.take();
    daemon.assign({ pool, revision });
    const kill = (): void => daemon.kill();
    session.ended.addEventListener('abort', kill);
    const over = new AbortController();
    const supervising = this.#supervise({ session, revision }, daemon, over.signal);
    const failure = await daemon.ended;
    this.#serves = false;
    over.abort();
    session.ended.removeEventListener('abort', kill);
    await supervising;
    if (daemon.reopens) return this.#stopping ? undefined : this.#runDaemon({ session, revision });
    return hasEnded(session) ? leaseEnded : failure;
  }

  /** Tells the other nodes when the daemon serves, and stops it when another node should lead. */
  async #supervise({ session, revision }: Term, daemon: LeaderProcess, over: AbortSignal): Promise<void> {
    const { partition, self, view } = this.#options;
    void daemon.started.then((started) => (this.#serves = started && !over.aborted));
    for (let [published, unwantedMs] = [false, 0]; !over.aborted; await systemClock.sleep(STEP_MS)) {
      if (!this.#serves) {
        if (this.#stopping) daemon.kill();
        continue;
      }
      published ||= (await session.publish(partition, revision, daemon.pid).then(() => true, ignoreFailure)) ?? false;
      const planned = planLeaders(view.registry)[partition] ?? self;
      unwantedMs = planned === self || !view.registry.alive.get(self)?.upToDate.includes(partition) ? 0 : unwantedMs + STEP_MS;
      // The next leader could not take the partition, because a full etcd refuses that as it has refused the announcement.
      if (!published) unwantedMs = 0;
      if (this.#stopping || unwantedMs >= (planned === view.registry.preferred.get(partition) ? STEP_MS : SETTLE_MS)) {
        daemon.stop();
        return;
      }
    }
  }
}

const hasEnded = (session: NodeSession): boolean => session.ended.aborted;
