/**
 * Removes points, and frees their space by mark and sweep. README.md says why this is safe beside another writer, and
 * at every crash. Nothing here needs free space before it has deleted what it can.
 */
import { inParallel } from '../../../base/async/in-parallel.js';
import { asOperatingError, isErrno, type OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Expired, Expiring } from './api.js';
import * as limits from '../limits.js';
import { expectedPoints, type RepositoryLogRecord, type RepositoryLogState, missingPoints, recordKey } from './log.js';
import { Marks } from './marks.js';
import type { RepositoryObject } from './packs/objects.js';
import {
  type ListedPack,
  listPacks,
  type PackObject,
  rangeBytes,
  type PackRanges,
  groupPackReads,
  packRunNumber,
} from './packs/pack-format.js';
import { ignoreDamage } from './packs/pack-reader.js';
import { PackBuilder } from './packs/pack-writer.js';
import type { RepositoryDependencies } from './dependencies.js';
import { currentGenerations } from './retention.js';

/**
 * Loads the repository's log, after repeating a sweep that has not ended. Such a sweep may still run in another
 * process, and free chunks that a new transfer would use. Repeating it leaves that process nothing to free.
 */
export async function stateAfterSweep(store: RepositoryDependencies): Promise<RepositoryLogState> {
  const state = await store.log.load();
  if (state.head?.sweep === undefined) return state;
  // Credentials that cannot delete must not stop the transfer.
  await store.objects.tryToWrite(() => new Expiry(store, false).run([]).catch(store.rethrow));
  return store.log.load();
}

/** Returns the checkpoint, unless its base has been removed. */
function resumable({ head, points, damaged }: RepositoryLogState): RepositoryLogRecord['checkpoint'] {
  const { baseRoot = '' } = head?.checkpoint ?? {};
  const hasBase = baseRoot === '' || [...points.values()].some(({ tree }) => tree.root === baseRoot);
  return hasBase || damaged.length > 0 ? head?.checkpoint : undefined;
}

export class Expiry {
  readonly #result = {
    removedPoints: 0,
    retainedPoints: 0,
    vanishedPoints: 0,
    freedBytes: 0,
    rewrittenBytes: 0,
    retainedBytes: 0,
  };
  /** A pack that cannot be rewritten does not hold up the others. */
  #failure: OperatingError | undefined;

  constructor(
    private readonly store: RepositoryDependencies,
    private isThorough: boolean,
    private readonly marksMax = limits.MARKS_MAX,
  ) {}

  async run(points: readonly Expiring[]): Promise<Expired> {
    const wasFull = await this.#remove(await this.#load(), points);
    let state = await this.#load();
    if (!wasFull && !this.#isDue(state)) return this.#result;
    const [damaged] = state.damaged;
    if (damaged !== undefined) {
      return { ...this.#result, obstacle: `the backup's object ${recordKey(damaged)} is damaged` };
    }
    this.isThorough ||= state.head?.sweep === 'thorough';
    const sweep = this.isThorough ? 'thorough' : 'routine';
    if (state.head?.sweep !== sweep) {
      const noted = state.last + 1;
      const isEmpty = state.points.size === 0 && resumable(state) === undefined;
      const isNoted = await this.#appendNote(state, { sweep, chunks: isEmpty ? undefined : state.head?.chunks });
      if (isNoted) state = await this.#load();
      // A transfer that has begun since may use what this sweep would free.
      if (isNoted && state.last !== noted) return this.#result;
    }

    const obstacle = await this.#sweep(state).catch(async (thrown: unknown) => {
      // The sweep of another writer looks like damage.
      if (isErrno(thrown, 'EBADMSG') || isErrno(thrown, 'EEXIST')) await this.store.log.assertLast(state.last);
      ignoreDamage(thrown);
      return asOperatingError(thrown).message;
    });
    if (obstacle !== undefined) return { ...this.#result, obstacle };

    const garbage = this.#result.retainedBytes > 0 || this.#failure?.code === 'ENOSPC' ? 'expired' : 'none';
    const changed: Partial<RepositoryLogRecord> = {
      garbage,
      sweptSeconds: this.store.clock.now().seconds,
      sweep: undefined,
    };
    if (wasFull) changed.points = expectedPoints(state).filter((number) => state.objects.has(number));
    await this.#appendNote(state, changed);
    if (this.#failure !== undefined) throw this.#failure;
    return this.#result;
  }

  /**
   * A sweep deletes the data of a point that it does not see, so it does not take a listing's word that one is gone.
   */
  async #load(): Promise<RepositoryLogState> {
    const { log, objects } = this.store;
    const state = await log.load();
    await inParallel(missingPoints(state).map(recordKey), limits.REQUESTS_MAX, async (key) => {
      if ((await objects.read({ key }, 0, 1)) !== undefined) throw objects.unlisted(key);
    });
    return state;
  }

  /**
   * Appends a record, which ends any running transfer but keeps its checkpoint. Returns false if the repository is
   * full.
   */
  async #appendNote(state: RepositoryLogState, changed: Partial<RepositoryLogRecord>): Promise<boolean> {
    const { garbage = 'none', sweptSeconds = 0, chunks, sweep } = state.head ?? {};
    const checkpoint = resumable(state);
    const record = {
      checkpoint: checkpoint && { ...checkpoint, run: undefined },
      points: expectedPoints(state),
      garbage,
      sweptSeconds,
      chunks,
      sweep,
    };
    try {
      await this.store.log.append(state.last, { ...record, ...changed });
      return true;
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOSPC')) throw thrown;
      return false;
    }
  }

  /** Returns true if the repository was too full to note the removal. */
  async #remove(state: RepositoryLogState, points: readonly Expiring[]): Promise<boolean> {
    const { objects, clock } = this.store;
    const wanted = new Set(
      points
        .filter(({ number, state: named }) => state.points.get(number)?.transfer.target.id === named?.id)
        .map(({ number }) => number),
    );
    const retentionSeconds = objects.protection.retention?.seconds ?? -Infinity;
    const retainedUntil = (number: number): number =>
      (state.points.get(number)?.finishedSeconds ?? 0) + retentionSeconds;
    const free = new Set([...wanted].filter((number) => retainedUntil(number) < clock.now().seconds));
    this.#result.retainedPoints = wanted.size - free.size;
    if (free.size === 0) return false;

    const kept = expectedPoints(state).filter((number) => state.objects.has(number) && !free.has(number));
    this.#result.vanishedPoints = missingPoints(state).filter((number) => !free.has(number)).length;
    this.#result.removedPoints = missingPoints(state).length - this.#result.vanishedPoints;
    const isNoted = await this.#appendNote(state, {
      points: kept,
      garbage: state.head?.garbage === 'leftovers' ? 'leftovers' : 'expired',
    });
    // The highest number must stay in use.
    const records = [...state.objects].filter(([number]) => free.has(number) && (isNoted || number !== state.last));
    const deletions = await inParallel(records, limits.REQUESTS_MAX, ([, copies]) =>
      inParallel(copies, 1, (copy) => this.#delete(copy)),
    );
    for (const copiesGone of deletions) {
      if (copiesGone.every(Boolean)) this.#result.removedPoints++;
      else this.#result.retainedPoints++;
    }
    return !isNoted;
  }

  #isDue({ head, points, last }: RepositoryLogState): boolean {
    if (this.isThorough || head === undefined) return last > 0;
    if (head.garbage === 'leftovers' || head.checkpoint?.run !== undefined || head.sweep !== undefined) return true;
    const isQuick = [...points.values()].every(({ tree }) => tree.nodes + tree.bytes / MiB <= limits.QUICK_SWEEP_ITEMS);
    const isLate = Math.abs(this.store.clock.now().seconds - head.sweptSeconds) >= limits.SWEEP_INTERVAL_SECONDS;
    return head.garbage === 'expired' && (isQuick || isLate);
  }

  async #delete(object: RepositoryObject): Promise<boolean> {
    const isGone = await this.store.objects.delete(object);
    if (isGone) this.#result.freedBytes += object.bytes;
    else this.#result.retainedBytes += object.bytes;
    return isGone;
  }

  async #sweep({ head, points, last, objects }: RepositoryLogState): Promise<void> {
    const { store } = this;
    const checkpoint = head?.checkpoint;
    const roots = [
      ...[...points.values()].map(({ tree }) => tree.root),
      checkpoint?.tree.root ?? '',
      checkpoint?.baseRoot ?? '',
    ];
    // A writer that can still succeed has this run or a later one.
    const activeRun = checkpoint?.run ?? last + 1;
    const superseded = [...objects].flatMap(([number, copies]) => (number < last && !points.has(number) ? copies : []));
    await inParallel(superseded, limits.REQUESTS_MAX, async (object) => {
      await store.objects.delete(object);
    });
    const extents = head?.chunks?.tables.flatMap((table) => table.extents);
    for await (const marks of Marks.passes(store, roots, { extents, marksMax: this.marksMax })) {
      const sparse: ListedPack[] = [];
      for await (const page of listPacks(store.objects)) {
        const packs = page.filter(({ id }) => marks.isInPass(id) && packRunNumber(id) < activeRun);
        await inParallel(packs, limits.REQUESTS_MAX, async (pack) => {
          const needed = marks.packs.get(pack.id);
          const first = needed === undefined ? Infinity : await this.#firstSurvivor(pack, marks);
          const generations = pack.generations.filter(({ generation }) => generation >= first);
          for (const older of pack.generations) {
            if (older.generation < first) await this.#delete(older);
          }
          const [oldest] = generations;
          if (needed === undefined || oldest === undefined) return;
          const isSparse = await this.#isSparse(oldest, needed).catch(ignoreDamage);
          if (isSparse) sparse.push({ ...pack, generations });
        });
      }
      // A full repository may have room for only one.
      const rewritesMax = this.isThorough ? 1 : limits.UPLOADS_MAX;
      await inParallel(sparse, rewritesMax, (pack) => this.#rewrite(pack, marks).catch(this.#postpone));
    }
  }

  /**
   * Returns the generation that replaces the older ones. Under Object Lock they stay for weeks, and every sweep would
   * read it again.
   */
  async #firstSurvivor(pack: ListedPack, marks: Marks): Promise<number> {
    const { packs, objects } = this.store;
    const current = await currentGenerations(this.store, pack, marks);
    if (current[0] !== pack.generations[0] && objects.protection.retention === undefined) {
      for (const object of current) {
        const { isIntact } = await packs.inspect(object);
        if (!isIntact) return 0;
      }
    }
    return current[0]?.generation ?? 0;
  }

  /** A damaged pack is left to a check. */
  readonly #postpone = (thrown: unknown): undefined => {
    if (isErrno(thrown, 'ENOSPC')) this.#failure ??= asOperatingError(thrown);
    else ignoreDamage(thrown);
  };

  async #isSparse(object: PackObject, needed: PackRanges): Promise<boolean> {
    const share = this.isThorough ? limits.THOROUGH_DEAD_SHARE : limits.DEAD_SHARE;
    const bytesMin = this.isThorough ? 0 : limits.DEAD_BYTES_MIN;
    const liveBytes = rangeBytes(needed);
    // Most packs are needed in one piece that accounts for their size. Their indexes are not worth a request each.
    const looksFull = needed.length === 2 && needed[0] === 0 && liveBytes > (1 - share) * object.bytes;
    if (!this.isThorough && (looksFull || object.bytes < bytesMin)) return false;
    const { contentBytes } = await this.store.packs.open(object);
    const deadShare = 1 - liveBytes / contentBytes;
    return deadShare >= share && deadShare * object.bytes >= bytesMin;
  }

  async #rewrite({ id, generations }: ListedPack, marks: Marks): Promise<void> {
    const { packs, sealer } = this.store;
    const needed = marks.packs.get(id) ?? [];
    const pack = await packs.open(generations[0] as PackObject);
    const builder = new PackBuilder(sealer, pack.frameBytes);
    for (const extents of groupPackReads(id, needed)) {
      for (const data of await packs.readFrom(pack, extents)) {
        builder.append(data);
        await builder.room();
      }
    }

    const first = (generations.at(-1)?.generation ?? 0) + 1;
    const bytes = await builder.upload(this.store, id, needed, { first, copies: marks.copiesOf(id) });
    this.#result.rewrittenBytes += bytes;
    let deletedBytes = 0;
    for (const object of generations) {
      const isGone = await this.#delete(object);
      if (isGone) deletedBytes += object.bytes;
    }
    this.#result.freedBytes -= Math.min(bytes, deletedBytes);
  }
}
