/**
 * One voter of a leading log: brings it up, feeds it what is appended, feeds its durable replica what is durable. Made by `LeadingLog`, one
 * for each voter; lives as long as the leadership, while the voter's disk comes and goes.
 *
 *   absent ──setDisk──▶ behind ──bringUp: read, promise, replica, entries, mark──▶ online
 *      ▲                  ▲  ▲                                                       │
 *      │                  │  └────── any error (tried again later) ─────────────────┤
 *      └── disk left ─────┴─ (broken, where it is damaged below its mark) ◀──────────┘
 *
 * It counts as online only when its log holds the history and its replica and log alone would do for a recovery (I7). A write is acknowledged
 * after it was synced and, after that, no promise of a higher epoch was seen on the voter (I9): a new leader promises first and reads
 * then, so either it sees the write or we see the promise.
 */
import { must } from '../../base/assert.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import type { Disk } from '../../disk/device/disk.js';
import type { LinkContext } from './link-context.js';
import type { VoterFiles } from '../files/log-damage.js';
import { applySome, lastOfFile } from '../files/log-run.js';
import type { VoterState, VoterStatus } from '../api/quorum-log.js';
import type { LogRecord } from '../format/record.js';
import { ReplicaHolder } from '../history/replica-holder.js';
import { replaceReplica } from '../history/replica-repair.js';
import type { ReplicaSource } from '../api/state-machine.js';
import { highestEpoch, parseNames, QUORUM_DIRECTORY, type VoterIdentity, type VoterNames } from '../format/voter-format.js';
import { planVoter } from './voter-plan.js';
import { PromisedAway, readVoter, surveyVoter, type VoterImage } from '../files/voter-reader.js';
import { VoterRetry } from './voter-retry.js';
import { writePromise, type VoterWriter } from '../files/voter-writer.js';
import { LOG_BATCH_BYTES_MAX, LOG_KEPT_BYTES_MAX, LOG_BATCH_BYTES } from '../limits.js';

/** An online voter's disk, log writer and replica. They are valid until it goes offline. */
export interface OnlineVoter extends VoterFiles {
  readonly holder: ReplicaHolder;
}

/** What recovery has read and opened already. */
export interface PreparedVoter {
  readonly image: VoterImage;
  readonly holder: ReplicaHolder | undefined;
}

/** The disk of a bring-up or write left meanwhile: nothing to report. */
class TenureEnded extends Error {}

export class VoterLink {
  readonly identity: VoterIdentity;
  readonly #context: LinkContext<VoterLink>;
  readonly #learner: boolean;
  #disk: Disk | undefined;
  /** Counts comings and goings: what belongs to an earlier one ends without effect. */
  #tenure = 0;
  #state: VoterState = 'absent';
  #reason: string | undefined;
  /** Why it was out the last time: a retry that ends in the same way is no news. A disk that can only be read may stay in for long. */
  #lastFailure: string | undefined;
  #full = false;
  #synced = 0;
  #writer: VoterWriter | undefined;
  #holder: ReplicaHolder | undefined;
  #pump: Promise<void> | undefined;
  #closing: Promise<unknown> = Promise.resolve();
  #trimTo = 0;
  /** Entries that it needs while it is brought up come after this one; and what the log had grown to when that began. */
  #needs: { position: number; readonly sinceBytes: number } | undefined;
  /** Of its writes lately. */
  #usualMs = 0;
  #noteMark = false;
  #notedMs = 0;
  /** What the voter's directory held after the last append. */
  #seenNames = '';
  readonly #retry: VoterRetry;
  #closed = false;
  #bringUps = 0;
  /** Tasks of `withWriter`. Each of the audit and the idle cleaner waits for one at a time. */
  readonly #tasks: { readonly run: (writer: VoterWriter) => Promise<void>; readonly done: () => void }[] = [];
  /** While this is set, no log file is trimmed: the replica is about to be replaced by an older one. */
  keepsLog = false;

  /** @param learner it never voted: that it has no files yet is nothing to worry about */
  constructor(context: LinkContext<VoterLink>, voter: number, absentReason: string | undefined, learner: boolean) {
    this.#context = context;
    this.#retry = new VoterRetry(context);
    this.#learner = learner;
    this.identity = { poolId: context.poolId, voter };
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
    const [disk, writer, holder] = [this.#disk, this.#writer, this.#holder];
    if (!this.online || disk === undefined || writer === undefined || holder === undefined) return undefined;
    return { disk, writer, holder, identity: this.identity, epoch: this.#context.epoch };
  }

  /** It is out because its disk has no room, and is tried again. */
  get full(): boolean {
    return this.#full && this.#disk !== undefined;
  }

  /** Position up to which this voter is synced under this leadership; 0 while it is not online. */
  get syncedPosition(): number {
    return this.#synced;
  }

  /** Is it writing, or about to? */
  get busy(): boolean {
    return this.#pump !== undefined;
  }

  /** How long a write of it takes, ms, about. */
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
   * The others' logs must keep what comes after this entry: a slow voter would be out without it, and one that is brought up would have to begin anew with each
   * attempt. Not for ever: a voter that cannot keep up shall not fill the others' disks.
   */
  get needsAfter(): number | undefined {
    const { history } = this.#context;
    if (this.online) return history.stretchesBehind(this.#synced) * LOG_BATCH_BYTES > LOG_KEPT_BYTES_MAX ? undefined : this.#synced;
    if (this.#needs === undefined || history.pushedBytes - this.#needs.sinceBytes > LOG_KEPT_BYTES_MAX) return undefined;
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

  /** The disk left (undefined) or came (back); brings the voter up. Resolves when it is online, or was given up for now. */
  async setDisk(disk: Disk | undefined, prepared?: PreparedVoter): Promise<void> {
    this.#end(disk === undefined ? 'absent' : 'behind', disk === undefined ? 'its disk is not there' : 'it is being brought up');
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

  /** There is more to write. */
  kick(): void {
    if (this.#closed || this.#state !== 'online' || this.#pump !== undefined) return;
    const tenure = this.#tenure;
    this.#pump = this.#write(tenure)
      .catch((thrown: unknown) => {
        this.#lose(tenure, thrown);
      })
      .finally(() => {
        this.#pump = undefined;
        // Something may have come after the last look.
        if (this.#hasWork()) this.kick();
      });
  }

  /** Resolves when it is not writing. */
  async settled(): Promise<void> {
    while (this.#pump !== undefined) await this.#pump;
  }

  /** Makes the mark durable though nothing more is to be written. */
  settleMark(): void {
    this.#noteMark = true;
    this.kick();
  }

  /** Removes log files behind `position` and the own replica. */
  trim(position: number): void {
    if (!this.keepsLog) this.#trimTo = Math.max(this.#trimTo, Math.min(position, this.replicaPosition));
    this.kick();
  }

  /** How far the durable replica may go: never ahead of the barrier, nor of this voter's own log. */
  get applicable(): number {
    return Math.min(this.#context.durablePosition(), this.#synced);
  }

  /** There is something for the durable replica up to `end`, or it is damaged. */
  replicaBehind(end: number): boolean {
    const point = this.#holder?.point;
    return point === undefined || point.position < Math.min(end, this.applicable);
  }

  /** Brings the durable replica up to `end`, as far as that is durable and synced here when it begins: from this voter's log, which reaches back to it. */
  async feedReplica(end = Infinity): Promise<void> {
    const tenure = this.#tenure;
    const voter = this.current;
    if (voter === undefined) return;
    const { holder, disk, writer } = voter;
    try {
      await holder.run(async () => {
        for (const last = Math.min(end, this.applicable); ;) {
          if (tenure !== this.#tenure) return;
          const point = holder.point;
          if (point === undefined) throw new OperatingError('EIO', 'its replica is damaged');
          if (point.position >= last) return;
          // The file is the voter's, not this epoch's: a new leader shall find it as it reads it (I9).
          await this.#checkFence(disk);
          // In the steps in which the others go: the net effect of each is found once for all.
          const stepEnd = this.#context.history.stretchEnd(point.position) ?? lastOfFile(writer.table, point.position + 1, last);
          await applySome(holder.replica, disk, writer.table, point, Math.min(stepEnd, last));
        }
      });
    } catch (thrown) {
      this.#lose(tenure, thrown);
    }
  }

  /** Returns some of the replica's unused space. Resolves true if there is more. */
  async shrinkReplica(): Promise<boolean> {
    const tenure = this.#tenure;
    const voter = this.current;
    if (voter === undefined) return false;
    const { holder, disk } = voter;
    try {
      return await holder.run(() => this.#checkFence(disk).then(() => holder.replica.shrink()));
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
      if (position < Math.max(this.#trimTo, voter.writer.table.base.position))
        throw new OperatingError('EIO', 'its log does not reach back to the copy');
    });
  }

  /** Runs a task between two writes. Resolves when it has run or the voter is offline; a task that fails takes the voter offline. */
  withWriter(run: (writer: VoterWriter) => Promise<void>): Promise<void> {
    if (this.#closed || !this.online) return Promise.resolve();
    return new Promise((done) => {
      this.#tasks.push({ run, done });
      this.kick();
    });
  }

  /** Waits for what is being written and closes the files. The link is of no use afterwards. */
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
    if (this.online && writer?.markBehind === true) await writer.note().catch(ignoreFailure);
    await Promise.all([this.#closing, writer?.close(), holder?.close()]);
  }

  // ── Bringing up ──────────────────────────────────────────────────────────────────────────────────────────────────────────────────

  async #bringUp(disk: Disk, tenure: number, prepared: PreparedVoter | undefined): Promise<void> {
    const { epoch, history, replicas } = this.#context;
    this.#holder = prepared?.holder;
    // The same files must not be open twice.
    await this.#closing;
    this.#still(tenure);
    const image = prepared?.image ?? (await readVoter(disk, this.identity));
    this.#still(tenure);
    if (image.promised > epoch) throw new PromisedAway(image.promised);
    if (image.broken !== undefined && !this.#learner) {
      this.#state = 'broken';
      this.#reason = image.broken;
      this.#context.log('warn', `voter ${this.number} is broken and will be repaired: ${image.broken}`, { disk: disk.directory });
    }
    if (!image.names.promises.includes(epoch)) {
      await disk.makeDirectory(QUORUM_DIRECTORY);
      await disk.syncDirectory('');
      await writePromise(disk, this.identity, epoch);
      this.#still(tenure);
    }
    const holder = this.#holder ?? (await ReplicaHolder.open(replicas, disk));
    if (tenure !== this.#tenure) await holder.close();
    this.#still(tenure);
    this.#holder = holder;
    const writer = await planVoter(this.#context, this, { disk, image, holder }, (position) => this.#need(position));
    this.#still(tenure);
    this.#writer = writer;
    this.#need(writer.written.position);
    await this.#catchUp(writer, tenure);
    await writer.createMark();
    this.#still(tenure);
    history.setSource(this.number, { disk, table: writer.table });
    await this.#catchUp(writer, tenure);
    await this.#checkFence(disk);
    this.#still(tenure);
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
      this.#still(tenure);
      await writer.append(records);
      this.#still(tenure);
      if (this.#needs !== undefined) this.#need(writer.written.position);
    }
  }

  // ── Writing ──────────────────────────────────────────────────────────────────────────────────────────────────────────────────────

  #hasWork(): boolean {
    if (this.#state !== 'online' || this.#writer === undefined) return false;
    if (this.#tasks.length > 0) return true;
    const { written, table, markBehind } = this.#writer;
    return written.position < this.#context.target() || this.#trimTo > table.base.position || (this.#noteMark && markBehind);
  }

  async #write(tenure: number): Promise<void> {
    const writer = must(this.#writer, 'an online voter has a writer');
    for (;;) {
      const end = this.#context.target();
      if (writer.written.position < end) {
        const { history } = this.#context;
        const from = writer.written.position + 1;
        const records = history.readNow(from, end, LOG_BATCH_BYTES_MAX) ?? (await history.read(from, end, LOG_BATCH_BYTES_MAX));
        this.#still(tenure);
        const names = await this.#append(writer, records);
        this.#checkNames(names);
        this.#still(tenure);
        this.#synced = writer.written.position;
        this.#context.changed(this);
        await this.#afterAppend(writer);
      } else if (this.#trimTo > writer.table.base.position) {
        const to = this.#trimTo;
        this.#trimTo = 0;
        await writer.trim(to);
      } else if (this.#noteMark && writer.markBehind) {
        this.#noteMark = false;
        await this.#note(writer);
      } else {
        const task = this.#tasks.shift();
        if (task === undefined) return;
        await this.#checkFence(must(this.#disk, 'an online voter has a disk'))
          .then(() => task.run(writer))
          .finally(task.done);
      }
      this.#still(tenure);
    }
  }

  async #append(writer: VoterWriter, records: readonly LogRecord[]): Promise<string> {
    const { clock } = this.#context;
    const startMs = clock.monotonicMs();
    const names = await writer.append(records);
    this.#usualMs += (clock.monotonicMs() - startMs - this.#usualMs) / 8;
    return names;
  }

  /** What need not be done with each append, and whoever waits for the append does not wait for. */
  async #afterAppend(writer: VoterWriter): Promise<void> {
    const { clock, markIntervalMs } = this.#context;
    await writer.prepare();
    if (clock.monotonicMs() - this.#notedMs >= markIntervalMs) await this.#note(writer);
  }

  async #note(writer: VoterWriter): Promise<void> {
    await writer.note();
    this.#notedMs = this.#context.clock.monotonicMs();
  }

  /** Does nobody else lead? Asked before files change that outlive this epoch. */
  async #checkFence(disk: Disk): Promise<void> {
    const names = await surveyVoter(disk);
    if (names === undefined) throw new OperatingError('EIO', 'its quorum files are gone', { disk: disk.directory });
    this.#checkPromises(names);
  }

  /** The same of names that were listed after a sync. They are hardly ever others than the last time. */
  #checkNames(names: string): void {
    if (names === this.#seenNames) return;
    this.#checkPromises(parseNames(names.split('/')));
    this.#seenNames = names;
  }

  #checkPromises(names: VoterNames): void {
    const { epoch } = this.#context;
    const promised = highestEpoch({ ...names, marks: [], logs: [] });
    if (promised > epoch) this.#fenced(promised);
  }

  #fenced(promised: number): never {
    this.#context.fenced(promised);
    throw new OperatingError('EROFS', `another process leads this pool in epoch ${promised}`);
  }

  // ── Going ────────────────────────────────────────────────────────────────────────────────────────────────────────────────────────

  #still(tenure: number): void {
    if (tenure !== this.#tenure) throw new TenureEnded();
  }

  /** An error of the present tenure takes the voter out until its disk returns, or a retry. */
  #lose(tenure: number, thrown: unknown): void {
    if (tenure !== this.#tenure || thrown instanceof TenureEnded) return;
    const error = asOperatingError(thrown);
    const disk = this.#disk;
    this.#full = error.code === 'ENOSPC' || error.code === 'EDQUOT';
    this.#end(this.#state === 'broken' ? 'broken' : 'behind', error.message);
    if (error.message !== this.#lastFailure)
      this.#context.log('warn', `voter ${this.number} is out: ${error.message}`, { disk: disk?.directory, code: error.code });
    this.#lastFailure = error.message;
    if (disk !== undefined && !this.#closed && !(thrown instanceof PromisedAway))
      this.#retry.failed(error, disk, () => {
        if (this.#disk === disk && !this.online) void this.setDisk(disk);
      });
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
    this.#noteMark = false;
    this.#seenNames = '';
    this.#trimTo = 0;
    this.#needs = undefined;
    // At the start the history knows the voters' logs from recovery: they stay until the voters have had their turn.
    if (this.#disk !== undefined) this.#context.history.dropSource(this.number);
    this.#state = state;
    this.#reason = reason;
    const before = this.#closing;
    this.#closing = Promise.all([before, writer?.close(), holder?.close()]);
    this.#context.changed(this);
  }
}
