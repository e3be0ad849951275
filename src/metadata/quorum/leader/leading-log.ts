/**
 * The log while this process is its leader. Recovery creates it and calls `bringUp` and `lead`. It then serves as the
 * `QuorumLog`.
 *
 *   append ─▶ journal, working replica (committed)
 *   flush:    syncData ─▶ barrier (covers the entries appended before syncData) ─▶ voters write and sync in parallel ─▶
 *             durable
 *
 * One flush runs at a time, and later entries wait for the next. A position is replicated when enough voters have
 * synced it, and durable when a replicated barrier also covers it (I2, I4). The journal keeps the entries that are not
 * replicated.
 *
 * Without a majority the log is read-only. It keeps the journal and the working replica, and resumes when voters
 * return.
 */
import { assert } from '../../../base/assert.js';
import type { Cancel } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { MiB, KiB } from '../../../base/limits.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { AuditedPart, AuditOptions } from '../api/audit.js';
import { bringUpAll } from '../voters/bring-up.js';
import { CommitDelay } from './commit-delay.js';
import type { LogHistory } from '../history/history.js';
import type { LinkContext } from '../voters/link-context.js';
import { LogUpkeep } from '../voters/log-upkeep.js';
import type { Journal, QuorumLog, QuorumOptions, VoterChange, VoterStatus } from '../api/quorum-log.js';
import { PromptVoters } from '../voters/prompt-voters.js';
import { encodeLogRecord, recordBytes } from '../format/record.js';
import { ReplicaFeeder } from '../voters/replica-feeder.js';
import { listContinuableReplicas, type ReplicaHolder } from '../history/replica-holder.js';
import type { EntryKind, LogPoint, WorkingReplica } from '../api/state-machine.js';
import { FLUSH_ROUNDS_MAX } from '../limits.js';
import { VoterLink, type PreparedVoter } from '../voters/voter-link.js';
import { VoterSet } from '../voters/voter-set.js';
import { WaiterGate, Waiters } from './waiters.js';

/**
 * Appends wait when the entries in memory take this much. It holds the entries that are not replicated yet, and up to
 * half of it holds entries for voters that follow slightly later.
 */
const LOG_AHEAD_BYTES_MAX = 7 * MiB;
/** How often a busy voter updates its mark. An update after each append would double the cost of an append. */
const MARK_INTERVAL_MS = 1_000;
/** The longest that a flush waits for more concurrent callers. It is about the time needed to create eight files. */
export const COMMIT_DELAY_MS = 3;
/**
 * Journal space reserved for barriers, so that a flush can always finish. It holds hundreds of them, and a flush needs
 * one.
 */
const JOURNAL_HEADROOM_BYTES = 64 * KiB;

const nothing = new Uint8Array(0);

export class LeadingLog implements QuorumLog {
  readonly epoch: number;
  readonly #options: QuorumOptions;
  /** Cached from the options, because every append uses them. */
  readonly #journal: Journal;
  readonly #working: WorkingReplica;
  /** Journal bytes that only flushes may take. */
  readonly #headroom: number;
  readonly #history: LogHistory;
  readonly #voters: VoterSet;
  readonly #prompt: PromptVoters;
  readonly #newLink: (number: number, learner: boolean) => VoterLink;
  #target: number;
  #replicated = 0;
  #durable = 0;
  /** The barriers that are not replicated yet, in order, each with the position that it will make durable. */
  #barriers: { readonly position: number; readonly reaches: number }[] = [];
  /** What the last barrier covers, replicated or not. */
  #covered = 0;
  #lastData = 0;
  readonly #waiters = new Waiters();
  readonly #delay: CommitDelay;
  readonly #room = new WaiterGate();
  /** Resolved when replication moved, or the majority was lost. */
  readonly #moved = new WaiterGate();
  #flush: Promise<void> | undefined;
  #syncing = false;
  #serving = false;
  #writable = false;
  #fencedBy: number | undefined;
  #closed = false;
  #cancelTimer: Cancel | undefined;
  readonly #feeder: ReplicaFeeder;
  readonly #upkeep: LogUpkeep;

  /** @param history the recovered history, whose window holds the entries from the journal */
  constructor(options: QuorumOptions, epoch: number, history: LogHistory, absent: ReadonlyMap<number, string>) {
    this.#options = options;
    this.#journal = options.journal;
    this.#working = options.working;
    this.#headroom = Math.min(JOURNAL_HEADROOM_BYTES, Math.floor(options.journal.capacityBytes / 4));
    this.#history = history;
    history.onFailure = (voter, error) => {
      options.log('warn', `the log of voter ${voter} cannot be read: ${error.message}`, { code: error.code });
    };
    this.epoch = epoch;
    this.#target = history.head.position;
    const context = this.#context();
    this.#newLink = (number, learner) =>
      new VoterLink(context, number, learner ? undefined : absent.get(number), learner);
    const links = options.voters.map(({ number }) => this.#newLink(number, false));
    this.#voters = new VoterSet(links, options.acknowledgements);
    const moved = (): void => this.#replicasMoved();
    this.#feeder = new ReplicaFeeder({ clock: options.clock, history, voters: this.#voters, moved });
    this.#upkeep = new LogUpkeep(options, this, this.#voters, moved);
    this.#prompt = new PromptVoters(options.clock, this.#voters, options.allVotersAtOnce === true);
    this.#delay = new CommitDelay(options.clock, options.commitDelayMs ?? COMMIT_DELAY_MS, () => this.#afterFlush());
  }

  // ── Becoming the leader

  /** The durable replicas that can be copied, most advanced first. */
  replicas(except?: VoterLink): ReplicaHolder[] {
    // An offline voter has no holder, because its replica is closed or closing.
    const holders = this.#voters.all.flatMap((link) => (link === except ? [] : (link.holder ?? [])));
    return listContinuableReplicas(this.#history, holders);
  }

  /** Brings the voters up to date, as `bringUpAll` describes. Resolves with whether a majority is online. */
  async bringUp(
    disks: ReadonlyMap<number, Disk>,
    prepared: ReadonlyMap<number, PreparedVoter>,
    quick: ReadonlySet<number>,
  ): Promise<boolean> {
    await bringUpAll(this.#voters.all, { disks, prepared, quick }, () => this.#hasMajority);
    return this.#hasMajority;
  }

  /**
   * Appends and replicates the first entry of this epoch, after which the log serves. Recovery has verified and synced
   * the data of all earlier entries. Resolves with false if the majority is lost first.
   */
  async lead(): Promise<boolean> {
    const covers = this.#history.head.position;
    const record = encodeLogRecord(this.#history.head, this.epoch, 'lead', covers, nothing, this.#options.cipher);
    this.#history.push(record);
    const { position } = record;
    this.#covered = covers;
    this.#lastData = covers;
    this.#pushBarrier(position, covers);
    this.#replicateAll();
    this.#onVoterChanged();
    while (this.#replicated < position) {
      if (!this.#hasMajority) return false;
      await this.#moved.wait();
    }
    this.#working.apply(record);
    // The voters now have everything that the journal held.
    this.#journal.reset();
    this.#serving = true;
    this.#onVoterChanged();
    return true;
  }

  // ── QuorumLog

  get writable(): boolean {
    return this.#writable && !this.#closed;
  }

  get readOnlyReason(): string | undefined {
    if (this.writable) return undefined;
    if (this.#closed) return 'the log is closed';
    if (this.#fencedBy !== undefined) {
      return `another process has opened this pool for writing (epoch ${this.#fencedBy}): stop one of the two and mount again`;
    }
    return this.#voters.shortage;
  }

  get refusalCode(): 'EROFS' | 'ENOSPC' {
    if (this.#closed || this.#fencedBy !== undefined) return 'EROFS';
    return this.#voters.lacksOnlySpace ? 'ENOSPC' : 'EROFS';
  }

  get head(): LogPoint {
    return this.#history.head;
  }

  get durablePosition(): number {
    return this.#durable;
  }

  get hasUndurable(): boolean {
    return this.#lastData > this.#durable;
  }

  reserve(payloadBytes: number): Promise<void> | undefined {
    // `append` reports the error.
    if (!this.writable || this.#hasRoom(payloadBytes)) return undefined;
    const room = this.#room.wait();
    this.#makeRoom();
    return room;
  }

  append(payload: Uint8Array): number {
    if (!this.writable) throw this.#readOnlyError();
    assert(this.#hasRoom(payload.length), 'appended without room: reserve first');
    this.#lastData = this.#put('data', 0, payload);
    if (this.#journalHalfFull()) this.#startFlush();
    else this.#arm();
    return this.#lastData;
  }

  durable(position: number): Promise<void> {
    assert(position <= this.head.position, () => `entry ${position} was not appended`);
    if (position <= this.#durable) return Promise.resolve();
    if (!this.#writable) return Promise.reject(this.#readOnlyError());
    const waiting = this.#waiters.add(position);
    if (!this.#delay.holds(this.#waiters.size)) this.#startFlush();
    return waiting;
  }

  setVoterDisk(number: number, disk: Disk | undefined): void {
    const link = this.#voters.find(number);
    if (link !== undefined && !this.#closed) void link.setDisk(disk);
  }

  hurryReplicas(): void {
    if (this.#serving) this.#feeder.hurry();
  }

  voters(): VoterStatus[] {
    return this.#voters.status();
  }

  audit(options: AuditOptions): Promise<AuditedPart[]> {
    return this.#upkeep.audit.run(options);
  }

  purge(): Promise<boolean> {
    return this.#upkeep.audit.purge();
  }

  async addLearner(number: number, disk: Disk): Promise<void> {
    if (this.#closed) throw this.#readOnlyError();
    let link = this.#voters.find(number);
    if (link === undefined) {
      link = this.#newLink(number, true);
      this.#voters.addLearner(link);
    }
    if (!link.online) await link.setDisk(disk);
    if (link.online) return;
    const reason = link.status().reason ?? 'unknown';
    if (!this.#voters.votes(number)) await this.dropLearner(number);
    throw new OperatingError('EIO', `voter ${number} could not be brought up to date: ${reason}`, {
      disk: disk.directory,
    });
  }

  async dropLearner(number: number): Promise<void> {
    const link = this.#voters.dropLearner(number);
    await link?.close();
    if (link !== undefined) this.#history.dropSource(number);
  }

  async changeVoters({ voters, acknowledgements }: VoterChange): Promise<void> {
    if (!this.writable) throw this.#readOnlyError();
    const gone = this.#voters.change(voters, acknowledgements);
    // Replicate an entry under the new set, so that a majority of that set has all earlier entries.
    const covers = Math.max(this.#covered, this.#durable);
    const position = this.#put('barrier', covers, nothing);
    this.#pushBarrier(position, covers);
    this.#replicateAll();
    this.#onVoterChanged();
    for (const link of gone) {
      await link.close();
      this.#history.dropSource(link.number);
    }
    while (this.#replicated < position) {
      if (!this.#writable) throw this.#readOnlyError();
      await this.#moved.wait();
    }
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    // No more appends; the flush may still put its barrier.
    this.#closed = true;
    this.#upkeep.cleaner.stop();
    this.#room.open();
    await this.#flushEnds();
    while (this.#writable && this.#durable < this.#lastData) {
      const before = this.#durable;
      this.#startFlush();
      await this.#flushEnds();
      if (this.#durable === before) break;
    }
    if (this.#writable) this.#prompt.askAll();
    if (this.#writable) {
      await Promise.all(this.#voters.all.map((link) => link.settled().then(() => link.feedReplica())));
    }
    if (this.#writable) await this.#upkeep.cleaner.shortenLogs();
    this.#replicasMoved();
    for (const link of this.#voters.all) link.settleMark();
    await this.abandon();
  }

  /** Closes the log without flushing. */
  async abandon(): Promise<void> {
    this.#closed = true;
    this.#cancelTimer?.();
    this.#delay.end();
    this.#feeder.stop();
    this.#upkeep.cleaner.stop();
    this.#prompt.stop();
    await Promise.all(this.#voters.all.map((link) => link.close()));
    // Nothing can become durable any more.
    this.#writable = false;
    this.#waiters.fail(new OperatingError('EROFS', 'the log was closed'));
    this.#room.open();
  }

  // ── Appending and flushing

  #put(kind: EntryKind, covers: number, payload: Uint8Array): number {
    const record = encodeLogRecord(this.#history.head, this.epoch, kind, covers, payload, this.#options.cipher);
    this.#journal.append(record.bytes);
    this.#history.push(record);
    this.#working.apply({ kind, point: this.#history.head, payload: record.payload });
    return record.position;
  }

  #hasRoom(payloadBytes: number): boolean {
    const journal = this.#journal;
    const bytes = recordBytes(payloadBytes, this.#options.cipher);
    assert(
      bytes + this.#headroom <= journal.capacityBytes / 2,
      () => `an entry of ${payloadBytes} bytes is too large for the journal`,
    );
    if (journal.freeBytes() - this.#headroom < bytes) return false;
    // `syncData` may have to append, and must not wait for a limit that only its own flush can lift.
    return this.#syncing || (this.#history.windowBytes + bytes <= LOG_AHEAD_BYTES_MAX && !this.#feeder.behind);
  }

  #journalHalfFull(): boolean {
    return this.#journal.freeBytes() < this.#journal.capacityBytes / 2;
  }

  /** Called when a caller waits for room. */
  #makeRoom(): void {
    this.#startFlush();
    // During a long data sync, replicate without a barrier so that the journal can be trimmed.
    if (this.#syncing) this.#replicateAll();
  }

  #replicateAll(): void {
    this.#target = this.head.position;
    this.#prompt.askAll();
  }

  #startFlush(): void {
    if (this.#flush !== undefined || !this.#writable) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#delay.end();
    this.#flush = this.#runFlush()
      .catch((thrown: unknown) => {
        if (!(thrown instanceof OperatingError)) throw thrown;
        this.#options.log('error', `a flush failed: ${thrown.message}`, { code: thrown.code });
        this.#waiters.fail(thrown);
        return false;
      })
      .then((ended) => {
        this.#flush = undefined;
        // After a failure the commit interval tries again.
        if (ended) this.#afterFlush();
        else this.#arm();
      });
  }

  async #flushEnds(): Promise<void> {
    while (this.#flush !== undefined) await this.#flush;
  }

  async #runFlush(): Promise<true> {
    if (this.#lastData > this.#covered) {
      const covers = await this.#syncData();
      if (!this.#writable) return true;
      this.#covered = covers;
      this.#pushBarrier(this.#put('barrier', covers, nothing), covers);
    }
    const end = this.#covered;
    this.#target = this.head.position;
    // A background flush may be large. Voters that followed later would find it evicted, and have to read other voters'
    // logs.
    if (this.#waiters.size === 0) this.#prompt.askAll();
    else this.#prompt.flush();
    while (this.#durable < end && this.#writable) await this.#moved.wait();
    this.#prompt.flushed();
    if (!this.#closed) this.#delay.begin(this.#waiters.size);
    return true;
  }

  /** A barrier has no file data, so it is itself durable if no uncovered data entry precedes it. */
  #pushBarrier(position: number, covers: number): void {
    this.#barriers.push({ position, reaches: this.#lastData <= covers ? position : covers });
  }

  /** Syncs file data, and returns the last position whose data is synced. */
  async #syncData(): Promise<number> {
    this.#syncing = true;
    // The sync may depend on a caller that already waits for room. Wake it, because the limits are looser during a
    // sync.
    this.#room.open();
    try {
      for (let round = 0; round < FLUSH_ROUNDS_MAX; round++) {
        const covers = this.head.position;
        if (await this.#options.syncData()) return covers;
      }
    } catch (thrown) {
      throw asOperatingError(thrown);
    } finally {
      this.#syncing = false;
    }
    throw new OperatingError('EIO', 'data could not be synced: the sync failed on every disk that was tried');
  }

  #afterFlush(): void {
    const wanted = this.#waiters.size > 0 && !this.#delay.holds(this.#waiters.size);
    if (this.#writable && (wanted || this.#room.wanted || this.#journalHalfFull()) && this.#lastData > this.#durable) {
      this.#startFlush();
    } else {
      this.#arm();
    }
  }

  /** Starts the commit timer. When it fires, it flushes any pending entries, or else updates the marks. */
  #arm(): void {
    if (this.#cancelTimer !== undefined || this.#closed) return;
    this.#cancelTimer = this.#options.clock.after(this.#options.commitIntervalMs, () => {
      this.#cancelTimer = undefined;
      if (this.#lastData > this.#durable) {
        this.#startFlush();
      } else {
        for (const link of this.#voters.all) link.settleMark();
      }
    });
  }

  // ── Voters

  #context(): LinkContext<VoterLink> {
    const { poolId, cipher, clock, replicas, log } = this.#options;
    return {
      poolId,
      cipher,
      clock,
      markIntervalMs: this.#options.markIntervalMs ?? MARK_INTERVAL_MS,
      replicas,
      log,
      epoch: this.epoch,
      history: this.#history,
      working: this.#working,
      dataSynced: (position) => (this.#serving ? this.#upkeep.dataSynced(position) : Promise.resolve()),
      target: () => this.#target,
      durablePosition: () => this.#durable,
      lacksMajority: () => !this.#voters.hasMajority,
      bestReplica: (except) => this.replicas(except)[0],
      changed: (link) => {
        this.#onVoterChanged(link);
      },
      failed: (link, error) => this.#options.voterFailed?.(link.number, error),
      fenced: (epoch) => {
        this.#fencedBy = epoch;
        this.#onVoterChanged();
      },
    };
  }

  get #hasMajority(): boolean {
    return this.#voters.hasMajority && this.#fencedBy === undefined;
  }

  /** Called when a voter has synced more entries or changed its state. */
  #onVoterChanged(link?: VoterLink): void {
    // The remaining voters must stand in for it.
    if (link?.online === false) this.#prompt.askAll();
    if (this.#hasMajority) this.#replicatedUpTo(this.#voters.replicated());
    this.#setWritable(this.#serving && this.#hasMajority);
    if (this.#serving) this.#feeder.schedule();
    if (this.#serving) this.#upkeep.cleaner.changed();
    this.#moved.open();
  }

  #replicatedUpTo(position: number): void {
    if (position > this.#replicated) this.#moveTo(position);
    // Keep the entries that slower voters still need, up to a limit. Beyond it they read other voters' logs.
    const { windowBytes } = this.#history;
    this.#history.evict(
      windowBytes > LOG_AHEAD_BYTES_MAX / 2 ? this.#replicated : Math.min(this.#replicated, this.#voters.followedTo),
    );
  }

  #moveTo(position: number): void {
    this.#replicated = position;
    for (
      let barrier = this.#barriers[0];
      barrier !== undefined && barrier.position <= position;
      barrier = this.#barriers[0]
    ) {
      this.#durable = barrier.reaches;
      this.#barriers.shift();
    }
    if (!this.#serving) return;
    this.#journal.trim(position);
    this.#room.open();
    this.#delay.served(this.#waiters.reached(this.#durable));
  }

  #setWritable(writable: boolean): void {
    if (writable === this.#writable) return;
    this.#writable = writable;
    if (writable) {
      this.#options.log('info', `the log is writable in epoch ${this.epoch}`);
      if (this.#lastData > this.#durable) this.#startFlush();
      return;
    }
    this.#options.log('error', `the log is read-only: ${this.readOnlyReason ?? ''}`);
    this.#waiters.fail(this.#readOnlyError());
    this.#room.open();
  }

  #readOnlyError(): OperatingError {
    return new OperatingError(this.refusalCode, 'changes cannot be made durable without a majority of the voters', {
      hint: this.readOnlyReason,
    });
  }

  // ── Durable replicas

  /** Trims from the logs the entries that the replicas of a majority have applied. */
  #replicasMoved(): void {
    const behind = Math.min(this.#durable, this.#voters.replicasAt());
    const kept = Math.min(behind, this.#voters.neededAfter);
    for (const link of this.#voters.all) link.trim(kept);
    if (!this.#feeder.behind) this.#room.open();
  }
}
