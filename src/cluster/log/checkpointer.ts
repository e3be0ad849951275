/**
 * Takes a leader's checkpoints, and keeps the log in etcd short.
 *
 *   view of the index ─▶ durable ─▶ m + 1 stores ─▶ record it and trim the log, in one transaction ─▶ compact etcd ─▶ delete old ones
 *
 * The log is usually trimmed only up to an earlier checkpoint. A follower that is slightly behind then needs no checkpoint, and the loss of
 * the newest one is harmless.
 */
import { Background } from '../../base/async/background.js';
import type { Cancel, Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeater.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { plural } from '../../base/plural.js';
import type { DiskSet } from '../../disk/disk-set.js';
import type { Member } from '../../disk/identity/membership.js';
import { undecidedEpoch } from '../../durability/space/older-index.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { Leadership } from '../api/leadership.js';
import { encodeRecord } from '../registry/records.js';
import type { Appender } from './appender.js';
import type { CatchUpOptions } from './catch-up.js';
import { checkpointName, deleteCheckpoint, listCheckpoints, withStore } from './checkpoint-objects.js';
import { acrossZones, storesNeeded, writeCheckpoint } from './checkpoint-writer.js';
import { HistoryCompactor } from './history-compactor.js';
import { batchKey, checkpointsKey, readLog, replaceOnce, type Checkpoint, type Checkpoints } from './layout.js';
import {
  CHECKPOINT_INTERVAL_FACTOR,
  CHECKPOINT_INTERVAL_MS,
  CHECKPOINT_LOG_BYTES_MIN,
  CHECKPOINT_POLL_MS,
  CHECKPOINT_RETRY_MS,
  LOG_GRACE_BYTES,
} from './limits.js';

export interface CheckpointerOptions extends Pick<CatchUpOptions, 'partition' | 'poolId' | 'replica' | 'connect' | 'ciphers'> {
  readonly kv: KeyValueStore;
  readonly leadership: Leadership;
  readonly disks: Pick<DiskSet, 'membership' | 'disk'>;
  /** The most that this partition's log may take in etcd. */
  readonly logBytesMax: number;
  readonly clock: Clock;
  readonly log: Log;
}

export interface CheckpointRequest {
  /** The members that may get a copy. The default is the current membership. */
  readonly members?: readonly Member[];
  /** Trims the log up to the new checkpoint, and keeps no earlier one. */
  readonly alone?: boolean;
}

export class Checkpointer {
  readonly #options: CheckpointerOptions;
  readonly #appender: Appender;
  readonly #taking = new Mutex();
  readonly #stopping = new AbortController();
  readonly #pruning: Background;
  readonly #compactor: HistoryCompactor;
  /** The stores in which old checkpoints are being deleted, with the clients' `close`. */
  readonly #beingPruned = new Map<string, () => void>();
  #checkpoints: Checkpoints;
  #limitBytes: number;
  #serial = 0;
  #automatic = false;
  #failure: OperatingError | undefined;
  #incomplete: OperatingError | undefined;
  #pauseMs = 0;
  #notBeforeMs = 0;
  #cancelPoll: Cancel | undefined;

  constructor(options: CheckpointerOptions, appender: Appender, checkpoints: Checkpoints) {
    this.#options = options;
    this.#appender = appender;
    this.#checkpoints = checkpoints;
    this.#pruning = new Background(options.log);
    this.#compactor = new HistoryCompactor(options);
    this.#limitBytes = Math.max(options.logBytesMax, Math.min(this.#keptBytes + LOG_GRACE_BYTES, 2 * options.logBytesMax));
  }

  /** The log has reached its limit, and must not grow until a checkpoint has trimmed it. */
  get logFull(): boolean {
    return this.#keptBytes >= this.#limitBytes;
  }

  /** Why the last checkpoint failed. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  /** Why the last checkpoint failed, or is missing from a store that is online, or etcd's history keeps growing. */
  get trouble(): OperatingError | undefined {
    return this.#failure ?? this.#incomplete ?? this.#compactor.trouble;
  }

  get spareCopies(): number {
    const { disks } = this.#options;
    const { members, m } = disks.membership;
    const { base, newest } = this.#checkpoints;
    // Until the log is first trimmed, etcd has the whole index.
    if (base === null || newest === null) return m;
    return members.filter(({ number, directory }) => newest.stores.includes(directory) && disks.disk(number) !== undefined).length - 1;
  }

  start(): void {
    this.#cancelPoll = repeatEvery(this.#options.clock, CHECKPOINT_POLL_MS, () => {
      this.takeIfDue();
      this.#compactor.retryIfDue();
    });
  }

  async stop(): Promise<void> {
    this.#cancelPoll?.();
    this.#stopping.abort();
    await this.#taking.idle();
    for (const close of this.#beingPruned.values()) close();
    await this.#pruning.idle();
  }

  takeIfDue(): void {
    if (this.#automatic || this.#appender.failure !== undefined || this.#options.clock.monotonicMs() < this.#notBeforeMs) return;
    if (!this.#isDue()) return;
    this.#automatic = true;
    void this.take()
      .catch(ignoreFailure)
      .finally(() => {
        this.#automatic = false;
        this.#appender.room.open();
      });
  }

  /** Whether these members have as many copies of the newest checkpoint as they could have, in as many zones. */
  isCoveredBy(members: readonly Member[]): boolean {
    const { newest } = this.#checkpoints;
    const candidates = this.#candidates(members);
    const ideal = candidates.slice(0, this.#options.disks.membership.m + 1);
    const holders = candidates.filter(({ directory }) => newest?.stores.includes(directory) === true);
    const zones = (stores: readonly Member[]): number => new Set(stores.map(({ zone, number }) => zone ?? number)).size;
    return newest !== null && holders.length >= ideal.length && zones(holders) >= zones(ideal);
  }

  /** @throws OperatingError if too few stores took the checkpoint, or etcd did not record it */
  take(request: CheckpointRequest = {}): Promise<void> {
    const { clock, log } = this.#options;
    return this.#taking.enqueue(async () => {
      try {
        await this.#record(await this.#write(request.members ?? this.#options.disks.membership.members), request.alone === true);
        this.#failure = undefined;
      } catch (thrown) {
        const error = asOperatingError(thrown);
        if (this.#failure === undefined && !this.#stopping.signal.aborted) log('warn', `a checkpoint failed: ${error.message}`);
        this.#failure = error;
        throw error;
      } finally {
        const { first, max } = CHECKPOINT_RETRY_MS;
        this.#pauseMs = (this.#failure ?? this.#incomplete) === undefined ? 0 : Math.min(max, Math.max(first, 2 * this.#pauseMs));
        // An incomplete checkpoint has trimmed the log, and the next must not be held up if the log fills again.
        this.#notBeforeMs = this.#failure === undefined ? 0 : clock.monotonicMs() + this.#pauseMs;
        this.#appender.room.open();
      }
    });
  }

  get #keptBytes(): number {
    return this.#appender.logBytes - (this.#checkpoints.base?.logBytes ?? 0);
  }

  /** With this rule, checkpoints write about as much as the log does, until the log's limit forces them to be more frequent. */
  get #dueBytes(): number {
    return Math.min(this.#options.logBytesMax / 4, Math.max(CHECKPOINT_LOG_BYTES_MIN, this.#checkpoints.newest?.bytes ?? 0));
  }

  #isDue(): boolean {
    const { clock, disks, logBytesMax } = this.#options;
    const { newest } = this.#checkpoints;
    if (newest === null || this.#failure !== undefined) return true;
    if (this.#appender.logBytes - newest.logBytes >= this.#dueBytes || this.#keptBytes > logBytesMax / 2) return true;
    // The clock may have been set back, or differ from that of the last leader.
    const ageMs = Math.abs(clock.now().seconds - newest.seconds) * 1000;
    const lacksCopies = this.#incomplete !== undefined || !this.isCoveredBy(disks.membership.members);
    if (lacksCopies && ageMs >= this.#pauseMs + (this.#pauseMs > 0 ? CHECKPOINT_INTERVAL_FACTOR * newest.durationMs : 0)) return true;
    const intervalMs = Math.max(CHECKPOINT_INTERVAL_MS, CHECKPOINT_INTERVAL_FACTOR * newest.durationMs);
    return this.#appender.point.position > newest.point.position && ageMs >= intervalMs;
  }

  #candidates(members: readonly Member[]): Member[] {
    const { disks } = this.#options;
    return acrossZones(
      members.filter(({ role, state, number }) => role === 'data' && state === 'active' && disks.disk(number) !== undefined),
    );
  }

  async #write(members: readonly Member[]): Promise<Checkpoint> {
    const { replica, disks, connect, ciphers, clock } = this.#options;
    const { signal } = this.#stopping;
    const { membership } = disks;
    const { m } = membership;
    const needed = storesNeeded({ m, members }, this.#appender.missingStores);
    const refused = new Map<string, OperatingError>();
    const usable = (): string[] =>
      this.#candidates(members.filter(({ directory }) => !refused.has(directory))).map(({ directory }) => directory);
    for (let stores = usable(); stores.length >= needed && !signal.aborted; stores = usable()) {
      const { logBytes } = this.#appender;
      const view = replica.view();
      try {
        await this.#appender.durable(view.point.position);
        const written = await writeCheckpoint({
          ...{ view, membership, connect, clock, signal, cipher: ciphers.export, stores: stores.slice(0, m + 1) },
          name: checkpointName(this.#appender.epoch, ++this.#serial),
          failed: (address, error) => refused.set(address, error),
        });
        if (written.stores.length < Math.max(needed, Math.min(m + 1, usable().length))) continue;
        this.#incomplete = written.stores.length > m ? undefined : [...refused.values()].at(-1);
        return { ...written, logBytes };
      } finally {
        view.close();
      }
    }
    const cause = [...refused.values()].at(-1);
    const why = cause?.message ?? 'too few are online';
    throw new OperatingError(cause?.code ?? 'EIO', `a checkpoint needs ${plural(needed, 'store')}: ${why}`, { hint: cause?.hint });
  }

  async #record(taken: Checkpoint, alone: boolean): Promise<void> {
    const { leadership, partition, logBytesMax, log } = this.#options;
    // An earlier attempt may have taken effect without an answer.
    const { checkpoints: before, checkpointsRevision } = await readLog(this.#options);
    this.#checkpoints = before;
    let { base } = before;
    if (alone || this.#appender.logBytes - (before.newest?.logBytes ?? 0) > logBytesMax / 2) base = taken;
    else if (this.#keptBytes >= this.#dueBytes) base = before.newest;
    const next = { base, newest: taken };
    const trim = { delete: batchKey(partition, 0), end: batchKey(partition, (base?.point.position ?? 0) + 1) };
    const change = { key: checkpointsKey(partition), revision: checkpointsRevision, value: encodeRecord(next) };
    const revision = await replaceOnce(leadership, change, [trim]);
    this.#checkpoints = next;
    if (this.#keptBytes < logBytesMax) this.#limitBytes = logBytesMax;
    this.#appender.room.open();
    const { name, point, rows, bytes, durationMs } = taken;
    log('info', 'wrote a checkpoint', { name, position: point.position, rows, bytes, durationMs });
    this.#prune(next, await this.#sparedBelow());
    await this.#compactor.compact(revision, this.#appender.logBytes);
  }

  /** A checkpoint from before a recovery may be newer than the restored index, and stays until the operator has accepted that (I14). */
  async #sparedBelow(): Promise<number> {
    const { disks, replica } = this.#options;
    return disks.membership.recovering === true ? this.#appender.epoch : undecidedEpoch({ get: (key) => replica.get(key) });
  }

  /**
   * Deletes the checkpoints that precede the newest and are not the base. No leader can refer to them again: a later record names only
   * checkpoints of this record and ones with later names.
   * @param sparedBelow the checkpoints of earlier epochs stay
   */
  #prune({ base, newest }: { readonly base: Checkpoint | null; readonly newest: Checkpoint }, sparedBelow: number): void {
    const { disks, connect } = this.#options;
    for (const { role, number, directory } of disks.membership.members) {
      if (role !== 'data' || disks.disk(number) === undefined || this.#beingPruned.has(directory) || this.#stopping.signal.aborted)
        continue;
      const pruned = withStore(connect, directory, async (client) => {
        if (this.#stopping.signal.aborted) return;
        this.#beingPruned.set(directory, () => client.close());
        for (const name of await listCheckpoints(client))
          if (name < newest.name && name !== base?.name && Number.parseInt(name) >= sparedBelow) await deleteCheckpoint(client, name);
      }).catch((thrown: unknown) => {
        if (this.#stopping.signal.aborted) ignoreFailure(thrown);
        else throw thrown;
      });
      this.#pruning.run(
        `deleting old checkpoints in ${directory}`,
        pruned.finally(() => this.#beingPruned.delete(directory)),
      );
    }
  }
}
