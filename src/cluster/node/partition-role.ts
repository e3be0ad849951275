/**
 * What a node does for one partition.
 *
 *   following ──wins the leader's key──▶ starting ──▶ leading ──the plan changes, or the node stops──▶ handing over
 *       ▲                                    │           │ the lease ends, or the daemon fails               │
 *       └────────────────────────────────────┴───────────┴───────────────────────────────────────────────────┘
 *
 * A node without a replica waits until it should hold one, or until the holders leave the partition without a leader.
 * It deletes the replica once others have relieved it. While the cluster is halted, the node neither follows nor leads,
 * and saves its replica to the stores.
 */
import { repeatEvery } from '../../base/async/repeat-every.js';
import { ConditionVariable } from '../../base/async/waiting.js';
import type { NodeDependencies } from './partition/node-dependencies.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { planLeaders } from '../registry/leader-plan.js';
import { resign, type NodeSession } from '../registry/node-session.js';
import { listReplicaHolders, isRelieved, isUpToDate, lineOfSuccession } from '../registry/replica-plan.js';
import type { LeaderProcess } from './leader-process.js';
import type { Presence } from './presence.js';
import type { Replica } from './replica.js';
import type { Standby } from './standby.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

const STEP_MS = 100;
/** While nothing is about to change, a role wakes when the registry changes, and otherwise this often. */
const IDLE_STEP_MS = 1000;
/**
 * How long a node leaves a partition without a leader to the node that the plan names. That node may have died just
 * now.
 */
const DEFER_MS = 2000;
/** A node whose replica is not current waits longer, because it needs longer to take over. */
const DEFER_BEHIND_MS = 4000;
/**
 * A node without a replica lets each node before it in the line of succession try, for this time and then for twice as
 * long each.
 */
const STAND_IN_MS = 4000;
/** A leader hands a partition over for the sake of balance only when the plan has asked for that this long. */
const SETTLE_MS = 3000;
/**
 * After its daemon has failed, a node leaves the partition to others for a time that grows with each failure in a row.
 */
const REST_MS = { first: 1000, factor: 4, max: 600_000 } as const;
/**
 * The longest that a node rests after a failure before it may take a partition that has no leader. No working leader
 * hands over to the node until the rest ends.
 */
const VACANT_REST_MS_MAX = 30_000;
/** A daemon that served this long ends a series of failures. */
const STABLE_MS = 60_000;

export interface RoleOptions extends Pick<NodeDependencies, 'kv' | 'view' | 'log'> {
  readonly partition: number;
  readonly pool: string;
  /** The name of this node. */
  readonly self: string;
  readonly presence: Pick<Presence, 'session'>;
  readonly replica: Replica;
  readonly standby: Pick<Standby, 'take'>;
  readonly disk: { readonly full: boolean };
  /** The node has the capacity to load a replica in place of its holders. */
  readonly mayStandIn: () => boolean;
}

interface Term {
  readonly session: NodeSession;
  readonly revision: number;
}

export class PartitionRole {
  readonly #options: RoleOptions;
  readonly #running: Promise<void>;
  readonly #changed = new ConditionVariable();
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
    if (this.#stopping || this.#isRelieved || this.#options.disk.full) return false;
    return this.#leads || (this.#options.replica.caughtUp && this.#hasRested(this.#restMs));
  }

  get hasReplica(): boolean {
    return this.#options.replica.exists;
  }

  /** The node is loading a replica although it is not one of the holders. */
  get loadsAsStandIn(): boolean {
    const { exists, caughtUp, failure } = this.#options.replica;
    return exists && !caughtUp && failure === undefined && !this.#leads && !this.#isHolder;
  }

  /** Why the partition's daemon last failed on this node, or why the node cannot follow the log. */
  get failure(): string | undefined {
    if (this.#serves) return undefined;
    const { failure } = this.#options.replica;
    if (failure !== undefined) return failure;
    return this.#hasRested(this.#restMs) ? undefined : this.#failure;
  }

  /** Why the partition has not got this node as its leader. */
  get obstacle(): OperatingError | undefined {
    if (this.#refusal !== undefined) return this.#refusal;
    const failure = this.#failure ?? this.#options.replica.failure;
    return failure === undefined ? undefined : new OperatingError('EIO', `on this node, ${failure}`);
  }

  /** The cluster is halted, and the stores have everything that this node's replica holds. */
  get halted(): boolean {
    return this.#options.replica.saved;
  }

  /** Hands the partition over if this node leads it, and stops following it. */
  stop(): Promise<void> {
    this.#stopping = true;
    this.#changed.notify();
    return this.#running;
  }

  get #isHolder(): boolean {
    const { view, partition, self } = this.#options;
    return listReplicaHolders(view.registry, partition).includes(self);
  }

  get #isRelieved(): boolean {
    const { view, partition, self } = this.#options;
    return isRelieved(view.registry, self, partition);
  }

  /** The replica may be deleted: this node is relieved, and another one serves the partition. */
  get #isUnneeded(): boolean {
    const { view, partition, self } = this.#options;
    if (!this.#isRelieved || view.failure !== undefined) return false;
    const leader = view.leaderOf(partition);
    return leader !== undefined && leader.name !== self;
  }

  get #isActive(): boolean {
    return !this.#stopping && !this.#options.view.halted;
  }

  #hasRested(restMs: number): boolean {
    return systemClock.monotonicMs() >= this.#failedMs + restMs;
  }

  async #run(): Promise<void> {
    const { replica, view } = this.#options;
    const wake = (): void => this.#changed.notify();
    const cancels = [view.onChange(wake), repeatEvery(systemClock, IDLE_STEP_MS, wake)];
    while (!this.#stopping) {
      if (view.halted) await this.#halt();
      else if (!replica.exists) await this.#awaitNeed();
      else if (this.#isUnneeded) await this.#deleteReplica();
      else await this.#followAndLead();
    }
    for (const cancel of cancels) cancel();
  }

  #pause(isIdle: boolean): Promise<void> {
    return isIdle && !this.#stopping ? this.#changed.wait() : systemClock.sleep(STEP_MS);
  }

  async #followAndLead(): Promise<void> {
    const { replica } = this.#options;
    replica.follow();
    const term = await this.#awaitTerm();
    this.#leads = term !== undefined;
    await replica.release();
    if (term !== undefined) await this.#lead(term);
    this.#leads = false;
  }

  /** Waits until the partition needs a replica on this node, and then follows it. */
  async #awaitNeed(): Promise<void> {
    const { partition, view } = this.#options;
    // When a whole cluster starts, the holders get the time of a lease to appear.
    let vacantMs = -1000 * view.registry.config.leaseSeconds;
    while (this.#isActive) {
      const isVacant = !view.isTaken(partition) && view.failure === undefined;
      vacantMs = isVacant ? vacantMs + STEP_MS : 0;
      if (this.#isHolder || this.#shouldStandIn(vacantMs)) return this.#followAndLead();
      await this.#pause(!isVacant);
    }
  }

  /** Whether the nodes before this one in the line of succession have had their time, and this one has the capacity. */
  #shouldStandIn(vacantMs: number): boolean {
    const { partition, self, view, mayStandIn } = this.#options;
    if (vacantMs <= 0) return false;
    const rank = lineOfSuccession(view.registry, partition).indexOf(self);
    if (rank < 0) return false;
    const waitMs = STAND_IN_MS * (2 ** rank - 1);
    return vacantMs >= waitMs && mayStandIn();
  }

  async #deleteReplica(): Promise<void> {
    const { replica, view } = this.#options;
    const shouldDelete = (): boolean => replica.exists && this.#isActive && this.#isUnneeded;
    // A node that has just returned may be about to get the replica back.
    for (let waitedMs = 0; waitedMs < SETTLE_MS; waitedMs += STEP_MS) {
      if (!shouldDelete()) return;
      await systemClock.sleep(STEP_MS);
    }

    replica.delete(() => view.refresh().then(shouldDelete));
    while (shouldDelete()) await systemClock.sleep(STEP_MS);
    await replica.release();
    if (!replica.exists) {
      this.#failure = undefined;
      this.#refusal = undefined;
    }
  }

  async #halt(): Promise<void> {
    const { replica, view } = this.#options;
    replica.save();
    while (view.halted && !this.#stopping) await systemClock.sleep(STEP_MS);
    await replica.release();
  }

  /** Resolves when this node has won the partition, or with undefined when it should no longer follow it. */
  async #awaitTerm(): Promise<Term | undefined> {
    const { partition, self, kv, view, presence } = this.#options;
    let vacantMs = 0;
    while (this.#isActive && !this.#isUnneeded) {
      const { session } = presence;
      const leader = view.registry.leaders.get(partition);
      vacantMs = leader === undefined ? vacantMs + STEP_MS : 0;

      if (session !== undefined && view.failure === undefined) {
        // An earlier process of this node left the key, or the answer to a campaign was lost.
        if (leader?.node === self) await resign(kv, partition, leader.revision).catch(ignoreInCleanup);
        if (leader === undefined && this.#shouldCampaign(vacantMs)) {
          const outcome = await session.campaign(partition).catch(asOperatingError);
          this.#refusal = outcome instanceof OperatingError ? outcome : undefined;
          if (typeof outcome === 'number') return { session, revision: outcome };
        }
      }
      await this.#pause(leader !== undefined && leader.node !== self);
    }
    return undefined;
  }

  /** @param vacantMs how long the partition has had no leader */
  #shouldCampaign(vacantMs: number): boolean {
    const { partition, self, view, replica } = this.#options;
    if (!this.#hasRested(Math.min(this.#restMs, VACANT_REST_MS_MAX))) return false;
    // A holder that returns meanwhile can serve sooner.
    if (this.loadsAsStandIn) return false;
    if (planLeaders(view.registry)[partition] === self) return true;
    const deferMs = replica.caughtUp ? DEFER_MS : DEFER_BEHIND_MS;
    return vacantMs >= deferMs;
  }

  async #lead(term: Term): Promise<void> {
    const { partition, kv, view, log } = this.#options;
    const startMs = systemClock.monotonicMs();
    log('info', `this node takes the lead of partition ${partition}`);
    const failure = await this.#runDaemon(term).catch((thrown: unknown) => asOperatingError(thrown).message);
    this.#serves = false;
    if (failure === undefined) log('info', `this node has handed partition ${partition} over`);
    else log('error', `this node no longer leads partition ${partition}: ${failure}`);

    const wasStable = systemClock.monotonicMs() - startMs > STABLE_MS;
    if (failure === undefined || wasStable) this.#restMs = 0;
    if (failure !== undefined && !term.session.ended.aborted) {
      this.#restMs = Math.min(REST_MS.max, Math.max(REST_MS.first, REST_MS.factor * this.#restMs));
      this.#failedMs = systemClock.monotonicMs();
    }
    this.#failure = failure;
    await resign(kv, partition, term.revision).catch(ignoreInCleanup);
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
    this.#changed.notify();
    session.ended.removeEventListener('abort', kill);
    await supervising;
    if (daemon.reopens) return this.#stopping ? undefined : this.#runDaemon({ session, revision });
    return hasEnded(session) ? leaseEnded : failure;
  }

  /** Tells the other nodes when the daemon serves, and stops it when another node should lead. */
  async #supervise({ session, revision }: Term, daemon: LeaderProcess, over: AbortSignal): Promise<void> {
    const { partition, self, view } = this.#options;
    void daemon.started.then((started) => (this.#serves = started && !over.aborted));

    let published = false;
    let unwantedMs = 0;
    while (!over.aborted) {
      if (!this.#serves) {
        if (this.#stopping) daemon.kill();
        await systemClock.sleep(STEP_MS);
        continue;
      }
      if (!published) {
        published = await session.publish(partition, revision, daemon.pid).then(() => true, orElse(false));
      }

      const planned = planLeaders(view.registry)[partition] ?? self;
      const isAnnounced = isUpToDate(view.registry, self, partition) || this.#isRelieved || this.#options.disk.full;
      unwantedMs = planned === self || !isAnnounced ? 0 : unwantedMs + STEP_MS;
      // The next leader could not take the partition, because a full etcd refuses that as it has refused the
      // announcement.
      if (!published) unwantedMs = 0;
      const isPreferred = planned === view.registry.preferred.get(partition);
      const settleMs = isPreferred ? STEP_MS : SETTLE_MS;
      if (this.#stopping || unwantedMs >= settleMs) {
        daemon.stop();
        return;
      }
      await this.#pause(this.#serves && published && unwantedMs === 0);
    }
  }
}

/**
 * Returns true if the node's session has ended. It is a function because TypeScript would assume that an earlier test
 * of the signal still holds after an await.
 */
const hasEnded = (session: NodeSession): boolean => session.ended.aborted;
