/**
 * Removes points, and frees their space by mark and sweep. README.md says why this is safe beside another writer, and at every crash. Nothing
 * here needs free space before it has deleted what it can.
 */
import { inParallel } from '../../base/async/in-parallel.js';
import { asOperatingError, isErrno, type OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import type { Expired, Point } from './api.js';
import * as limits from '../limits.js';
import { expectedPoints, type LogRecord, type LogState, missingPoints, recordKey } from './log.js';
import { isComplete, Marks } from './marks.js';
import type { StoredObject } from './packs/objects.js';
import {
  eachRange,
  type Extent,
  type ListedPack,
  listPacks,
  type PackId,
  packKey,
  type PackObject,
  rangeBytes,
  type Ranges,
  runOf,
} from './packs/pack-format.js';
import { PackBuilder } from './packs/pack-writer.js';
import type { StoreParts } from './parts.js';
import { currentGeneration } from './retention.js';

/** Yields the ranges of a pack as extents, in groups that fit one read. */
export function* readsOf(pack: PackId, ranges: Ranges): Generator<readonly Extent[], void, undefined> {
  let [group, total] = [[] as Extent[], 0];
  for (const [start, end] of eachRange(ranges))
    for (let offset = start; offset < end;) {
      const bytes = Math.min(end - offset, limits.READ_BYTES - total);
      group.push({ pack, offset, bytes });
      [offset, total] = [offset + bytes, total + bytes];
      if (total < limits.READ_BYTES && group.length < limits.WINDOW_CHANGES) continue;
      yield group;
      [group, total] = [[], 0];
    }
  if (group.length > 0) yield group;
}

export class Expiry {
  readonly #result = { removedPoints: 0, retainedPoints: 0, vanishedPoints: 0, freedBytes: 0, rewrittenBytes: 0, retainedBytes: 0 };
  /** A pack that cannot be rewritten does not hold up the others. */
  #failure: OperatingError | undefined;

  constructor(
    private readonly store: StoreParts,
    private readonly isThorough: boolean,
    private readonly marksMax = limits.MARKS_MAX,
  ) {}

  async run(points: readonly Point[]): Promise<Expired> {
    const wasFull = await this.#remove(await this.#load(), points);
    let state = await this.#load();
    if (!wasFull && !this.#isDue(state)) return this.#result;
    const [damaged] = state.damaged;
    if (damaged !== undefined) {
      const hint = 'Put the object back if you have a copy, or else delete it.';
      throw this.store.objects.failure('EBADMSG', `no space is freed while the backup's object ${recordKey(damaged)} is damaged`, hint);
    }
    if (state.head?.checkpoint?.run !== undefined && (await this.#note(state, {}))) state = await this.#load();
    await this.#sweep(state).catch(async (thrown: unknown) => {
      // The sweep of another writer looks like damage.
      if (isErrno(thrown, 'EBADMSG') || isErrno(thrown, 'EEXIST')) await this.store.log.assertLast(state.last);
      throw thrown;
    });
    const garbage = this.#result.retainedBytes > 0 || this.#failure?.code === 'ENOSPC' ? 'expired' : 'none';
    await this.#note(state, {
      garbage,
      sweptSeconds: this.store.clock.now().seconds,
      ...(wasFull && { points: expectedPoints(state).filter((number) => state.objects.has(number)) }),
    });
    if (this.#failure !== undefined) throw this.#failure;
    return this.#result;
  }

  /** A sweep deletes the data of a point that it does not see, so it does not take a listing's word that one is gone. */
  async #load(): Promise<LogState> {
    const { log, objects } = this.store;
    const state = await log.load();
    await inParallel(missingPoints(state).map(recordKey), limits.REQUESTS_MAX, async (key) => {
      if ((await objects.read({ key }, 0, 1)) !== undefined) throw objects.unlisted(key);
    });
    return state;
  }

  /** Appends a record, which ends any running transfer but keeps its checkpoint. Returns false if the store is full. */
  async #note(state: LogState, changed: Partial<LogRecord>): Promise<boolean> {
    const { checkpoint, garbage = 'none', sweptSeconds = 0 } = state.head ?? {};
    const record = { checkpoint: checkpoint && { ...checkpoint, run: undefined }, points: expectedPoints(state), garbage, sweptSeconds };
    try {
      await this.store.log.append(state.last, { ...record, ...changed });
      return true;
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOSPC')) throw thrown;
      return false;
    }
  }

  /** Returns true if the store was too full to note the removal. */
  async #remove(state: LogState, points: readonly Point[]): Promise<boolean> {
    const { objects, clock } = this.store;
    const wanted = new Set(
      points.filter(({ number, state: { id } }) => state.points.get(number)?.transfer.target.id === id).map(({ number }) => number),
    );
    const { seconds: retentionSeconds = -Infinity } = objects.protection.retention ?? {};
    const free = new Set(
      [...wanted].filter((number) => (state.points.get(number)?.finishedSeconds ?? 0) + retentionSeconds < clock.now().seconds),
    );
    this.#result.retainedPoints = wanted.size - free.size;
    if (free.size === 0) return false;
    const kept = expectedPoints(state).filter((number) => state.objects.has(number) && !free.has(number));
    this.#result.vanishedPoints = missingPoints(state).length;
    const isNoted = await this.#note(state, { points: kept, garbage: state.head?.garbage === 'leftovers' ? 'leftovers' : 'expired' });
    // The highest number must stay in use.
    const records = [...state.objects].filter(([number]) => free.has(number) && (isNoted || number !== state.last));
    for (const isGone of await inParallel(records, limits.REQUESTS_MAX, ([, object]) => this.#delete(object)))
      this.#result[isGone ? 'removedPoints' : 'retainedPoints']++;
    return !isNoted;
  }

  #isDue({ head, points, last }: LogState): boolean {
    if (this.isThorough || head === undefined) return last > 0;
    if (head.garbage === 'leftovers' || head.checkpoint?.run !== undefined) return true;
    const isQuick = [...points.values()].every(({ tree }) => tree.nodes + tree.bytes / MiB <= limits.QUICK_SWEEP_ITEMS);
    const isLate = Math.abs(this.store.clock.now().seconds - head.sweptSeconds) >= limits.SWEEP_INTERVAL_SECONDS;
    return head.garbage === 'expired' && (isQuick || isLate);
  }

  async #delete(object: StoredObject): Promise<boolean> {
    const isGone = await this.store.objects.delete(object);
    this.#result[isGone ? 'freedBytes' : 'retainedBytes'] += object.bytes;
    return isGone;
  }

  async #sweep({ head, points, last, objects }: LogState): Promise<void> {
    const { store } = this;
    const checkpoint = head?.checkpoint;
    const roots = [...[...points.values()].map(({ tree }) => tree.root), checkpoint?.tree.root ?? '', checkpoint?.baseRoot ?? ''];
    // A writer that can still succeed has this run or a later one.
    const activeRun = checkpoint?.run ?? last + 1;
    const superseded = [...objects].filter(([number]) => number < last && !points.has(number));
    await inParallel(superseded, limits.REQUESTS_MAX, async ([, object]) => void (await store.objects.delete(object)));
    let missing: PackId | undefined;
    for await (const marks of Marks.passes(store, roots, { marksMax: this.marksMax })) {
      const sparse: { readonly pack: ListedPack; readonly current: PackObject }[] = [];
      const unseen = new Set(marks.packs.keys());
      for await (const page of listPacks(store.objects)) {
        for (const { id } of page) unseen.delete(id);
        const packs = page.filter(({ id }) => marks.isInPass(id) && runOf(id) < activeRun);
        await inParallel(packs, limits.REQUESTS_MAX, async (pack) => {
          const needed = marks.packs.get(pack.id);
          const current = needed && (await this.#survivor(pack, needed));
          for (const older of pack.generations) if (older.generation < (current?.generation ?? Infinity)) await this.#delete(older);
          if (needed !== undefined && current !== undefined && (await this.#isSparse(current, needed).catch(this.#postpone)))
            sparse.push({ pack, current });
        });
      }
      missing ??= [...unseen].at(0);
      await inParallel(sparse, limits.UPLOADS_MAX, ({ pack, current }) =>
        this.#rewrite(pack, current, marks.packs.get(pack.id) ?? []).catch(this.#postpone),
      );
    }
    // Later points would inherit the damage of the newest. That of an older one must not fail every run until it expires.
    if (missing !== undefined && !(await isComplete(store, [...points.values()].at(-1)?.tree.root ?? '')))
      this.#failure ??= store.objects.damage(packKey(missing, 0), 'is missing');
  }

  /** Returns the generation that replaces the older ones. Under Object Lock they stay for weeks, and every sweep would read it again. */
  async #survivor({ id, generations }: ListedPack, needed: Ranges): Promise<PackObject> {
    const { packs, objects } = this.store;
    const current = await currentGeneration(this.store, generations, needed);
    const [oldest = current] = generations;
    if (current === oldest || objects.protection.retention !== undefined) return current;
    try {
      const pack = await packs.open(current);
      for (const extents of readsOf(id, needed)) await packs.readFrom(pack, extents);
      return current;
    } catch (thrown) {
      if (!isErrno(thrown, 'EBADMSG')) throw thrown;
      return oldest;
    }
  }

  readonly #postpone = (thrown: unknown): undefined => {
    if (!isErrno(thrown, 'EBADMSG') && !isErrno(thrown, 'ENOSPC')) throw thrown;
    this.#failure ??= asOperatingError(thrown);
  };

  async #isSparse(object: PackObject, needed: Ranges): Promise<boolean> {
    const [share, bytesMin] = this.isThorough ? [limits.THOROUGH_DEAD_SHARE, 0] : [limits.DEAD_SHARE, limits.DEAD_BYTES_MIN];
    const liveBytes = rangeBytes(needed);
    // Most packs are needed in one piece that accounts for their size. Their indexes are not worth a request each.
    const looksFull = needed.length === 2 && needed[0] === 0 && liveBytes > (1 - share) * object.bytes;
    if (!this.isThorough && (looksFull || object.bytes < bytesMin)) return false;
    const dead = 1 - liveBytes / (await this.store.packs.open(object)).contentBytes;
    return dead >= share && dead * object.bytes >= bytesMin;
  }

  async #rewrite({ id, generations }: ListedPack, current: PackObject, needed: Ranges): Promise<void> {
    const { packs, sealer, objects } = this.store;
    const pack = await packs.open(current);
    const builder = new PackBuilder(sealer, pack.frameBytes);
    for (const extents of readsOf(id, needed))
      for (const data of await packs.readFrom(pack, extents)) {
        builder.append(data);
        await builder.room();
      }
    const bytes = await builder.upload(objects, packKey(id, (generations.at(-1)?.generation ?? 0) + 1), needed);
    this.#result.rewrittenBytes += bytes;
    if (await this.#delete(current)) this.#result.freedBytes -= Math.min(bytes, current.bytes);
  }
}
