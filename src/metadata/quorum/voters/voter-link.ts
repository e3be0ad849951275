/**
 * One voter of a leading log. The link brings the voter up to date, writes appended entries to it, and applies durable
 * entries to its replica. `LeadingLog` keeps one link per voter for the whole leadership, even while the voter's disk
 * is absent.
 *
 *   absent ──setDisk──▶ behind ──bringUp: read, promise, replica, entries, mark──▶ online
 *      ▲                  ▲  ▲                                                       │
 *      │                  │  └────── any error (tried again later) ─────────────────┤
 *      └── disk left ─────┴─ (broken, where it is damaged below its mark) ◀──────────┘
 *
 * A voter is online only when its log holds the history and its own replica and log would suffice for a recovery (I7).
 * A write is acknowledged only if, after its sync, the voter shows no promise of a higher epoch (I9). A new leader
 * promises before it reads, so either it sees the write or this link sees the promise.
 */
import { must } from '../../../base/assert.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { LinkContext } from './link-context.js';
import type { VoterFiles } from '../files/log-damage.js';
import { applySome, lastOfFile } from '../files/log-sequence.js';
import type { VoterState, VoterStatus } from '../api/quorum-log.js';
import type { LogRecord } from '../format/record.js';
import { ReplicaHolder } from '../history/replica-holder.js';
import { replaceReplica } from '../history/replica-repair.js';
import type { ReplicaSource } from '../api/state-machine.js';
import {
  highestNamedEpoch,
  parseNames,
  QUORUM_DIRECTORY,
  type VoterIdentity,
  type VoterNames,
} from '../format/voter-format.js';
import { planVoter } from './voter-plan.js';
import { PromisedAway, readVoter, surveyVoter, type VoterImage } from '../files/voter-reader.js';
import { VoterRetry } from './voter-retry.js';
import { writePromise, type VoterWriter } from '../files/voter-writer.js';
import { LOG_BATCH_BYTES_MAX, REPLICA_BATCH_BYTES } from '../limits.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

/**
 * The logs keep the entries that a lagging voter needs until it lags by this much. That is a few log files, and less
 * than the space that new blobs leave free on a disk.
 */
export const LOG_KEPT_BYTES_MAX = 128 * MiB;

/** An online voter's disk, log writer and replica. They are valid until it goes offline. */
export interface OnlineVoter extends VoterFiles {
  readonly holder: ReplicaHolder;
}

/** The files that recovery has already read and opened. */
export interface PreparedVoter {
  readonly image: VoterImage;
  readonly holder: ReplicaHolder | undefined;
}

/** The disk left during a bring-up or a write. This is not reported as an error. */
class TenureEnded extends Error {}

export class VoterLink {
  readonly identity: VoterIdentity;
  readonly #context: LinkContext<VoterLink>;
  readonly #learner: boolean;
  #disk: Disk | undefined;
  /** Increases whenever the voter goes offline or gets a disk. Work from an earlier tenure ends without effect. */
  #tenure = 0;
  #state: VoterState = 'absent';
  #reason: string | undefined;
  /**
   * The last failure, so that retries that fail in the same way are logged only once. A read-only disk can fail for a
   * long time.
   */
  #lastFailure: string | undefined;
  #full = false;
  #synced = 0;
  #writer: VoterWriter | undefined;
  #holder: ReplicaHolder | undefined;
  #pump: Promise<void> | undefined;
  #closing: Promise<unknown> = Promise.resolve();
  #trimTo = 0;
  /**
   * During a bring-up, the position after which the voter needs entries, and the log's total size when the bring-up
   * began.
   */
  #needs: { position: number; readonly sinceBytes: number } | undefined;
  /** The moving average of its write times. */
  #usualMs = 0;
  #markWanted = false;
  #markedMs = 0;
  /** What the voter's directory held after the last append. */
  #seenNames = '';
  readonly #retry: VoterRetry;
  #closed = false;
  #bringUps = 0;
  /** Tasks of `withWriter`. Each of the audit and the idle cleaner waits for one at a time. */
  readonly #tasks: { readonly run: (writer: VoterWriter) => Promise<void>; readonly done: () => void }[] = [];
  /** While this is set, no log file is trimmed: the replica is about to be replaced by an older one. */
  keepsLog = false;

  /** @param learner the disk has never voted, so missing files are expected */
  constructor(context: LinkContext<VoterLink>, voter: number, absentReason: string | undefined, learner: boolean) {
    this.#context = context;
    this.#retry = new VoterRetry(context);
    this.#learner = learner;
    this.identity = { poolId: context.poolId, voter, cipher: context.cipher };
    this.#reason = absentReason;
  }

  get number(): number {
    return this.identity.voter;
  }

  get online(): boolean {
    return this.#state === 'online';
  }

  get hasDisk(): boolean {
    return this.#disk !== undefined;
  }

  get comingUp(): boolean {
    return this.#bringUps > 0;
  }

  get current(): OnlineVoter | undefined {
    const disk = this.#disk;
    const writer = this.#writer;
    const holder = this.#holder;
    if (!this.online || disk === undefined || writer === undefined || holder === undefined) return undefined;
    return { disk, writer, holder, identity: this.identity, epoch: this.#context.epoch };
  }

  /** Whether the voter is offline because its disk is full. It will be retried. */
  get full(): boolean {
    return this.#full && this.#disk !== undefined;
  }

  /** Position up to which this voter is synced under this leadership; 0 while it is not online. */
  get syncedPosition(): number {
    return this.#synced;
  }

  /** Whether the voter is writing or about to write. */
  get busy(): boolean {
    return this.#pump !== undefined;
  }

  /** The typical duration of a write to this voter. */
  get usualMs(): number {
    return this.#usualMs;
  }

  get holder(): ReplicaHolder | undefined {
    return this.#holder;
  }

  get replicaPosition(): number {
    return this.#holder?.point?.position ?? 0;
  }

  /**
   * The position after which the other logs must keep entries for this voter. Without them a slow voter would go
   * offline, and a bring-up would keep restarting. It is undefined once the voter lags so far that it could fill the
   * other disks.
   */
  get needsAfter(): number | undefined {
    const { history } = this.#context;
    if (this.online) {
      return history.batchesBehind(this.#synced) * REPLICA_BATCH_BYTES > LOG_KEPT_BYTES_MAX ? undefined : this.#synced;
    }
    if (this.#needs === undefined || history.pushedBytes - this.#needs.sinceBytes > LOG_KEPT_BYTES_MAX) {
      return undefined;
    }
    return this.#needs.position;
  }

  #need(position: number): void {
    this.#needs = { position, sinceBytes: this.#needs?.sinceBytes ?? this.#context.history.pushedBytes };
  }

  status(): VoterStatus {
    const inReplica = this.#holder?.replica.damage;
    const damage = inReplica === undefined ? this.#writer?.damage : `its replica failed verification (${inReplica})`;
    return {
      number: this.number,
      state: this.online && damage !== undefined ? 'damaged' : this.#state,
      syncedPosition: this.#synced,
      replicaPosition: this.replicaPosition,
      reason: this.online ? damage && `${damage}; "ostraka scrub" repairs it` : this.#reason,
    };
  }

  /**
   * Sets the voter's disk, or undefined if it left, and brings the voter up. Resolves when it is online or the attempt
   * has failed.
   */
  async setDisk(disk: Disk | undefined, prepared?: PreparedVoter): Promise<void> {
    this.#end(
      disk === undefined ? 'absent' : 'behind',
      disk === undefined ? 'its disk is offline' : 'it is catching up',
    );
    this.#disk = disk;
    if (disk === undefined || this.#closed) return;
    const tenure = this.#tenure;
    this.#bringUps++;
    try {
      await this.#bringUp(disk, tenure, prepared);
    } catch (thrown) {
      this.#lose(tenure, thrown);
    } finally {
      this.#bringUps--;
    }
  }

  /** Starts writing pending work, unless the voter is already writing. */
  kick(): void {
    if (this.#closed || this.#state !== 'online' || this.#pump !== undefined) return;
    const tenure = this.#tenure;
    this.#pump = this.#write(tenure)
      .catch((thrown: unknown) => {
        this.#lose(tenure, thrown);
      })
      .finally(() => {
        this.#pump = undefined;
        // More work may have arrived since the last check.
        if (this.#hasWork()) this.kick();
      });
  }

  /** Resolves when the voter is not writing. */
  async settled(): Promise<void> {
    while (this.#pump !== undefined) await this.#pump;
  }

  /** Updates the mark without waiting for another append. */
  settleMark(): void {
    this.#markWanted = true;
    this.kick();
  }

  /** Drops the log files that end at or before both `position` and the voter's own replica. */
  trim(position: number): void {
    if (!this.keepsLog) this.#trimTo = Math.max(this.#trimTo, Math.min(position, this.replicaPosition));
    this.kick();
  }

  /** The position up to which the replica may be fed: entries must be durable and in this voter's own log. */
  get applicable(): number {
    return Math.min(this.#context.durablePosition(), this.#synced);
  }

  /** Whether the replica is unusable or lacks applicable entries up to `end`. */
  replicaBehind(end: number): boolean {
    const point = this.#holder?.point;
    return point === undefined || point.position < Math.min(end, this.applicable);
  }

  /**
   * Applies the entries up to `end` that are applicable now. They are read from this voter's log, which reaches back to
   * the replica.
   */
  async feedReplica(end = Infinity): Promise<void> {
    const tenure = this.#tenure;
    const voter = this.current;
    if (voter === undefined) return;
    const { holder, disk, writer } = voter;
    try {
      await holder.run(async () => {
        const last = Math.min(end, this.applicable);
        for (;;) {
          if (tenure !== this.#tenure) return;
          const point = holder.point;
          if (point === undefined) throw new OperatingError('EIO', 'its replica is damaged');
          if (point.position >= last) return;
          // The replica is shared between epochs, so it must not change after a new leader has read it (I9).
          await this.#checkFence(disk);
          // Use the same batches as the other voters, so that the net effect of each is computed only once.
          const stepEnd =
            this.#context.history.batchEnd(point.position) ?? lastOfFile(writer.table, point.position + 1, last);
          await applySome(holder.replica, disk, writer.table, point, Math.min(stepEnd, last));
        }
      });
    } catch (thrown) {
      this.#lose(tenure, thrown);
    }
  }

  /** Returns some of the replica's unused space. Resolves true if there is more. */
  async shrinkReplica(rewrites = false): Promise<boolean> {
    const tenure = this.#tenure;
    const voter = this.current;
    if (voter === undefined) return false;
    const { holder, disk } = voter;
    try {
      return await holder.run(() => this.#checkFence(disk).then(() => holder.replica.shrink(rewrites)));
    } catch (thrown) {
      this.#lose(tenure, thrown);
      return false;
    }
  }

  /** Replaces the replica by a copy while the voter stays online. @throws OperatingError */
  async replaceReplica(source: ReplicaSource): Promise<void> {
    const voter = this.current;
    if (voter === undefined) throw new OperatingError('EIO', 'its voter is offline');
    await replaceReplica(voter.holder, source, async ({ position }) => {
      await this.#checkFence(voter.disk);
      if (position < Math.max(this.#trimTo, voter.writer.table.base.position)) {
        throw new OperatingError('EIO', 'its log does not reach back to the copy');
      }
    });
  }

  /**
   * Runs a task between two writes. Resolves when it has run or the voter is offline; a task that fails takes the voter
   * offline.
   */
  withWriter(run: (writer: VoterWriter) => Promise<void>): Promise<void> {
    if (this.#closed || !this.online) return Promise.resolve();
    return new Promise((done) => {
      this.#tasks.push({ run, done });
      this.kick();
    });
  }

  /** Waits for pending writes and closes the files. The link cannot be used again. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#retry.cancel();
    await this.settled();
    for (const { done } of this.#tasks.splice(0)) done();
    const writer = this.#writer;
    const holder = this.#holder;
    this.#writer = undefined;
    this.#holder = undefined;
    this.#tenure++;
    if (this.online && writer?.markBehind === true) await writer.writeMark().catch(ignoreOptionalStep);
    await Promise.all([this.#closing, writer?.close(), holder?.close()]);
  }

  // ── Bringing up

  async #bringUp(disk: Disk, tenure: number, prepared: PreparedVoter | undefined): Promise<void> {
    const { epoch, history, replicas } = this.#context;
    this.#holder = prepared?.holder;
    // The same files must not be open twice.
    await this.#closing;
    this.#checkTenure(tenure);
    const image = prepared?.image ?? (await readVoter(disk, this.identity));
    this.#checkTenure(tenure);
    if (image.promised > epoch) throw new PromisedAway(image.promised);
    if (image.broken !== undefined && !this.#learner) {
      this.#state = 'broken';
      this.#reason = image.broken;
      this.#context.log('warn', `voter ${this.number} is broken and will be repaired: ${image.broken}`, {
        disk: disk.directory,
      });
    }
    if (!image.names.promises.includes(epoch)) {
      await disk.makeDirectory(QUORUM_DIRECTORY);
      await disk.syncDirectory('');
      await writePromise(disk, this.identity, epoch);
      this.#checkTenure(tenure);
    }
    const holder = this.#holder ?? (await ReplicaHolder.open(replicas, disk));
    if (tenure !== this.#tenure) await holder.close();
    this.#checkTenure(tenure);
    this.#holder = holder;
    const writer = await planVoter(this.#context, this, { disk, image, holder }, (position) => this.#need(position));
    this.#checkTenure(tenure);
    this.#writer = writer;
    this.#need(writer.written.position);
    await this.#catchUp(writer, tenure);
    await writer.createMark();
    this.#checkTenure(tenure);
    history.setSource(this.number, { disk, table: writer.table });
    await this.#catchUp(writer, tenure);
    await this.#checkFence(disk);
    this.#checkTenure(tenure);
    this.#synced = writer.written.position;
    this.#needs = undefined;
    this.#state = 'online';
    this.#reason = undefined;
    this.#lastFailure = undefined;
    this.#full = false;
    this.#context.changed(this);
    this.kick();
  }

  async #catchUp(writer: VoterWriter, tenure: number): Promise<void> {
    for (;;) {
      const end = this.#context.target();
      if (writer.written.position >= end) return;
      const records = await this.#context.history.read(writer.written.position + 1, end, LOG_BATCH_BYTES_MAX);
      this.#checkTenure(tenure);
      await writer.append(records);
      this.#checkTenure(tenure);
      if (this.#needs !== undefined) this.#need(writer.written.position);
    }
  }

  // ── Writing

  #hasWork(): boolean {
    if (this.#state !== 'online' || this.#writer === undefined) return false;
    if (this.#tasks.length > 0) return true;
    const { written, table, markBehind } = this.#writer;
    return (
      written.position < this.#context.target() ||
      this.#trimTo > table.base.position ||
      (this.#markWanted && markBehind)
    );
  }

  async #write(tenure: number): Promise<void> {
    const writer = must(this.#writer, 'an online voter has a writer');
    for (;;) {
      const end = this.#context.target();
      if (writer.written.position < end) {
        const { history } = this.#context;
        const from = writer.written.position + 1;
        const records =
          history.readNow(from, end, LOG_BATCH_BYTES_MAX) ?? (await history.read(from, end, LOG_BATCH_BYTES_MAX));
        this.#checkTenure(tenure);
        const names = await this.#append(writer, records);
        this.#checkNames(names);
        this.#checkTenure(tenure);
        this.#synced = writer.written.position;
        this.#context.changed(this);
        await this.#afterAppend(writer);
      } else if (this.#trimTo > writer.table.base.position) {
        const to = this.#trimTo;
        this.#trimTo = 0;
        await writer.trim(to);
      } else if (this.#markWanted && writer.markBehind) {
        this.#markWanted = false;
        await this.#writeMark(writer);
      } else {
        const task = this.#tasks.shift();
        if (task === undefined) return;
        await this.#checkFence(must(this.#disk, 'an online voter has a disk'))
          .then(() => task.run(writer))
          .finally(task.done);
      }
      this.#checkTenure(tenure);
    }
  }

  async #append(writer: VoterWriter, records: readonly LogRecord[]): Promise<string> {
    const { clock } = this.#context;
    const startMs = clock.monotonicMs();
    const names = await writer.append(records);
    this.#usualMs += (clock.monotonicMs() - startMs - this.#usualMs) / 8;
    return names;
  }

  /** Does occasional work after an append has been acknowledged, so that callers do not wait for it. */
  async #afterAppend(writer: VoterWriter): Promise<void> {
    const { clock, markIntervalMs } = this.#context;
    await writer.prepare();
    if (clock.monotonicMs() - this.#markedMs >= markIntervalMs) await this.#writeMark(writer);
  }

  async #writeMark(writer: VoterWriter): Promise<void> {
    await writer.writeMark();
    this.#markedMs = this.#context.clock.monotonicMs();
  }

  /** Throws if a newer leader exists. Called before any change to files that outlive this epoch. */
  async #checkFence(disk: Disk): Promise<void> {
    const names = await surveyVoter(disk);
    if (names === undefined) throw new OperatingError('EIO', 'its quorum files are gone', { disk: disk.directory });
    this.#checkPromises(names);
  }

  /**
   * Does the same check on the names that were listed after a sync. They rarely change, so the last result is cached.
   */
  #checkNames(names: string): void {
    if (names === this.#seenNames) return;
    this.#checkPromises(parseNames(names.split('/')));
    this.#seenNames = names;
  }

  #checkPromises(names: VoterNames): void {
    const { epoch } = this.#context;
    const promised = highestNamedEpoch({ ...names, marks: [], logs: [] });
    if (promised > epoch) this.#fenced(promised);
  }

  #fenced(promised: number): never {
    this.#context.fenced(promised);
    throw new OperatingError('EROFS', `another process has opened this pool for writing (epoch ${promised})`);
  }

  // ── Going offline

  #checkTenure(tenure: number): void {
    if (tenure !== this.#tenure) throw new TenureEnded();
  }

  /** Takes the voter offline after an error of the current tenure, until its disk returns or a retry succeeds. */
  #lose(tenure: number, thrown: unknown): void {
    if (tenure !== this.#tenure || thrown instanceof TenureEnded) return;
    const error = asOperatingError(thrown);
    const disk = this.#disk;
    this.#full = error.code === 'ENOSPC' || error.code === 'EDQUOT';
    this.#end(this.#state === 'broken' ? 'broken' : 'behind', error.message);
    if (error.message !== this.#lastFailure) {
      this.#context.log('warn', `voter ${this.number} is offline: ${error.message}`, {
        disk: disk?.directory,
        code: error.code,
      });
    }
    this.#lastFailure = error.message;
    if (disk !== undefined && !this.#closed && !(thrown instanceof PromisedAway)) {
      this.#retry.failed(error, disk, () => {
        if (this.#disk === disk && !this.online) void this.setDisk(disk);
      });
    }
    this.#context.failed(this, error);
  }

  #end(state: VoterState, reason: string): void {
    this.#tenure++;
    this.#retry.cancel();
    const writer = this.#writer;
    const holder = this.#holder;
    this.#writer = undefined;
    this.#holder = undefined;
    this.#synced = 0;
    for (const { done } of this.#tasks.splice(0)) done();
    this.#markWanted = false;
    this.#seenNames = '';
    this.#trimTo = 0;
    this.#needs = undefined;
    // Before a voter first gets its disk, the history still needs the log that recovery read from it.
    if (this.#disk !== undefined) this.#context.history.dropSource(this.number);
    this.#state = state;
    this.#reason = reason;
    const before = this.#closing;
    this.#closing = Promise.all([before, writer?.close(), holder?.close()]);
    this.#context.changed(this);
  }
}
