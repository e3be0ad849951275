/**
 * Carries the results of the passes over a whole partition from one leader to the next, so that a failover repeats none
 * of them: the count of all blobs, the shards on each store, and the space that each store uses. Each result keeps its
 * time, and expires as it would have under the old leader (I8). A change of the members voids them all, and a time
 * without a leader voids the count, because a store may have been repaired or restored unobserved.
 */
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { integer, type Infer, flag } from '../../base/data/schemas.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, lastPassesKey } from '../../metadata/index/schema/pool-rows.js';
import type { DiskContents } from './disk-contents.js';

/** A leader notes that it is watching the stores at this interval. */
const WATCHED_SECONDS = 60;

const count = integer(0);
const diskSet = v.pipe(
  v.array(count),
  v.transform((disks) => new Set(disks)),
);
const byDisk = <Value>(value: v.GenericSchema<Value>) =>
  v.pipe(
    v.array(v.tuple([count, value])),
    v.transform((entries) => new Map(entries)),
  );

const passesSchema = v.object({
  /** The version of the membership. */
  members: count,
  /**
   * When all blobs were found intact, in seconds since 1970. It is absent if anything has called that into doubt since.
   */
  intactAt: v.optional(count),
  watchedAt: count,
  usage: byDisk(v.object({ bytes: count, listedAt: count })),
  /** The count of an earlier release lacks fields, and is repeated. */
  contents: v.fallback(
    v.optional(
      v.object({
        damagedRows: count,
        beganAt: count,
        countedAt: count,
        offlineDisks: diskSet,
        disks: byDisk(v.object({ shards: count, bytes: count, classBytes: v.optional(v.record(v.string(), count)) })),
        codes: v.array(
          v.object({
            storageClass: count,
            m: count,
            lacking: count,
            isBorrowed: flag,
            bytes: count,
            disks: diskSet,
            zoneShards: count,
          }),
        ),
        totals: v.object({ contentBytes: count, storedBytes: count, compressedBlobs: count }),
      }),
    ),
    undefined,
  ),
});

export interface LastPassesOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact' | 'headPosition'>;
  readonly clock: Pick<Clock, 'now'>;
  readonly diskSet: Pick<DiskSet, 'membership' | 'members' | 'disk'>;
  readonly contents: Pick<DiskContents, 'lasting' | 'resume'>;
}

export class LastPasses {
  /** The last time that was noted, and the position of the log after the last call of `save`. */
  #watched = { at: 0, position: -1 };

  private constructor(
    private readonly options: LastPassesOptions,
    /** When an earlier leader found all blobs intact. */
    readonly intactAt: number | undefined,
  ) {}

  /**
   * Takes over the results of the previous leader's passes. It must precede the first question about a store's
   * capacity.
   */
  static async resume(options: LastPassesOptions): Promise<LastPasses> {
    const last = await jsonSetting(options.index, lastPassesKey(), passesSchema);
    if (last?.members !== options.diskSet.membership.version) return new LastPasses(options, undefined);
    for (const [number, usage] of last.usage) options.diskSet.disk(number)?.listedUsage?.resume(usage);
    if (last.contents !== undefined) options.contents.resume(last.contents);
    return new LastPasses(
      options,
      Math.abs(options.clock.now().seconds - last.watchedAt) < 2 * WATCHED_SECONDS ? last.intactAt : undefined,
    );
  }

  /** Records the present results, if they have changed. */
  async save(intactAt: number | undefined): Promise<void> {
    const { index, diskSet: disks, contents, clock } = this.options;
    const usage = disks.members().flatMap(({ member, disk }) => {
      const known = member.role === 'data' ? disk?.listedUsage?.known : undefined;
      return known === undefined ? [] : [[member.number, known]];
    });
    // A note costs a checkpoint on every store. An idle partition does without, unless a count would take long.
    const isIdle = index.headPosition === this.#watched.position && contents.lasting === undefined;
    const watchedAt = isIdle ? this.#watched.at : Math.floor(clock.now().seconds / WATCHED_SECONDS) * WATCHED_SECONDS;
    const passes: Record<keyof Infer<typeof passesSchema>, unknown> = {
      members: disks.membership.version,
      intactAt,
      watchedAt,
      usage,
      contents: contents.lasting,
    };
    const value = encodeSetting(
      JSON.stringify(passes, (_, each: unknown) =>
        each instanceof Map || each instanceof Set ? Array.from<unknown>(each) : each,
      ),
    );
    if ((await index.get(lastPassesKey()))?.equals(value) !== true) {
      await index.transact((tx) => tx.put(lastPassesKey(), value));
    }
    this.#watched = { at: watchedAt, position: index.headPosition };
  }
}
