/**
 * The scrub of the shards reads every disk in on-disk order, and compares the disks with the index in both directions.
 *
 *   for each disk:  scan (verify each record, look up its row) ─▶ walk (was each row's record seen?) ─▶ done
 *   then:           compare parity with data in blobs without digests (parity-scrub.ts)
 *   at the end:     wait until heal has repaired what it can, and report
 *
 * Scan: a record that a row names is damaged if its checksums or the row's digest do not match, and is then recorded
 * for heal at once. A record that no row names may belong to a blob that is being written, so it is checked again
 * later. If it still has no row, scrub counts it and requests a search for stranded records (../space/orphans.ts).
 * Scrub itself deletes nothing.
 *
 * Walk: if the scan did not see a row's record, scrub reads the header at that place, and records a missing shard for
 * heal. The scan remembers what it saw in bounded bitmaps (seen-blobs.ts), so headers are also read for blobs that did
 * not fit or were seen before a restart.
 *
 * Scrub fails closed: an error of the index ends it. Damaged rows are counted, and the records that they may name are
 * left alone. An unreadable disk is skipped and named in the result. The position and counts are saved every few
 * seconds, so a restart repeats little. The daemon's job runner runs it.
 */
import { allEnded } from '../../../base/async/in-parallel.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../../base/errors.js';
import type { BlobId, DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import { blobKey } from '../../../metadata/index/schema/tables.js';
import { isRecordOfBlob } from '../../../data/storage/format/record.js';
import type { RecordCursor, ScannedRecord, ScannedShard } from '../../../data/storage/api/storage.js';
import { tryDecodeLocation } from '../survey/rows.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { isKnown } from '../space/orphans.js';
import { checkPace, Pace } from '../jobs/pace.js';
import { PACE_SHARE } from '../limits.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { inconsistentText } from '../survey/parity.js';
import {
  findInconsistencies,
  newParityCursor,
  scrubParity,
  type Inconsistencies,
  type ParityCounts,
  type ParityCursor,
  type ParityScrubOptions,
} from './parity-scrub.js';
import type { DeadShards } from '../repair/dead-shards.js';
import { SeenBlobs } from './seen-blobs.js';
import { damagedRowsText, endangeredRows, measureDisks, stillNamed, surveyBlobs } from '../survey/survey.js';

/** The disks that scrub reads concurrently. Verification keeps up with about this many rotating ones. */
const SCRUB_DISKS_IN_FLIGHT_MAX = 12;
/**
 * The most records without a row that wait to be checked again. When the list is full, scrub settles it before it
 * continues.
 */
const SCRUB_DOUBTS_MAX = 1024;
/** How long scrub waits before it checks those records again. By then a blob that was being written has its row. */
const SCRUB_SETTLE_MS = 5000;
/**
 * The highest disk speed that scrub assumes when it paces itself, because read-ahead hides the real cost of a record.
 */
const SCRUB_BYTES_PER_MS = 200 * KiB;

export interface ScrubOptions extends ParityScrubOptions {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'unreadable'>;
  readonly disks: Pick<DiskSet, 'members' | 'disk' | 'countError'>;
  readonly deadDisks?: Pick<DeadShards, 'emptied'> | undefined;
  /** Whether a heal is running or about to start. */
  readonly isRepairing: () => boolean;
  /** Called when scrub has found records that no row names. */
  readonly onStranded: () => void;
}

/** What a scrub found so far. */
export interface ScrubCounts {
  disks: number;
  segments: number;
  records: number;
  bytes: number;
  /** Records in use that have a corrupt or unreadable frame, or whose content does not match the blob's digest. */
  badRecords: number;
  /** Records that a row names and that are not in their place. */
  missingRecords: number;
  /** Bytes that are neither zeros nor a record. */
  strayBytes: number;
  /** Records that no row names. */
  unreferencedRecords: number;
}

/** The result of a scrub. The field names appear in `--json`. */
export interface ScrubResult extends ScrubCounts, ParityCounts, Inconsistencies {
  /** The bad and missing records that were healed before the scrub ended. */
  readonly repairedRecords: number;
  /** Blob rows that cannot be decoded, so that their records are unknown. */
  readonly damagedRows: number;
  /** Disks that could not be read to their end, and why. */
  readonly skippedDisks: readonly { readonly disk: DiskNumber; readonly reason: string }[];
}

/** The progress on one disk. */
type DiskCursor =
  | { readonly phase: 'scan'; readonly after?: RecordCursor }
  | { readonly phase: 'walk'; readonly after?: BlobId }
  | { readonly phase: 'done' }
  | { readonly phase: 'skipped'; readonly reason: string };

interface Cursor {
  readonly disks: Record<string, DiskCursor>;
  readonly counts: ScrubCounts;
  parity?: ParityCursor;
}

const nothing: ScrubCounts = {
  disks: 0,
  segments: 0,
  records: 0,
  bytes: 0,
  badRecords: 0,
  missingRecords: 0,
  strayBytes: 0,
  unreferencedRecords: 0,
};

/** How often scrub polls while it waits for heal or for new blobs to get their rows. */
const POLL_MS = 250;
/** Scrub yields to the event loop after this many rows. */
const ROWS_BETWEEN_YIELDS = 64;

export class Scrub implements JobKind {
  readonly kind = 'scrub';
  readonly priority = JOB_PRIORITIES.scrub;
  readonly #options: ScrubOptions;

  constructor(options: ScrubOptions) {
    this.#options = options;
  }

  /** @throws OperatingError EINVAL */
  check(options: JobOptions): void {
    checkPace(options);
  }

  /** See `JobKind.run`. @throws JobUnfinished with its ScrubResult when something could not be read or repaired */
  async run(context: JobContext): Promise<ScrubResult> {
    const { disks, namespace, clock } = this.#options;
    const { cursor, damagedRows } = await this.#begin(context);
    await namespace.metadataStore.index.durable();
    const data = disks.members().filter(({ member }) => member.role === 'data' && member.state !== 'failed');
    for (const { member } of data) cursor.disks[member.number] ??= { phase: 'scan' };
    const waiting = data.map(({ member }) => member.number);
    const workers = Math.min(SCRUB_DISKS_IN_FLIGHT_MAX, Math.max(1, waiting.length));
    const pace = new Pace({ clock, usage: this.#options.usage, share: PACE_SHARE / workers });
    const worker = async (): Promise<void> => {
      for (let disk = waiting.shift(); disk !== undefined; disk = waiting.shift()) {
        await new DiskScrub(this.#options, context, cursor, disk, pace).run();
      }
    };
    await allEnded(Array.from({ length: workers }, worker));
    await this.#awaitHeal(context);
    cursor.parity ??= newParityCursor();
    const parity = cursor.parity;
    await scrubParity(this.#options, context, parity, () => context.save(cursor));
    if (parity.counts.wrongShards > 0) await this.#awaitHeal(context);
    context.progress.message = null;
    const counts = {
      ...cursor.counts,
      ...parity.counts,
      badRecords: cursor.counts.badRecords + parity.counts.wrongShards,
    };
    const { shards: disputed, ...inconsistencies } = await findInconsistencies(this.#options);
    const emptied = (await this.#options.deadDisks?.emptied()) ?? [];
    const skippedDisks = Object.entries(cursor.disks).flatMap(([disk, at]) =>
      at.phase === 'skipped' && !emptied.includes(Number(disk)) ? [{ disk: Number(disk), reason: at.reason }] : [],
    );
    const result = {
      ...counts,
      ...inconsistencies,
      repairedRecords: await this.#repaired(counts, disputed),
      damagedRows,
      skippedDisks,
    };
    const left = counts.badRecords + counts.missingRecords - result.repairedRecords;
    const reasons = skippedDisks.map(({ disk, reason }) => `disk ${disk} was skipped (${reason})`);
    if (left > 0) {
      reasons.unshift(`${plural(left, 'damaged record')} could not be repaired yet (run "ostraka heal" to see why)`);
    }
    if (await this.#hasUnreadableData()) reasons.unshift('some files cannot be read (run "ostraka lost list")');
    if (result.inconsistentBlobs > 0) reasons.unshift(inconsistentText(result.inconsistentBlobs));
    if (counts.uncomparedBlobs > 0) {
      reasons.push(`the parity of ${plural(counts.uncomparedBlobs, 'blob')} could not be compared with the data`);
    }
    if (damagedRows > 0) reasons.push(damagedRowsText(damagedRows));
    if (reasons.length > 0) throw new JobUnfinished(reasons.join('; '), result);
    return result;
  }

  /** Inconsistent blobs are reported separately. */
  async #hasUnreadableData(): Promise<boolean> {
    const { unreadable } = this.#options.namespace;
    for await (const doubtful of unreadable.doubtfulBlobs()) {
      if (doubtful.location.inconsistent !== true && (await unreadable.judgeBlob(doubtful)) !== undefined) return true;
    }
    return false;
  }

  async #awaitHeal(context: JobContext): Promise<void> {
    context.progress.message = 'waiting for heal';
    while (this.#options.isRepairing()) {
      await context.checkpoint();
      await this.#options.clock.sleep(POLL_MS);
    }
  }

  async #begin(context: JobContext): Promise<{ cursor: Cursor; damagedRows: number }> {
    const { namespace, clock } = this.#options;
    const { contents, damagedRows } = await measureDisks(namespace.metadataStore.index, clock, () =>
      context.checkpoint(),
    );
    let total = 0;
    for (const { bytes } of contents.values()) total += bytes;
    const saved = context.cursor as Cursor | undefined;
    const cursor = saved === undefined ? { disks: {}, counts: { ...nothing } } : structuredClone(saved);
    context.progress.restart(cursor.counts.bytes, cursor.counts.records);
    context.progress.totalBytes = Math.max(total, cursor.counts.bytes);
    return { cursor, damagedRows };
  }

  /** @param disputed endangered shards of inconsistent blobs, which are reported separately */
  async #repaired({ badRecords, missingRecords }: ScrubCounts, disputed: number): Promise<number> {
    const found = badRecords + missingRecords;
    if (found === 0) return 0;
    let left = -disputed;
    const { namespace, clock } = this.#options;
    for await (const rows of endangeredRows(namespace.metadataStore.index, clock)) {
      for (const row of rows) left += row?.bad.length ?? 0;
    }
    return Math.max(0, found - Math.max(0, left));
  }
}

/** The scrub of one disk. */
class DiskScrub {
  readonly #options: ScrubOptions;
  readonly #context: JobContext;
  readonly #cursor: Cursor;
  readonly #disk: DiskNumber;
  readonly #pace: Pace;
  readonly #seen = new SeenBlobs();
  /** Records without a row, and when the last of them was found. */
  #doubts: ScannedShard[] = [];
  #doubtedMs = 0;
  readonly #wanted = (): boolean => this.#context.wanted();

  constructor(options: ScrubOptions, context: JobContext, cursor: Cursor, disk: DiskNumber, pace: Pace) {
    this.#options = options;
    this.#context = context;
    this.#cursor = cursor;
    this.#disk = disk;
    this.#pace = pace;
  }

  /**
   * Scrubs the disk to its end, or marks it as skipped if it cannot be read.
   * @throws errors of the index, JobEnded
   */
  async run(): Promise<void> {
    try {
      if (this.#at.phase === 'scan') await this.#scan();
      if (this.#at.phase === 'walk') await this.#walk();
    } catch (thrown) {
      if (!(thrown instanceof DiskUnreadable)) throw thrown;
      const { message } = asOperatingError(thrown.cause);
      this.#options.log('warn', `scrub skips disk ${this.#disk}: ${message}`, { disk: this.#disk });
      await this.#goTo({ phase: 'skipped', reason: message });
    }
  }

  get #at(): DiskCursor {
    return this.#cursor.disks[this.#disk] ?? { phase: 'done' };
  }

  async #goTo(at: DiskCursor): Promise<void> {
    this.#cursor.disks[this.#disk] = at;
    await this.#context.save(this.#cursor);
  }

  async #scan(): Promise<void> {
    const { clock, storage, disks } = this.#options;
    const { counts } = this.#cursor;
    const at = this.#at;
    if (disks.disk(this.#disk) === undefined) {
      throw new DiskUnreadable(new OperatingError('ENODEV', 'the disk is offline'));
    }
    const items = storage.scanRecords(this.#disk, at.phase === 'scan' ? at.after : undefined)[Symbol.asyncIterator]();
    try {
      for (;;) {
        await this.#context.checkpoint();
        const beginMs = clock.monotonicMs();
        const next = await items.next().catch((error: unknown) => {
          crashOnBug(error);
          throw new DiskUnreadable(error);
        });
        if (next.done === true) break;
        const value: ScannedRecord = next.value;
        const bytes = await this.#take(value);
        await this.#goTo({ phase: 'scan', after: value.cursor });
        const stepMs = Math.max(clock.monotonicMs() - beginMs, bytes / SCRUB_BYTES_PER_MS);
        await this.#pace.after(stepMs, bytes, this.#wanted, this.#context);
      }
    } finally {
      await items.return?.();
    }
    await this.#settleDoubts();
    counts.disks++;
    await this.#goTo({ phase: 'walk' });
  }

  /** Processes one item of the scan, and returns its size. */
  async #take(item: ScannedRecord): Promise<number> {
    const { counts } = this.#cursor;
    if (item.kind === 'segment') {
      counts.segments++;
      this.#context.progress.message = `disk ${this.#disk}, segment ${item.index + 1} of ${item.count}`;
      return 0;
    }
    counts.bytes += item.bytes;
    if (item.kind === 'stray') {
      counts.strayBytes += item.bytes;
      this.#context.progress.advance(item.bytes);
      return item.bytes;
    }
    counts.records++;
    this.#context.progress.advance(item.bytes, 1);
    const location = await this.#namedBy(item);
    if (location !== undefined) {
      this.#seen.add(item.blob);
      if (item.state === 'bad' || !isRecordOfBlob(item, location)) {
        counts.badRecords++;
        await this.#reportDamage(item.blob, item.shard);
      }
    } else if (!(await this.#isKnown(item))) {
      await this.#doubt(item);
    }
    return item.bytes;
  }

  async #reportDamage(blob: BlobId, shard: number): Promise<void> {
    const { disks, log } = this.#options;
    log('warn', `scrub found shard ${shard} of blob ${blob} on disk ${this.#disk} damaged`, {
      blob,
      shard,
      disk: this.#disk,
    });
    disks.countError(this.#disk, 'checksum');
    await this.#options.repair(blob, shard);
  }

  /** The location in the blob's row, if it names the place of this record. */
  async #namedBy({ blob, shard, segment, offset }: ScannedShard): Promise<Location | undefined> {
    const row = await this.#options.namespace.metadataStore.index.get(blobKey(blob));
    const location = row === undefined ? undefined : tryDecodeLocation(row);
    const place = location?.shards[shard];
    return place?.disk === this.#disk && place.segment === segment && place.offset === offset ? location : undefined;
  }

  /** Whether the record belongs to a pending blob, or to space that is about to be freed. */
  async #isKnown(record: ScannedShard): Promise<boolean> {
    const { metadataStore } = this.#options.namespace;
    const pending = metadataStore.locations.expected(record.blob)?.location.shards[record.shard];
    if (pending !== undefined && pending.segment === record.segment && pending.offset === record.offset) return true;
    return isKnown(metadataStore.index, this.#options.storage, record);
  }

  async #doubt(record: ScannedShard): Promise<void> {
    this.#doubts.push(record);
    this.#doubtedMs = this.#options.clock.monotonicMs();
    if (this.#doubts.length >= SCRUB_DOUBTS_MAX) await this.#settleDoubts();
  }

  /** Rechecks the records without a row. Blobs that were being written have a row by now. */
  async #settleDoubts(): Promise<void> {
    const { clock } = this.#options;
    const doubts = this.#doubts;
    this.#doubts = [];
    if (doubts.length === 0) return;
    while (clock.monotonicMs() - this.#doubtedMs < SCRUB_SETTLE_MS) {
      await this.#context.checkpoint();
      await clock.sleep(POLL_MS);
    }
    let found = 0;
    for (const record of doubts) {
      if (!(await this.#namedBy(record)) && !(await this.#isKnown(record))) found++;
    }
    this.#cursor.counts.unreferencedRecords += found;
    if (found > 0) this.#options.onStranded();
  }

  /** Checks every row that names this disk: the scan saw its record, or the header is read now. */
  async #walk(): Promise<void> {
    const { clock, namespace, disks } = this.#options;
    const at = this.#at;
    this.#context.progress.message = `disk ${this.#disk}, comparing the index with what was found`;
    for await (const { blobs, last } of surveyBlobs(
      namespace.metadataStore.index,
      clock,
      at.phase === 'walk' ? at.after : undefined,
    )) {
      let checked = 0;
      for (const { location, bad } of blobs) {
        const shard = location.shards.findIndex(({ disk }) => disk === this.#disk);
        if (shard < 0 || bad.includes(shard) || this.#seen.has(location.blob)) continue;
        await this.#context.checkpoint();
        const beginMs = clock.monotonicMs();
        if (await this.#isGone(location, shard)) {
          this.#cursor.counts.missingRecords++;
          await this.#reportDamage(location.blob, shard);
        }
        await this.#pace.after(clock.monotonicMs() - beginMs, 0, this.#wanted, this.#context);
        checked++;
        if (checked % ROWS_BETWEEN_YIELDS === 0) await clock.yield();
      }
      if (disks.disk(this.#disk) === undefined) {
        throw new DiskUnreadable(new OperatingError('ENODEV', 'the disk is offline'));
      }
      if (last !== undefined) await this.#goTo({ phase: 'walk', after: last });
      await this.#context.checkpoint();
    }
    await this.#goTo({ phase: 'done' });
  }

  /** Whether a shard is missing from the place that its row names. */
  async #isGone(location: Location, shard: number): Promise<boolean> {
    if ((await this.#options.storage.inspect(location, 'headers', [shard])).length === 0) return false;
    // The blob may have been moved or deleted since its row was read.
    return stillNamed(this.#options.namespace.metadataStore.index, location, shard);
  }
}

/** An error of the disk rather than of the index. Scrub skips this disk and continues with the others. */
class DiskUnreadable extends Error {
  constructor(override readonly cause: unknown) {
    super('a disk cannot be read');
  }
}
