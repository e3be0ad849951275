/**
 * The unsaved writes of one file. Batches are stored side by side, and committed one after another. If one fails, those
 * behind it are dropped too, so the file keeps a state that it really had.
 */
import { must } from '../../../base/assert.js';
import type { Cancel, Clock, Time } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { asOperatingError, isErrno, type OperatingError } from '../../../base/errors.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';
import { laterThan } from '../../../engine/namespace/api/file-times.js';
import { privilegesLost } from '../../../engine/namespace/api/modes.js';
import type { Attributes, Ino } from '../../../engine/namespace/api/namespace.js';
import type { SentBatch } from '../protocol.js';
import { Batch, type FileWrite } from './batch.js';
import type { DirectData } from './direct-data.js';
import { GrantedRoom } from './granted-room.js';
import type { RemotePartition } from './remote-partition.js';
import type { LostWrites } from './write-errors.js';
import type { JournaledBatch, WriteJournal } from './write-journal.js';

/** The writes to a file that stays open are sent after this time. */
export const BATCH_MS = 1000;
const SECTOR_BYTES = 512;

/** What all writers of a mount share. */
export interface WriterResources {
  readonly clock: Clock;
  readonly direct: DirectData;
  readonly buffers: BufferPool;
  readonly journal: WriteJournal;
  newChangeId(): string;
  /** Is called with a positive number for bytes that are written, and with a negative one when they have left. */
  countUnsaved(bytes: number): void;
}

export class BatchWriter {
  readonly room: GrantedRoom;
  /** The oldest comes first. Only the last may still take writes. */
  #batches: Batch[] = [];
  #open: { readonly batch: Batch; readonly cancelTimer: Cancel } | undefined;
  #lastTime: Time = { seconds: 0, nanoseconds: 0 };
  #lastError: OperatingError | undefined;
  readonly #commits = new Mutex();

  /** @param onLoss is told of a failure, and whether a truncation was lost with it */
  constructor(
    private readonly ino: Ino,
    private readonly partition: RemotePartition,
    private readonly resources: WriterResources,
    private readonly onLoss: (lost: LostWrites, hasLostTruncation: boolean) => void,
  ) {
    this.room = new GrantedRoom(partition.link, resources.clock);
  }

  get isDirty(): boolean {
    return this.#batches.length > 0;
  }

  /** Copies the bytes. The caller has taken their room. */
  add(given: Omit<FileWrite, 'time'>): void {
    const { clock, buffers } = this.resources;
    const { batchBytes } = this.partition.link;
    // The kernel takes a new mtime as the sign that its pages may be outdated.
    this.#lastTime = laterThan(this.#lastTime, clock.now());
    const write = { ...given, time: this.#lastTime };
    if (this.#open?.batch.takes(write, batchBytes) === false) this.send();
    if (this.#open === undefined) {
      const batch = new Batch(this.resources.newChangeId(), write, buffers);
      this.#batches.push(batch);
      this.#open = { batch, cancelTimer: clock.after(BATCH_MS, () => this.send()) };
    }
    this.resources.journal.add(this.ino, this.#open.batch.id, write);
    this.#open.batch.add(write);
    this.resources.countUnsaved(write.data.length);
    if (this.#open.batch.bytes >= batchBytes) this.send();
  }

  /**
   * Sends a write for which no room was granted, behind the earlier ones. The leader decides whether it fits.
   * @param id identifies the change
   * @param check is called after the wait for the earlier ones, and throws if the write must now be refused
   * @throws the leader's refusal, which affects no other write; the error with which earlier writes were lost
   */
  async sendAlone(id: string, write: Omit<FileWrite, 'time'>, check: () => void): Promise<void> {
    const { handle, offset, data, appends, caller } = write;
    const errorBefore = this.#lastError;
    this.send();
    await this.#commits.enqueue(async () => {
      if (this.#lastError !== errorBefore) throw must(this.#lastError, 'a batch has failed');
      check();
      this.room.expire();
      this.#lastTime = laterThan(this.#lastTime, this.resources.clock.now());
      const ranges = [{ offset, bytes: data.length, content: data }];
      const batch = { empties: false, appends, time: this.#lastTime, ranges, returnedBytes: this.room.takeExpired() };
      await this.partition.change(id, 'commit', [handle, batch, caller]);
    });
  }

  /** Begins to send the batch that is still taking writes. */
  send(): void {
    if (this.#open === undefined) return;
    const { batch, cancelTimer } = this.#open;
    this.#open = undefined;
    cancelTimer();
    this.resources.journal.close(batch.id);
    this.#enqueue(batch);
  }

  /** Sends a batch of an earlier process. Its id keeps it from being committed twice. */
  restore({ id, writes }: JournaledBatch): void {
    const batch = new Batch(id, must(writes[0], 'a batch has a write'), this.resources.buffers);
    for (const write of writes) batch.add(write);
    this.#batches.push(batch);
    this.resources.countUnsaved(batch.bytes);
    this.#enqueue(batch);
  }

  #enqueue(batch: Batch): void {
    const stage = async ({ offset, data }: Batch['ranges'][number]): Promise<SentBatch['ranges'][number]> => {
      const content = batch.isDropped
        ? data
        : await this.resources.direct.stage(this.partition.link, batch.last.handle, data);
      return { offset, bytes: data.length, content };
    };
    const staging = Promise.all(batch.ranges.map(stage));
    void this.#commits.enqueue(async () => this.#finish(batch, await staging));
  }

  /** Resolves when all writes so far are durable, or with the error of those that have failed. It awaits no recall. */
  async save(): Promise<OperatingError | undefined> {
    const before = this.#lastError;
    this.send();
    await this.#commits.enqueue(() => undefined);
    return this.#lastError === before ? undefined : this.#lastError;
  }

  /** Drops the batches that have not been sent. */
  drop(): void {
    for (const batch of this.#batches) batch.isDropped = true;
    this.send();
  }

  /** Returns the file's attributes with its unsaved writes. */
  attributes(): Promise<Attributes> {
    return this.#commits.enqueue(async () => {
      const saved = await this.partition.getattr(this.ino);
      const batches = this.#batches.filter(({ isDropped }) => !isDropped);
      return batches.reduce((attributes, batch) => withBatch(attributes, batch), saved);
    });
  }

  async #finish(batch: Batch, ranges: SentBatch['ranges']): Promise<void> {
    try {
      if (batch.isDropped) this.#discard(ranges);
      else await this.#commit(batch, ranges);
    } catch (thrown) {
      const hasLostTruncation = this.#batches.some(({ empties }) => empties);
      const ends = this.#batches.filter(({ last }) => !last.appends).map((lost) => lost.sizeAfter(0));
      this.drop();
      this.#lastError = asOperatingError(thrown);
      this.onLoss({ error: this.#lastError, end: Math.max(0, ...ends) }, hasLostTruncation);
    }
    this.#batches = this.#batches.filter((each) => each !== batch);
    this.resources.journal.remove(this.ino, batch.id);
    batch.close();
    this.resources.countUnsaved(-batch.bytes);
  }

  async #commit(batch: Batch, ranges: SentBatch['ranges']): Promise<void> {
    const { handle, appends, caller, time } = batch.last;
    const commit = async (sent: SentBatch['ranges']): Promise<void> => {
      const returnedBytes = this.room.takeExpired();
      const given = { empties: batch.empties, appends, time, ranges: sent, isAccepted: true, returnedBytes };
      await this.partition.change(batch.id, 'commit', [handle, given, caller]);
    };
    try {
      await commit(ranges);
    } catch (thrown) {
      if (!isErrno(thrown, 'ECANCELED')) throw thrown;
      // The blobs were staged with an earlier leader.
      await commit(batch.ranges.map(({ offset, data }) => ({ offset, bytes: data.length, content: data })));
    }
  }

  #discard(ranges: SentBatch['ranges']): void {
    const blobs = ranges.map(({ content }) => content).filter((content) => typeof content === 'number');
    if (blobs.length > 0) this.partition.link.ask('discard', [blobs]).catch(ignoreOptionalStep);
  }
}

function withBatch(attributes: Attributes, batch: Batch): Attributes {
  const { caller } = batch.last;
  const time = laterThan(attributes.ctime, batch.last.time);
  const inGroup = (gid: number): boolean => caller.groups?.includes(gid) === true;
  const lostBits = caller.uid === 0 ? 0 : privilegesLost(attributes, { ...caller, inGroup });
  const keptBlocks = batch.empties ? 0 : attributes.blocks;
  return {
    ...attributes,
    mode: attributes.mode & ~lostBits,
    size: batch.sizeAfter(attributes.size),
    blocks: Math.max(1, keptBlocks + Math.ceil(batch.bytes / SECTOR_BYTES)),
    mtime: time,
    ctime: time,
  };
}
