/**
 * Reads blobs: opens their records on online disks, reads and verifies them in one stripe call, and reports damaged
 * shards. A blob is pinned during a read, so that its space cannot be freed (I5).
 *
 * All bytes come from `StripeIo`, which verifies frames against the prefix, the seed and the digest (I6). Damage is
 * counted against the disk and reported (I8).
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { assert } from '../../../base/assert.js';
import { BufferPool } from '../../../base/data/buffers.js';
import type { Cancel } from '../../../base/async/clock.js';
import { crashOnBug, OperatingError, type ErrnoName } from '../../../base/errors.js';
import { NO_DISK, type BlobId, type DiskNumber } from '../../../base/data/ids.js';
import { FRAME_BYTES, READ_ALONE_BYTES_MAX } from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { type ShardFailure, type ShardRecord, TooFewShards } from '../../disk/device/stripe.js';
import type { HeldFile } from '../segments/file-cache.js';
import { FrameFetch } from './frame-fetch.js';
import { judgeParity } from './parity-verdict.js';
import { shardLocation, presentShards, type StorageState } from '../disks/pool.js';
import { Prefetcher } from './prefetcher.js';
import type { DiskProbe, TimedFetch } from '../disks/slow-disks.js';
import { aloneGeometry, stripeGeometry, recordSeeds, shardRecord } from '../format/record.js';
import type { ParityVerdict } from '../api/storage.js';
import { disagreement, mayBeWrong, UnverifiedParity } from './unverified-parity.js';

/** The number of damaged shards that are remembered so as not to report them again. A repeated report does no harm. */
const DAMAGE_REPORTS_MAX = 16_384;

interface Opened {
  readonly shard: number;
  readonly disk: DiskNumber;
  readonly held: HeldFile;
}

const OWN_BUFFERS_KEPT = 8;
const NO_PROBES: ReadonlyMap<DiskNumber, DiskProbe> = new Map();

/**
 * Whether damage is counted and reported. A caller that already knows of suspect shards passes `quiet`, and then gets
 * no answer from a store's cache.
 */
type Findings = 'report' | 'quiet';

/** The shards that a read may use without comparing them first. */
function trustedShards(location: Location): number[] {
  const present = presentShards(location);
  const parityRows = location.inconsistent ? 0 : 1;
  return location.digests ? present : present.filter((shard) => shard < location.k + parityRows);
}

function unreadable(thrown: unknown): false {
  if (!(thrown instanceof OperatingError)) throw thrown;
  return false;
}

function tooFewOnline({ k, m }: Location, online: number): OperatingError {
  return new OperatingError(
    'EIO',
    `${plural(k, 'good shard is', 'good shards are')} needed, but only ${online} of ${k + m} can be found on online disks`,
    { hint: 'Bring the missing disks back online. "ostraka status" lists them.' },
  );
}

function asLoss({ code, message, hint, cause }: OperatingError): OperatingError {
  return new OperatingError(code, message, { hint, cause, subcode: SUBCODES.dataLost });
}

export class ShardReader {
  /** Called when a read whose damage is reported has found a frame with too few good shards. */
  onUnreadable: (blob: BlobId) => void = () => undefined;
  readonly #pool: StorageState;
  /** Made with the first: it takes all of its memory at once, and mostly nothing is damaged. */
  #reported: LRUCache<string, true> | undefined;
  /** Memory of small reads. */
  readonly #own = new BufferPool(READ_ALONE_BYTES_MAX, { keepMax: OWN_BUFFERS_KEPT });
  readonly #prefetcher: Prefetcher;
  readonly #parity = new UnverifiedParity((location) => this.compareParity(location));

  constructor(pool: StorageState) {
    this.#pool = pool;
    this.#prefetcher = new Prefetcher(pool);
  }

  /** Works like `Storage.read`, on a blob's stored bytes. */
  read(location: Location, offset: number, out: Uint8Array): Promise<void> {
    assert(
      offset >= 0 && offset + out.length <= location.bytes,
      () => `read ${offset}+${out.length} of ${location.bytes}`,
    );
    if (out.length === 0) return Promise.resolve();
    if (location.inconsistent && this.#pool.options.salvage !== true) return Promise.reject(mayBeWrong(location.blob));
    return this.#pool.pins.with(location.blob, () => {
      const alone = this.#holder(location, offset, out.length);
      return alone === undefined
        ? this.#fetchFromAll(location, offset, out)
        : this.#fetchAlone(location, alone, offset, out);
    });
  }

  /** Works like `read` on a pinned blob, but reports no damage. */
  examine(location: Location, offset: number, out: Uint8Array): Promise<void> {
    return this.#fetchFromAll(location, offset, out, 'quiet');
  }

  #fetchFromAll(location: Location, offset: number, out: Uint8Array, findings: Findings = 'report'): Promise<void> {
    if (location.digests === undefined) return this.#fetchWithoutDigests(location, offset, out, findings);
    return this.#fetch(location, presentShards(location), offset, out, findings);
  }

  /**
   * Uses the data shards and the first parity shard if they are enough, and any other parity only after a comparison.
   */
  async #fetchWithoutDigests(location: Location, offset: number, out: Uint8Array, findings: Findings): Promise<void> {
    const all = presentShards(location);
    const trusted = trustedShards(location);
    const { diskSet } = this.#pool.options;
    const isOnline = (shard: number): boolean => diskSet.disk(shardLocation(location, shard).disk) !== undefined;
    // With fewer than k shards no parity is used.
    const needsNoComparison = trusted.length === all.length || all.filter(isOnline).length < location.k;
    if (needsNoComparison) return this.#fetch(location, all, offset, out, findings);
    if (trusted.filter(isOnline).length >= location.k) {
      try {
        await this.#fetch(location, trusted, offset, out, findings);
        return;
      } catch (thrown) {
        crashOnBug(thrown);
      }
    }
    if (location.inconsistent) throw disagreement(location.blob);
    await this.#fetch(await this.#parity.verified(location), all, offset, out, findings);
  }

  /**
   * Returns the open shard that holds all of a small range, or undefined if there is none or its disk is slow. Reading
   * it alone is cheaper than preparing the other shards for a reconstruction that is rarely needed.
   */
  #holder(location: Location, offset: number, bytes: number): Opened | undefined {
    const { shardBytes } = stripeGeometry(location);
    const shard = Math.floor(offset / shardBytes);
    const { disk, segment } = shardLocation(location, shard);
    if (bytes > READ_ALONE_BYTES_MAX || offset + bytes > (shard + 1) * shardBytes || disk === NO_DISK) return undefined;
    const diskSegments = this.#pool.segmentsOn(disk);
    if (!diskSegments.disk || this.#pool.isSlow(disk)) return undefined;
    const held = diskSegments.opened(segment);
    return held && { shard, disk, held };
  }

  /** Reads from one shard and releases its file. Falls back to the other shards if it is late or damaged. */
  #fetchAlone(location: Location, alone: Opened, offset: number, out: Uint8Array): Promise<void> {
    const { shard, disk, held } = alone;
    // Not `out` itself: when we wait no longer, it may still be written to.
    const memory = this.#own.take();
    const own = memory.subarray(0, out.length);
    const timed = this.#pool.slowDisks.begin((waitedMs) => this.#prefetcher.excuses([disk], waitedMs));
    const skip = offset - shard * stripeGeometry(location).shardBytes;
    return new Promise<void>((resolve) => {
      let late = false;
      const ended = timed.hedging(() => {
        if (late) return;
        late = true;
        resolve(this.#fetchLate(location, alone, offset, out, timed));
      });
      const over = (good: boolean): void => {
        ended();
        held.release();
        if (good && !late) out.set(own);
        this.#own.give(memory);
        if (late) return;
        if (good) {
          timed.ended([disk], NO_PROBES);
          this.#prefetcher.read(location, shard, skip);
        }
        resolve(good ? undefined : this.#fetchFromAll(location, offset, out));
      };
      const record = this.#record(location, alone, 0);
      void this.#pool.options.stripeIo.fetch(aloneGeometry(location), [record], skip, own).then(
        () => {
          over(true);
        },
        (thrown: unknown) => {
          crashOnBug(thrown);
          over(false);
        },
      );
    });
  }

  /** What one shard did not answer in time. */
  async #fetchLate(
    location: Location,
    { shard, disk }: Opened,
    offset: number,
    out: Uint8Array,
    timed: TimedFetch,
  ): Promise<void> {
    const rest = trustedShards(location).filter((other) => other !== shard);
    if (await this.readFrom(location, rest, offset, out)) timed.ended([disk], this.#probes(location, [shard]));
    else await this.#fetchFromAll(location, offset, out);
  }

  /**
   * Reads from only these shards, and reports no damage. Returns false if they are not enough. The caller pins the
   * blob.
   */
  async readFrom(location: Location, shards: readonly number[], offset: number, out: Uint8Array): Promise<boolean> {
    if (shards.length < location.k) return false;
    return this.#fetch(location, shards, offset, out, 'quiet').then(() => true, unreadable);
  }

  /**
   * Reads a range of one data or parity shard as it is, and reports no damage. Returns false if it cannot. The caller
   * pins the blob.
   */
  async readShard(location: Location, shard: number, offset: number, out: Uint8Array): Promise<boolean> {
    const [one] = (await this.#open(location, [shard], 'quiet')).opened;
    if (one === undefined) return false;
    try {
      const records = [this.#record(location, one, 0)];
      return await this.#pool.options.stripeIo
        .fetch(aloneGeometry(location), records, offset, out)
        .then(() => true, unreadable);
    } finally {
      one.held.release();
    }
  }

  /**
   * Reads the entire blob, without the shards in `avoid` if the others suffice.
   * @throws OperatingError EIO
   */
  async content(location: Location, avoid: readonly number[], findings: Findings): Promise<Buffer> {
    const all = presentShards(location);
    const rest = all.filter((shard) => !avoid.includes(shard));
    const out = Buffer.allocUnsafe(location.bytes);
    return this.#pool.pins.with(location.blob, async () => {
      // Without digests nothing would show that a reconstruction is wrong, so no data shard is avoided.
      if (location.digests === undefined) {
        await this.#fetchWithoutDigests(location, 0, out, findings);
        return out;
      }
      try {
        await this.#fetch(location, rest, 0, out, findings);
      } catch (error) {
        crashOnBug(error);
        if (rest.length === all.length) throw error;
        // The shards to avoid are verified like all others: where they are good, they are good enough.
        await this.#fetch(location, all, 0, out, findings);
      }
      return out;
    });
  }

  /** Returns those of the given shards that are present and intact. */
  async goodShards(location: Location, shards: readonly number[]): Promise<number[]> {
    return this.#pool.pins.with(location.blob, async () => {
      const { opened } = await this.#open(location, shards, 'report');
      try {
        const failures = await this.#pool.options.stripeIo.verify(
          stripeGeometry(location),
          this.#records(location, opened),
        );
        this.#account(location, opened, failures);
        const bad = new Set(failures.map(({ shard }) => shard));
        return opened.map(({ shard }) => shard).filter((shard) => !bad.has(shard));
      } finally {
        for (const { held } of opened) held.release();
      }
    });
  }

  /**
   * Reconstructs `shards` from the other shards and writes them to `targets`. The content normally stays in native
   * memory.
   * @returns the targets that could not be written
   * @throws OperatingError EIO if fewer than k shards are good
   */
  async remake(
    location: Location,
    shards: readonly number[],
    targets: readonly ShardRecord[],
  ): Promise<readonly ShardFailure[]> {
    const { stripeIo } = this.#pool.options;
    const rest = presentShards(location).filter((shard) => !shards.includes(shard));
    const made = await this.#pool.pins.with(location.blob, async () => {
      // Slow disks are not waited for, if enough others are there.
      const { opened } = await this.#open(location, rest, 'report', location.k);
      try {
        if (opened.length < location.k) return undefined;
        const remade = await stripeIo.remake(stripeGeometry(location), this.#records(location, opened), targets);
        this.#account(location, opened, remade.sources);
        return remade;
      } finally {
        for (const { held } of opened) held.release();
      }
    });
    if (made?.enough === true) return made.targets;
    // Fewer than k records are intact, but each frame may still be good in k of them if the shards being replaced are
    // included.
    return stripeIo.store(stripeGeometry(location), await this.content(location, shards, 'report'), targets);
  }

  /**
   * See `Storage.compareParity`.
   * @param replaced shards that are about to be written again, so that the verdict is complete without them
   */
  compareParity(location: Location, replaced: readonly number[] = []): Promise<ParityVerdict> {
    const { stripeIo, poolId } = this.#pool.options;
    const present = presentShards(location);
    const expected = present.filter(
      (shard) => !replaced.includes(shard) && !this.#pool.failed(shardLocation(location, shard).disk),
    );
    return this.#pool.pins.with(location.blob, async () => {
      const { opened } = await this.#open(location, present, 'quiet');
      try {
        const records = this.#records(location, opened);
        return await judgeParity(location, expected, (order) => {
          const ordered = order.flatMap((shard) => records.filter((record) => record.shard === shard));
          return stripeIo.compare(stripeGeometry(location), ordered, recordSeeds(poolId, location));
        });
      } finally {
        for (const { held } of opened) held.release();
      }
    });
  }

  /** Reports shards that have valid checksums and wrong content. */
  reportWrong(location: Location, shards: readonly number[]): void {
    for (const shard of shards) this.#report(location, shard, 'EBADMSG');
  }

  /** Copies one record to another place. If the source is unusable, `bad` holds the reason and nothing was written. */
  async copy(
    location: Location,
    shard: number,
    target: ShardRecord,
  ): Promise<{ bad?: ErrnoName; failures: readonly ShardFailure[] }> {
    const { stripeIo } = this.#pool.options;
    return this.#pool.pins.with(location.blob, async () => {
      const { opened } = await this.#open(location, [shard], 'quiet');
      try {
        const sources = opened.map((one) => this.#record(location, one, 0));
        if (sources.length === 0) return { bad: 'ENODATA', failures: [] };
        const remade = await stripeIo.remake(aloneGeometry(location), sources, [{ ...target, shard: 0 }]);
        if (!remade.enough) return { bad: remade.sources[0]?.error.code ?? 'EIO', failures: [] };
        return { failures: remade.targets.map(({ error }) => ({ shard, error })) };
      } finally {
        for (const { held } of opened) held.release();
      }
    });
  }

  async #fetch(
    location: Location,
    shards: readonly number[],
    offset: number,
    out: Uint8Array,
    findings: Findings,
  ): Promise<void> {
    const { stripeIo, diskSet } = this.#pool.options;
    const { slowDisks } = this.#pool;
    const asked = this.#asked(location, offset, out.length);
    for (let attempt = 0; ; attempt++) {
      // Slow disks are gone around at first; if that was one too many, all are waited for.
      const timed =
        attempt === 0 ? slowDisks.begin((waitedMs) => this.#prefetcher.excuses(asked, waitedMs)) : undefined;
      const enough = timed ? location.k : shards.length;
      const { opened, leftOut, deleted } = await this.#open(location, shards, findings, enough);
      const known = this.#records(location, opened);
      const records = findings === 'quiet' ? known.map((record) => ({ ...record, uncached: true })) : known;
      try {
        if (opened.length < location.k) {
          await this.#fetchWithoutParity(location, records, offset, out);
          return;
        }
        const failures = await stripeIo.fetch(stripeGeometry(location), records, offset, out, timed?.hedging);
        const late = failures.filter(({ error }) => error.code === 'ETIME').map(({ shard }) => shard);
        timed?.ended(asked, this.#probes(location, [...late, ...leftOut]));
        if (findings === 'report') {
          this.#account(
            location,
            opened,
            failures.filter(({ shard }) => !late.includes(shard)),
          );
        }
        return;
      } catch (thrown) {
        if (!(thrown instanceof OperatingError)) throw thrown;
        // A disk that left or came back in between has closed our files: once more with what is there now.
        const changed = opened.some(({ disk, held }) => diskSet.disk(disk) !== held.file.disk);
        const hasty = timed !== undefined && (timed.hedged || leftOut.length > 0 || opened.length < shards.length);
        if (attempt === 0 && (changed || hasty)) continue;
        if (attempt === 1 && changed) continue;
        const byFrames = new FrameFetch(stripeIo, stripeGeometry(location), records, offset, out);
        const outcome = opened.length < location.k ? thrown : await byFrames.run(thrown);
        if (outcome instanceof OperatingError) {
          if (findings === 'report') await this.#accountLost(location, opened);
          throw this.#isLost(location, opened, deleted, outcome) ? asLoss(outcome) : outcome;
        }
        if (findings === 'report') this.#account(location, opened, outcome);
        return;
      } finally {
        for (const { held } of opened) held.release();
      }
    }
  }

  /**
   * Reads a range from the data shards that hold it, which needs no other shard.
   * @throws OperatingError EIO
   */
  async #fetchWithoutParity(
    location: Location,
    records: readonly ShardRecord[],
    offset: number,
    out: Uint8Array,
  ): Promise<void> {
    const { shardBytes } = stripeGeometry(location);
    for (let at = 0; at < out.length;) {
      const shard = Math.floor((offset + at) / shardBytes);
      const within = offset + at - shard * shardBytes;
      const part = out.subarray(at, at + shardBytes - within);
      const record = records.find((each) => each.shard === shard);
      const fetching =
        record && this.#pool.options.stripeIo.fetch(aloneGeometry(location), [{ ...record, shard: 0 }], within, part);
      const isRead = await fetching?.then(() => true, unreadable);
      if (isRead !== true) throw tooFewOnline(location, records.length);
      at += part.length;
    }
  }

  /** Disks of the data shards that hold a range: those that a read waits for when nothing is wrong. */
  #asked(location: Location, offset: number, bytes: number): DiskNumber[] {
    const { shardBytes } = stripeGeometry(location);
    const disks: DiskNumber[] = [];
    for (let shard = Math.floor(offset / shardBytes); shard * shardBytes < offset + bytes; shard++) {
      disks.push(shardLocation(location, shard).disk);
    }
    return disks;
  }

  #probes(location: Location, shards: readonly number[]): Map<DiskNumber, DiskProbe> {
    return new Map(shards.map((shard) => [shardLocation(location, shard).disk, () => this.#probe(location, shard)]));
  }

  /** Reads a frame's worth somewhere in a record, for its time alone. */
  async #probe(location: Location, shard: number): Promise<void> {
    const { disk, segment, offset } = shardLocation(location, shard);
    const held = await this.#pool.segmentsOn(disk).acquire(segment);
    try {
      const { shardBytes } = stripeGeometry(location);
      await held.file.read(offset + this.#pool.options.random.below(shardBytes), FRAME_BYTES);
    } finally {
      held.release();
    }
  }

  /**
   * Handles on the records that can be tried.
   * @param enough so many will do: slow disks are left out, and those whose files do not open in time
   */
  async #open(
    location: Location,
    shards: readonly number[],
    findings: Findings,
    enough = shards.length,
  ): Promise<{ opened: Opened[]; leftOut: number[]; deleted: number }> {
    const opened: Opened[] = [];
    const waiting = new Map<number, Promise<void>>();
    let over = false;
    let deleted = 0;
    for (const shard of this.#quick(location, shards, enough)) {
      const { disk, segment } = shardLocation(location, shard);
      const diskSegments = this.#pool.segmentsOn(disk);
      const object = diskSegments.disk;
      if (!object) continue;
      const held = diskSegments.acquire(segment);
      if (!(held instanceof Promise)) {
        opened.push({ shard, disk, held });
        continue;
      }
      const failed = (error: unknown): void => {
        const { code } = this.#pool.ioFailed(disk, object, 'read', error, segment);
        if (findings === 'quiet' || this.#pool.options.diskSet.disk(disk) !== object) return;
        // A segment that is gone: what it held is not there.
        if (code === 'ENOENT') deleted++;
        this.#report(location, shard, code === 'ENOENT' ? 'ENODATA' : code);
      };
      const opening = held.then((file) => {
        if (over) file.release();
        else opened.push({ shard, disk, held: file });
      }, failed);
      waiting.set(
        shard,
        opening.finally(() => waiting.delete(shard)),
      );
    }
    if (waiting.size > 0) await this.#openedInTime(waiting, () => opened.length >= enough);
    over = true;
    return { opened, leftOut: [...waiting.keys()], deleted };
  }

  /** Waits for all, or after a while until there are enough. */
  async #openedInTime(waiting: ReadonlyMap<number, Promise<void>>, enough: () => boolean): Promise<void> {
    let cancel: Cancel = () => undefined;
    let late = false;
    const delay = new Promise<void>((resolve) => {
      cancel = this.#pool.options.clock.after(this.#pool.slowDisks.hedgeDelayMs, () => {
        late = true;
        resolve();
      });
    });
    await Promise.race([Promise.all(waiting.values()), delay]);
    cancel();
    while (late && waiting.size > 0 && !enough()) await Promise.race(waiting.values());
  }

  /** The shards without those on slow disks, if enough others are there. */
  #quick(location: Location, shards: readonly number[], enough: number): readonly number[] {
    const { slowDisks } = this.#pool;
    const slow = shards.filter((shard) => this.#pool.isSlow(shardLocation(location, shard).disk));
    if (slow.length === 0) return shards;
    const quick = shards.filter(
      (shard) => !slow.includes(shard) && this.#pool.options.diskSet.disk(shardLocation(location, shard).disk),
    );
    if (quick.length < enough) return shards;
    for (const [disk, probe] of this.#probes(location, slow)) slowDisks.leftOut(disk, probe);
    return quick;
  }

  #records(location: Location, opened: readonly Opened[]): ShardRecord[] {
    return opened.map((one) => this.#record(location, one, one.shard));
  }

  /** @param as the number of the shard in the call */
  #record(location: Location, { shard, held }: Opened, as: number): ShardRecord {
    const record = shardRecord(this.#pool.options.poolId, location, shard, held.file);
    return as === shard ? record : { ...record, shard: as };
  }

  #account(location: Location, opened: readonly Opened[], failures: readonly ShardFailure[]): void {
    for (const { shard, error } of failures) {
      const found = opened.find((each) => each.shard === shard);
      assert(found, () => `shard ${shard} was not asked for`);
      const { diskSet } = this.#pool.options;
      // A failure on a disk that has gone offline is no evidence about the record.
      if (diskSet.disk(found.disk) !== found.held.file.disk) continue;
      this.#pool.ioFailed(found.disk, found.held.file.disk, 'read', error, location.shards[shard]?.segment);
      this.#report(location, shard, error.code);
    }
  }

  /** Verifies each record, once per blob, after a stripe call failed without naming the bad shards. */
  async #accountLost(location: Location, opened: readonly Opened[]): Promise<void> {
    this.onUnreadable(location.blob);
    if (opened.length === 0 || !this.#isNew(`${location.blob} lost`)) return;
    this.#account(
      location,
      opened,
      await this.#pool.options.stripeIo.verify(stripeGeometry(location), this.#records(location, opened)),
    );
  }

  #report(location: Location, shard: number, code: string): void {
    const { disk, segment, offset } = shardLocation(location, shard);
    if (this.#isNew(`${location.blob} ${shard} ${disk} ${segment} ${offset}`)) {
      this.#pool.options.onDamage({ blob: location.blob, shard, disk, code });
    }
  }

  /** False: it was reported before. */
  #isNew(damage: string): boolean {
    this.#reported ??= new LRUCache({ max: DAMAGE_REPORTS_MAX });
    if (this.#reported.has(damage)) return false;
    this.#reported.set(damage, true);
    return true;
  }

  /**
   * Whether a read would fail also with all disks online. A shard that was not read may be good.
   * @param deleted the number of shards whose segment files are gone
   */
  #isLost(location: Location, opened: readonly Opened[], deleted: number, error: OperatingError): boolean {
    const isOpen = (disk: DiskNumber): boolean => opened.some((each) => each.disk === disk);
    const givenUp = location.shards.filter(({ disk }) => this.#pool.failed(disk) && !isOpen(disk)).length;
    const damaged = error instanceof TooFewShards ? error.damaged : 0;
    return givenUp + deleted + damaged > location.m;
  }
}
