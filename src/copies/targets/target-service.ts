/**
 * Keeps the targets of a pool, and runs a delivery for each. The code of a kind of target is loaded when it is first
 * used.
 */
import type { Clock, Random } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { readAuthorities } from '../../base/crypto/authorities.js';
import { randomIdText } from '../../base/data/ids.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { isSameStore, parseStoreAddress } from '../../data/disk/s3/address.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import { targetArn, readOutboxRules, type TargetRow } from '../../engine/namespace/api/outbox.js';
import { noSuchTarget, type TargetQueues } from '../../engine/objects/outbox/target-queues.js';
import type { Pool } from '../../pool/pool.js';
import { type TargetAccess, checkTargetName, describeAccess, parseAccess } from './access.js';
import { TargetDelivery } from './delivery.js';
import { scanStep } from './scan.js';
import type { EventSender } from './sender.js';
import type { TargetReport } from './target-report.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * The requests to a webhook, the batches of messages to NATS, and the copies to an S3 server that are in progress at a
 * time.
 */
const PARALLEL = { webhook: 16, nats: 4, s3: 8 } as const;

export interface TargetServiceOptions {
  readonly pool: Pick<Pool, 'namespace' | 'index' | 'secrets'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Returns the region that events name. */
  readonly region: () => string;
  /** The simulation replaces the network with this. */
  readonly connect?: (target: TargetRow) => Promise<EventSender>;
}

export class TargetService {
  readonly #options: TargetServiceOptions;
  readonly #queues: TargetQueues;
  readonly #deliveries = new Map<string, TargetDelivery>();
  readonly #delivered = new Map<string, number>();
  /** The outcome of the last test or delivery: true, or the cause of a test's failure. */
  readonly #contacts = new Map<string, true | string>();
  /** Starting, stopping and changing a target take turns. The control connections bound the waiters. */
  readonly #mutex = new Mutex();
  #isRunning = false;

  constructor(options: TargetServiceOptions) {
    this.#options = options;
    this.#queues = options.pool.namespace.outbox.delivery;
    this.#queues.follow((name) => this.#deliveries.get(name)?.wake());
  }

  /** Starts the deliveries. Targets can be defined without it. */
  start(): Promise<void> {
    return this.#mutex.enqueue(async () => {
      this.#isRunning = true;
      for (const { name } of this.#options.pool.namespace.outbox.targets()) this.#deliver(name);
    });
  }

  /** The service can be started again. */
  stop(): Promise<void> {
    return this.#mutex.enqueue(async () => {
      this.#isRunning = false;
      await Promise.all([...this.#deliveries.values()].map((delivery) => delivery.stop()));
      this.#deliveries.clear();
    });
  }

  has(name: string): boolean {
    return this.#queues.get(name) !== undefined;
  }

  /**
   * A target that is replaced keeps its backlog. Adding one again as it is has no effect, so a cluster can repeat the
   * request.
   */
  async add(
    name: string,
    access: TargetAccess,
    settings: Pick<TargetRow, 'buckets' | 'backlogMax'>,
    replaces: boolean,
  ): Promise<void> {
    const { pool, random } = this.#options;
    checkTargetName(name);
    const described = describeAccess(access);
    const ca = access.kind === 's3' ? parseStoreAddress(access.url).ca : access.ca;
    if (ca !== undefined) await readAuthorities(ca);
    const json = JSON.stringify(access);
    const sealed = await pool.secrets.seal(json);
    const generation = randomIdText(random, 8);
    const define = (old: TargetRow | undefined): TargetRow => {
      const isSame = (row: TargetRow): boolean =>
        pool.secrets.open(row.access) === json &&
        row.backlogMax === settings.backlogMax &&
        row.buckets.join() === settings.buckets.join();
      if (old !== undefined && !replaces && !isSame(old)) {
        refuse('EEXIST', `the target "${name}" exists`, 'Change it with "ostraka target set", or give --replace.');
      }
      if (old !== undefined && (old.kind === 's3') !== (access.kind === 's3')) {
        refuse('EINVAL', 'a target for replication and one for notifications cannot replace each other');
      }
      const isMoved = old?.kind === 's3' && !isSameStore(old.address, described.address);
      return {
        dropped: 0,
        failed: 0,
        generation,
        ...old,
        ...(isMoved && { generation, failed: 0, lacks: undefined }),
        name,
        ...described,
        access: sealed,
        ...settings,
      };
    };
    await this.#whilePaused(name, () => this.#queues.define(name, define));
    this.#contacts.delete(name);
  }

  /** Returns a target's row, and a function that opens its secrets. That one throws ENOKEY if they are lost. */
  definitionOf(name: string): { readonly row: TargetRow; readonly access: () => TargetAccess } | undefined {
    const { namespace, secrets } = this.#options.pool;
    const row = namespace.outbox.targets().find((each) => each.name === name);
    return row && { row, access: () => parseAccess(secrets.open(row.access)) };
  }

  /** Removes a target and its backlog. The rules that name it stay, and have no effect. */
  remove(name: string, isForced: boolean): Promise<void> {
    return this.#whilePaused(name, async () => {
      const users = this.#usersOf(name);
      const { first = 0, next = 0 } = this.#queues.get(name) ?? {};
      if (!isForced && users.length > 0) {
        refuse(
          'EBUSY',
          `the bucket "${users.join('", "')}" uses the target`,
          'Remove its rules first, or give --force.',
        );
      }
      if (!isForced && next > first) {
        refuse('EBUSY', `${next - first} changes wait for the target`, 'To discard them, give --force.');
      }
      await this.#queues.trim(name, Infinity, (change) => change.remove(name));
      this.#delivered.delete(name);
      this.#contacts.delete(name);
    });
  }

  /**
   * Discards the oldest changes, by default all, and resets the counts. Returns their number. An S3 target that a rule
   * names still lacks its versions, so it keeps its counts, and a scan finds them again.
   */
  clear(name: string, count = Infinity): Promise<number> {
    return this.#whilePaused(name, async () => {
      const { target, first, next } = this.#queues.get(name) ?? noSuchTarget(name);
      const end = Math.min(next, first + count);
      const isReplicating = target.kind === 's3' && this.#usersOf(name).length > 0;
      if (isReplicating && end > first) await this.#queues.change(name, (change) => change.beginScan(name));
      const counts = isReplicating ? {} : { dropped: 0, failed: 0, lastRefusal: undefined };
      await this.#queues.trim(name, end, (change) => change.update(name, counts));
      return end - first;
    });
  }

  /**
   * Searches the bucket for versions without a copy.
   * @param isAll no earlier copy counts, and the copies received so far are sent too
   */
  resync(name: string, isAll: boolean): Promise<void> {
    const generation = randomIdText(this.#options.random, 8);
    return this.#whilePaused(name, () =>
      this.#queues.change(name, (change, { target }) => {
        if (target.kind !== 's3') refuse('EINVAL', `the target "${name}" is not an S3 server`);
        if (isAll) change.update(name, { generation, failed: 0, refillBelow: change.change.newIno() });
        // The scan tries to complete each copy, and so finds out again what is lacking.
        change.update(name, { lacks: undefined });
        change.beginScan(name);
      }),
    );
  }

  /** Resolves with warnings. @param sends a webhook or NATS gets a test event */
  async test(name: string, sends: boolean, connection: AbortSignal): Promise<string[]> {
    const sender = await this.#connect(this.#queues.get(name)?.target ?? noSuchTarget(name));
    const close = (): void => sender.close();
    const Time = new Date(toMs(this.#options.clock.now())).toISOString();
    connection.addEventListener('abort', close);
    try {
      const warnings = await sender.test(
        sends ? JSON.stringify({ Service: 'Ostraka', Event: 's3:TestEvent', Time, Records: [] }) : undefined,
      );
      if (sends) this.#contacts.set(name, true);
      return warnings;
    } catch (thrown) {
      if (!connection.aborted) this.#contacts.set(name, asOperatingError(thrown).message);
      throw thrown;
    } finally {
      connection.removeEventListener('abort', close);
      close();
    }
  }

  /** Returns a report on each target. It reads only the index, and never contacts a target. */
  async reports(): Promise<TargetReport[]> {
    const { pool, clock } = this.#options;
    const refusal = pool.namespace.gate.refusal('sends');
    const reports: TargetReport[] = [];
    for (const target of pool.namespace.outbox.targets()) {
      const { name, kind, address, buckets, dropped, failed } = target;
      const { first = 0, next = 0 } = this.#queues.get(name) ?? {};
      const [oldest] = (await this.#queues.read(name, first, 1).catch(ignoreAsUnknown)) ?? [];
      const held =
        refusal && oldest?.event ? { since: Math.floor(oldest.event.timeMs / 1000), message: refusal.message } : null;
      const lagMs = toMs(clock.now()) - (oldest?.event?.timeMs ?? Infinity);
      const contact = this.#contacts.get(name);
      reports.push({
        name,
        arn: targetArn(name),
        kind,
        address,
        buckets,
        used_by: this.#usersOf(name),
        backlog: next - first,
        backlog_max: target.backlogMax,
        lag_seconds: Math.max(0, Math.floor(lagMs / 1000)),
        delivered: this.#delivered.get(name) ?? 0,
        dropped,
        failed,
        last_refusal: (failed > 0 && target.lastRefusal) || null,
        lacks: [...(target.lacks ?? [])],
        scanning: target.scan !== undefined,
        is_reached: contact === true,
        ...(typeof contact === 'string' && { test_failure: contact }),
        failure: this.#deliveries.get(name)?.failure ?? held,
      });
    }
    return reports;
  }

  #usersOf(name: string): string[] {
    const { buckets } = this.#options.pool.namespace.objects;
    const names = ({ target }: { readonly target: string }): boolean => target === name;
    return buckets
      .all()
      .flatMap((each) =>
        readOutboxRules(each).notification.some(names) || readOutboxRules(each).replication.some(names)
          ? each.name
          : [],
      );
  }

  /** Changes a target while its delivery is stopped, and waits until the change is durable. */
  #whilePaused<T>(name: string, act: () => Promise<T>): Promise<T> {
    const { index, namespace } = this.#options.pool;
    return this.#mutex.enqueue(async () => {
      namespace.objects.checkWritable();
      await this.#deliveries.get(name)?.stop();
      this.#deliveries.delete(name);
      try {
        const result = await act();
        await index.durable();
        return result;
      } finally {
        this.#deliver(name);
      }
    });
  }

  #deliver(name: string): void {
    const { pool, clock, log } = this.#options;
    const queues = this.#queues;
    const target = this.#queues.get(name)?.target;
    if (!this.#isRunning || target === undefined || this.#deliveries.has(name)) return;
    const delivery = new TargetDelivery({
      name,
      queues,
      clock,
      log,
      index: pool.index,
      parallel: PARALLEL[target.kind],
      tasks: pool.namespace.tasks.group({ clock, log }),
      connect: () => this.#connect(target),
      scan: () => scanStep(pool.namespace.objects, queues, name),
      onDelivered: (events) => {
        this.#delivered.set(name, (this.#delivered.get(name) ?? 0) + events);
        this.#contacts.set(name, true);
      },
    });
    this.#deliveries.set(name, delivery);
  }

  /** Contacts nothing yet. */
  async #connect(target: TargetRow): Promise<EventSender> {
    const { pool, clock, log, region, connect } = this.#options;
    if (connect !== undefined) return connect(target);
    const access = parseAccess(pool.secrets.open(target.access));
    const path = access.kind === 's3' ? parseStoreAddress(target.address).ca : access.ca;
    const ca = path === undefined ? undefined : await readAuthorities(path);
    if (access.kind === 'webhook') return new (await import('./webhook.js')).WebhookSender(access, ca, clock, region);
    if (access.kind === 'nats') {
      return new (await import('./nats.js')).NatsSender(access, ca, clock, region, target.generation);
    }
    const [{ Replicator }, { ReplicationDestination }] = await Promise.all([
      import('./replicator.js'),
      import('./destination.js'),
    ]);
    const destination = new ReplicationDestination(target.address, ca, access.credentials, clock);
    return new Replicator({ target, store: pool.namespace.objects, queues: this.#queues, destination, log });
  }
}
