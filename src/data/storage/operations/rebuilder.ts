/**
 * Rewrites shards of a blob in new places. A missing or damaged shard is reconstructed from the others, and an intact
 * one is copied. Heal, drain, rebalance and compaction call this. The old places stay valid until the caller frees them
 * (I1, I5).
 *
 *   shard ──no place, or disk offline──▶ reconstructed ──▶ written elsewhere
 *     ├────damaged──▶ set aside ──▶ reconstructed ──▶ written elsewhere
 *     └────intact──▶ copied elsewhere
 *
 * A shard of an encoded blob may have been altered together with its checksums. It counts as damaged if decoding the
 * blob shows that, and the shards of an encrypted blob are reconstructed only from stored bytes that have been
 * authenticated.
 */
import { must } from '../../../base/assert.js';
import { crashOnBug, OperatingError, type ErrnoName } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';
import type { ShardFailure, ShardRecord } from '../../disk/device/stripe.js';
import type { Damaged } from './damaged.js';
import type { Freeing } from './freeing.js';
import { MISSING, missingShards, replacedShards, withDigests } from '../format/location-codec.js';
import { shardLocation, type StorageState } from '../disks/pool.js';
import type { ShardReader } from './reader.js';
import { stripeGeometry, bytesPerRecord } from '../format/record.js';
import type { RebuildOptions, StoredBlob } from '../api/storage.js';
import { isEncryptedBlob, Undecodable } from '../codec/layout.js';
import type { Decoder } from './decoder.js';
import { disagreement } from './unverified-parity.js';
import type { WriteResult, Writer } from './writer.js';

export interface RebuilderDependencies {
  readonly pool: StorageState;
  readonly reader: ShardReader;
  readonly decoder: Decoder;
  readonly writer: Writer;
  readonly damaged: Damaged;
  readonly freeing: Freeing;
}

interface Progress {
  readonly before: Location;
  /** With what has landed since. */
  now: Location;
  readonly unplaced: number[];
  placed: number;
  reason: OperatingError | undefined;
}

export class ShardRebuilder {
  readonly #dependencies: RebuilderDependencies;

  constructor(dependencies: RebuilderDependencies) {
    this.#dependencies = dependencies;
  }

  /** See `Storage.rebuild`. */
  async rebuild(location: Location, shards: readonly number[], options: RebuildOptions = {}): Promise<StoredBlob> {
    const { diskSet } = this.#dependencies.pool.options;
    const there = (shard: number): boolean => diskSet.disk(shardLocation(location, shard).disk) !== undefined;
    const lost = shards.filter((shard) => !there(shard));
    const progress: Progress = { before: location, now: location, unplaced: [], placed: 0, reason: undefined };
    const altered =
      options.healthy === true || lost.length === shards.length ? [] : await this.#altered(location, shards);
    try {
      // Lost shards come first, because they need a place more than shards that are only moving.
      if (lost.length > 0) await this.#remake(progress, lost, options);
      const bad: number[] = [];
      for (const shard of shards) {
        if (!there(shard) || lost.includes(shard)) continue;
        if (altered.includes(shard)) await this.#dependencies.damaged.setAside(recordOf(location, shard));
        if (altered.includes(shard) || !(await this.#copy(progress, shard, options))) bad.push(shard);
      }
      if (bad.length > 0) await this.#remake(progress, bad, options);
    } catch (error) {
      await this.#dependencies.freeing.discard(replacedShards(progress.now, location));
      throw error;
    }
    const { now, unplaced, placed, reason } = progress;
    if (placed === 0 && shards.length > 0) {
      throw reason ?? new OperatingError('EIO', `no online disk can take a shard of blob ${location.blob}`);
    }
    const missing = new Set([...unplaced, ...missingShards(now)]);
    return { location: now, missing: [...missing].sort((a, b) => a - b) };
  }

  /** Returns the altered shards of a blob, and reports those that this rebuild does not replace. */
  async #altered(location: Location, shards: readonly number[]): Promise<number[]> {
    const altered = await this.#dependencies.decoder.alteredShards(location);
    // A copy would pass for a repair, and the blob would count as healthy again.
    if (altered === undefined) throw new Undecodable(location.blob, 'too many of its shards are altered or offline');
    this.#dependencies.reader.reportWrong(
      location,
      altered.filter((shard) => !shards.includes(shard)),
    );
    return altered;
  }

  /**
   * Writes shards from stored bytes that have been decoded. The shards being replaced are read only if the others are
   * not enough.
   */
  async #storeDecoded(
    location: Location,
    shards: readonly number[],
    records: readonly ShardRecord[],
  ): Promise<readonly ShardFailure[]> {
    const { pool, decoder } = this.#dependencies;
    const store = (stored: Uint8Array): Promise<ShardFailure[]> =>
      pool.options.stripeIo.store(stripeGeometry(location), stored, records);
    try {
      return await decoder.withStored(without(location, shards), store);
    } catch (error) {
      crashOnBug(error);
      if (!shards.some((shard) => pool.options.diskSet.disk(shardLocation(location, shard).disk))) throw error;
      return decoder.withStored(location, store);
    }
  }

  /** Makes shards of the others. */
  async #remake(
    progress: Progress,
    shards: readonly number[],
    { avoid, targets, freesSpace, headroomShare }: RebuildOptions,
  ): Promise<void> {
    const { reader, writer } = this.#dependencies;
    const from = progress.now.digests ? progress.now : await this.#compared(progress, shards);
    const fill = (records: readonly ShardRecord[]): Promise<readonly ShardFailure[]> =>
      isEncryptedBlob(from) ? this.#storeDecoded(from, shards, records) : reader.remake(from, shards, records);
    const result = await writer.write({
      purpose: 'heal',
      location: without(from, shards),
      shards,
      fill,
      avoid,
      targets,
      freesSpace,
      headroomShare,
    });
    progress.now = this.#keepPlaces(withPlaces(progress.now, result, shards), progress.before, result.unplaced);
    progress.unplaced.push(...result.unplaced);
    progress.placed += shards.length - result.unplaced.length;
    progress.reason ??= result.reason;
  }

  /**
   * Returns the location of a blob without digests, with the digests that a comparison of its shards yields. A shard
   * that was reconstructed from a wrong one would agree with it, and the two would outvote the right ones later. The
   * blob keeps the digests only if no shard was absent from the comparison.
   */
  async #compared(progress: Progress, replaced: readonly number[]): Promise<Location> {
    const { reader } = this.#dependencies;
    const location = progress.now;
    const verdict = await reader.compareParity(location, replaced);
    if (verdict.kind === 'inconsistent' || (verdict.kind === 'unreadable' && location.inconsistent)) {
      throw disagreement(location.blob);
    }
    // No k records are entirely intact, but each frame may still be good in k of them.
    if (verdict.kind === 'unreadable') return location;
    const compared = withDigests(location, verdict.digests);
    if (!verdict.complete) return compared;
    progress.now = compared;
    reader.reportWrong(location, verdict.wrong);
    return compared;
  }

  /** Copies one shard from its place. False: it is not good there. Where no other disk takes it, it stays. */
  async #copy(
    progress: Progress,
    shard: number,
    { avoid, targets, freesSpace, headroomShare }: RebuildOptions,
  ): Promise<boolean> {
    const { reader, writer, damaged } = this.#dependencies;
    const from = progress.now;
    let bad: ErrnoName | undefined;
    const fill = async (records: readonly ShardRecord[]): Promise<readonly ShardFailure[]> => {
      const copied = await reader.copy(from, shard, must(records[0], 'one place for one shard'));
      bad = copied.bad;
      if (bad !== undefined) {
        throw new OperatingError(bad, `shard ${shard} of blob ${from.blob} is damaged or unreadable`);
      }
      return copied.failures;
    };
    try {
      const result = await writer.write({
        purpose: 'heal',
        location: without(from, [shard]),
        shards: [shard],
        fill,
        avoid,
        targets,
        freesSpace,
        headroomShare,
      });
      progress.reason ??= result.reason;
      if (result.unplaced.length > 0) return true;
      progress.now = withPlaces(from, result, [shard]);
      progress.placed++;
      return true;
    } catch (error) {
      crashOnBug(error);
      if (bad === undefined) throw error;
      if (bad !== 'ENODATA') await damaged.setAside(recordOf(from, shard));
      return false;
    }
  }

  /**
   * A shard that found no new place keeps its old one, because its disk may return, unless another shard is on that
   * disk now.
   */
  #keepPlaces(now: Location, before: Location, unplaced: readonly number[]): Location {
    const used = new Set(now.shards.map(({ disk }) => disk));
    const keeps = (disk: DiskNumber): boolean => !used.has(disk) && !this.#dependencies.pool.failed(disk);
    const shards = now.shards.map((place, shard) => {
      const old = before.shards[shard] ?? MISSING;
      return unplaced.includes(shard) && keeps(old.disk) ? old : place;
    });
    return { ...now, shards };
  }
}

function without(location: Location, shards: readonly number[]): Location {
  return { ...location, shards: location.shards.map((place, shard) => (shards.includes(shard) ? MISSING : place)) };
}

/** The location with the places that a write found for these shards. */
function withPlaces(location: Location, { blob }: WriteResult, shards: readonly number[]): Location {
  const place = (old: ShardPlace, shard: number): ShardPlace =>
    shards.includes(shard) ? (blob.location.shards[shard] ?? MISSING) : old;
  return { ...location, shards: location.shards.map(place) };
}

function recordOf(
  location: Location,
  shard: number,
): { disk: DiskNumber; segment: number; offset: number; bytes: number } {
  return { ...shardLocation(location, shard), bytes: bytesPerRecord(location.bytes, location.k) };
}
