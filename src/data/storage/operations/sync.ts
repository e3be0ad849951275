/**
 * Makes written records durable, and rescues those whose sync failed (I2, I4).
 *
 * A shard that cannot be rewritten elsewhere becomes missing in the blob's location, after its disk has been recorded
 * as offline. If fewer than k shards of a blob can be read, every later round tries again. Until one succeeds `sync`
 * rejects, because the entry that points to the blob cannot become durable (`blocked`).
 *
 * A lost blob that has been deleted is given up instead. Its round resolves false, so the log asks again and its next
 * barrier covers the deletion too. No barrier falls between the entry that points to the blob and the entry that
 * deletes it: recovery keeps both, or cuts the log before the first.
 *
 *   round: sync all disks in parallel ──all good──▶ true
 *            └─ sync failed or disk offline ─▶ reconstruct its shards elsewhere ─▶ update the index (`onMoved`) ─▶
 *            false
 */
import { allSettled, asOperatingError, crashOnBug, isErrno, OperatingError, orElse } from '../../../base/errors.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { plural } from '../../../base/plural.js';
import { MISSING, missingShards, replacedShards, samePlace } from '../format/location-codec.js';
import type { Freeing } from './freeing.js';
import type { ShardMoves } from './moves.js';
import { shardLocation, type StorageState } from '../disks/pool.js';
import type { ShardReader } from './reader.js';
import { stripeGeometry } from '../format/record.js';
import type { LiveBlob } from '../segments/segment.js';
import type { SuspectShard } from '../segments/disk-segments.js';
import type { StoredBlob } from '../api/storage.js';
import { SYNC_TIMEOUT_FACTOR, SYNC_TIMEOUT_MS_MIN } from '../limits.js';
import type { Fill, Writer } from './writer.js';

/** The number of blobs that are rewritten at once after a failed sync. Each has its content in memory. */
const MOVES_IN_FLIGHT_MAX = 2;

interface UnreportedMove {
  readonly old: Location;
  readonly now: StoredBlob;
}

export class Syncer {
  /** Bytes written since the last round began. */
  writtenBytes = 0;
  /** See `Storage.onLostBlob`. */
  isDeleted: (blob: BlobId) => Promise<boolean> = async () => false;
  readonly #pool: StorageState;
  readonly #reader: ShardReader;
  readonly #writer: Writer;
  readonly #moves: ShardMoves;
  readonly #freeing: Freeing;
  readonly #slots = new Semaphore(MOVES_IN_FLIGHT_MAX);
  #running: Promise<boolean> | undefined;
  #next: Promise<boolean> | undefined;
  /** The shards whose sync failed, and that are not elsewhere yet. Bounded like all unsynced records. */
  readonly #suspects = new Set<SuspectShard>();
  /** The suspect shards whose blobs could not be read at the last attempt. */
  readonly #unreadable = new Set<SuspectShard>();
  #failure: OperatingError | undefined;
  /** Blobs that nothing points to, until a round has seen all of their records. */
  readonly #left = new Set<BlobId>();
  /** Blobs that are being moved, and those of them that were freed meanwhile. */
  readonly #moving = new Set<BlobId>();
  readonly #freed = new Set<BlobId>();
  /** Moves that the index did not take yet. */
  #unreported: UnreportedMove[] = [];

  constructor(pool: StorageState, reader: ShardReader, writer: Writer, moves: ShardMoves, freeing: Freeing) {
    this.#freeing = freeing;
    this.#pool = pool;
    this.#reader = reader;
    this.#writer = writer;
    this.#moves = moves;
  }

  /** True if everything written is synced and no work remains from earlier rounds. */
  get clean(): boolean {
    return (
      this.#pool.tally.unsyncedBytes === 0 &&
      !this.#running &&
      this.#suspects.size === 0 &&
      this.#unreported.length === 0
    );
  }

  /** True during a round. */
  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** See `Storage.syncFailure`. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  /** See `Storage.syncBlocked`. */
  get blocked(): boolean {
    return this.#unreadable.size > 0;
  }

  /** See `Storage.sync`. Callers that arrive during a round share the next one. */
  sync(): Promise<boolean> {
    if (!this.#running) return this.#start();
    this.#next ??= this.#afterRunning();
    return this.#next;
  }

  async #afterRunning(): Promise<boolean> {
    // What those rounds move comes into the index after the caller asked, too.
    let unmoved = true;
    while (this.#running) {
      const movedNothing = await this.#running.catch(orElse(false));
      if (!movedNothing) unmoved = false;
    }
    this.#next = undefined;
    return (await this.#start()) && unmoved;
  }

  #start(): Promise<boolean> {
    const round = this.#round().finally(() => {
      this.#running = undefined;
    });
    this.#running = round;
    return round;
  }

  /** Notes that these records are no longer referenced, so they need not be rescued. */
  forget(location: Location): void {
    if (this.#moving.has(location.blob) && missingShards(location).length === 0) this.#freed.add(location.blob);
    for (const suspect of this.#suspects) {
      const { blob, shard } = suspect;
      if (
        blob.location.blob === location.blob &&
        samePlace(shardLocation(blob.location, shard), location.shards[shard] ?? MISSING)
      ) {
        this.#drop(suspect);
      }
    }
  }

  /** Notes that a blob was never referenced, so its records need not be rescued, even if their sync fails later. */
  leave(blob: BlobId): void {
    if (this.clean) return;
    this.#left.add(blob);
    this.#dropLeft();
  }

  #dropLeft(): void {
    for (const suspect of this.#suspects) {
      if (this.#left.has(suspect.blob.location.blob)) this.#drop(suspect);
    }
  }

  #drop(suspect: SuspectShard): void {
    this.#suspects.delete(suspect);
    this.#unreadable.delete(suspect);
    if (this.#suspects.size === 0) this.#failure = undefined;
  }

  /** Returns whether the suspects have been freed or dropped since they were noted. */
  #forgot(blob: BlobId, suspects: readonly SuspectShard[]): boolean {
    return this.#freed.delete(blob) || !suspects.some((suspect) => this.#suspects.has(suspect));
  }

  async #round(): Promise<boolean> {
    this.writtenBytes = 0;
    const left = [...this.#left];
    await this.#syncAll();
    this.#dropLeft();
    for (const blob of left) this.#left.delete(blob);
    if (this.#suspects.size === 0 && this.#unreported.length === 0) return true;
    await this.#reportMovesAgain();
    await this.#moveAll([...this.#suspects]);
    return false;
  }

  /**
   * Syncs all disks in parallel and collects the suspect shards. A late disk is waited for until its budget is spent
   * (late-disks.ts). It then goes offline, and its unsynced shards become suspect at once.
   */
  async #syncAll(): Promise<void> {
    const { lateDisks, options } = this.#pool;
    const startedMs = options.clock.monotonicMs();
    const failures: unknown[] = [];
    // A store has nothing to sync, so its answer says nothing about how long a local disk should take.
    let othersMs = this.#pool.space.dataMembers().some(({ disk }) => disk?.remote) ? Infinity : 0;
    const syncs = this.#pool.allDiskSegments().map((diskSegments) => {
      const object = diskSegments.disk;
      const sync = async (): Promise<void> => {
        const outcome = await diskSegments.sync();
        if (!object?.remote) othersMs = options.clock.monotonicMs() - startedMs;
        for (const suspect of outcome.suspects) this.#suspects.add(suspect);
        if (outcome.error) this.#pool.ioFailed(diskSegments.number, object, 'sync', outcome.error);
      };
      const done = sync().catch((thrown: unknown) => {
        crashOnBug(thrown);
        return failures.push(thrown);
      });
      return { disk: diskSegments.number, object, done };
    });
    const rules = { lateAfterMs: () => Math.max(SYNC_TIMEOUT_MS_MIN, SYNC_TIMEOUT_FACTOR * othersMs) };
    await lateDisks.all(syncs, rules);
    // Disks that were taken offline in the meantime still have to report their suspect shards.
    await Promise.all(syncs.map(({ done }) => done));
    if (failures.length > 0) throw failures[0];
  }

  async #reportMovesAgain(): Promise<void> {
    while (this.#unreported.length > 0) {
      const [move] = this.#unreported;
      if (move) await this.#pool.options.onMoved(move.old, move.now);
      this.#unreported.shift();
    }
  }

  async #moveAll(suspects: readonly SuspectShard[]): Promise<void> {
    const byBlob = Map.groupBy(suspects, ({ blob }) => blob);
    this.#pool.options.log(
      'warn',
      `rewriting ${plural(suspects.length, 'shard')} of ${plural(byBlob.size, 'blob')} because a sync failed`,
    );
    const moves = [...byBlob].map(([blob, shards]) => this.#slots.run(() => this.#move(blob, shards)));
    const failures = (await allSettled(moves)).filter((result) => result.status === 'rejected');
    const first = failures[0];
    if (first === undefined) return;
    const error = asOperatingError(first.reason);
    if (this.#suspects.size > 0) this.#failure = error;
    throw error;
  }

  /** The suspects could not be written elsewhere. Returns if nothing needs them any more, and throws otherwise. */
  async #notMoved(
    blob: BlobId,
    suspects: readonly SuspectShard[],
    error: OperatingError,
    unreadable: boolean,
  ): Promise<void> {
    const deleted = await this.isDeleted(blob).catch(orElse(false));
    if (this.#forgot(blob, suspects)) return;
    if (deleted) {
      this.#pool.options.log('info', `blob ${blob} could not be synced, but it has been deleted`);
      for (const suspect of suspects) this.#drop(suspect);
      return;
    }
    if (unreadable) {
      for (const suspect of suspects) {
        if (this.#suspects.has(suspect)) this.#unreadable.add(suspect);
      }
    }
    throw new OperatingError(error.code, `blob ${blob} cannot be made durable: ${error.message}`, {
      hint: 'Unsynced data cannot be read back. Bring the missing disks back online, or mount the pool again to discard that data.',
      cause: error,
    });
  }

  /**
   * Rewrites a blob's suspect shards elsewhere. On failure, the suspects or the unreported move remain for the next
   * round.
   */
  async #move(blob: LiveBlob, suspects: readonly SuspectShard[]): Promise<void> {
    if (this.#forgot(blob.location.blob, suspects)) return;
    const old = blob.location;
    const shards = suspects.map(({ shard }) => shard);
    this.#moving.add(old.blob);
    let wasRead = false;
    try {
      const data = await this.#reader.content(old, shards, 'quiet');
      wasRead = true;
      for (const suspect of suspects) this.#unreadable.delete(suspect);
      // I2: the writer records disks whose sync failed as offline before it leaves out a shard because of them.
      const location = { ...old, shards: old.shards.map((place, shard) => (shards.includes(shard) ? MISSING : place)) };
      const { stripeIo } = this.#pool.options;
      const fill: Fill = (records, watch) => stripeIo.store(stripeGeometry(old), data, records, watch);
      const { unplaced } = await this.#writer.write({ purpose: 'move', location, shards, fill, blob });
      if (unplaced.length > 0) {
        this.#pool.options.log(
          'warn',
          `blob ${old.blob} is endangered, with ${plural(unplaced.length, 'missing shard')}: ${unplaced.join(', ')}`,
        );
      }
    } catch (thrown) {
      return await this.#notMoved(old.blob, suspects, asOperatingError(thrown), !wasRead && isErrno(thrown, 'EIO'));
    } finally {
      this.#moving.delete(old.blob);
    }
    const forgotten = this.#forgot(old.blob, suspects);
    for (const suspect of suspects) this.#drop(suspect);
    // The blob was freed during the move, so nothing references the shards that were just written.
    if (forgotten) return this.#freeing.discard(replacedShards(blob.location, old));
    const now: StoredBlob = { location: blob.location, missing: missingShards(blob.location) };
    this.#moves.record(old, now.location);
    try {
      await this.#pool.options.onMoved(old, now);
    } catch (error) {
      this.#unreported.push({ old, now });
      throw error;
    }
  }
}
