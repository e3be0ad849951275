/**
 * What the schedule knows of its snapshots besides their rows: until when each stood for skipped ones, and which it has
 * announced to give way. A skip must not wake a disk, so it changes only the memory. The scheduler saves the notes once
 * the pool writes again, and when it stops. After a crash, the next round finds the pool unchanged and notes the skip
 * again.
 */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { tryDecode } from '../../base/data/bytes.js';
import { count, text } from '../../base/data/schemas.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, settingRowKey } from '../../metadata/index/schema/pool-rows.js';

/**
 * The number of snapshots for which the schedule notes the last skip, at about 25 bytes each in one row. An older
 * snapshot counts by its own time.
 */
const NOTED_SKIPS_MAX = 2000;

const notesKey = (): Buffer => settingRowKey('.schedule-notes');

const byIdSchema = v.array(v.tuple([count, count]));
/** The ids of the snapshots, and the time of the alert in seconds since 1970. */
const announcementSchema = v.object({ ids: v.array(count), at: count });
const rowSchema = v.pipe(
  text,
  v.parseJson(),
  v.object({ skips: byIdSchema, announcement: v.optional(announcementSchema) }),
);

type Announcement = v.InferOutput<typeof announcementSchema>;

export class SnapshotNotes {
  #announcement: Announcement | undefined;
  /** By the id of a snapshot, oldest first. */
  #skips = new Map<number, number>();
  #isLoaded = false;
  #isSaved = true;

  constructor(private readonly index: Pick<IndexStore, 'get' | 'transact' | 'durable'>) {}

  /** Must precede the other calls. A damaged row counts as empty. */
  async load(): Promise<void> {
    const value = this.#isLoaded ? undefined : await this.index.get(notesKey());
    if (this.#isLoaded) return;
    this.#isLoaded = true;
    const parsed = v.safeParse(rowSchema, value && tryDecode(() => decodeSetting(value)));
    if (!parsed.success) return;
    this.#announcement = parsed.output.announcement;
    this.#skips = new Map(parsed.output.skips);
  }

  get isSaved(): boolean {
    return this.#isSaved;
  }

  get announcement(): Announcement | undefined {
    return this.#announcement;
  }

  /** Returns when the schedule last skipped a snapshot that would have equalled this one. */
  skippedAt(id: number): number | undefined {
    return this.#skips.get(id);
  }

  /** Gives each snapshot the time of the last one that it stands for, which is the time by which periods count. */
  dated(snapshots: readonly Snapshot[]): Snapshot[] {
    return snapshots.map((snapshot) => {
      const seconds = this.#skips.get(snapshot.id);
      return seconds === undefined ? snapshot : { ...snapshot, created: { seconds, nanoseconds: 0 } };
    });
  }

  /** Stores an announcement durably, or withdraws it. */
  async announce(announcement: Announcement | undefined): Promise<void> {
    if (announcement === this.#announcement) return;
    this.#announcement = announcement;
    this.#isSaved = false;
    await this.#store([...this.#skips]);
  }

  noteSkip(id: number, seconds: number): void {
    this.#skips.set(id, seconds);
    this.#isSaved = false;
  }

  /** Stores the notes on these snapshots durably, and forgets the others. Calls must not overlap with a note. */
  async save(snapshots: readonly Snapshot[]): Promise<void> {
    const ids = new Set(snapshots.map(({ id }) => id));
    await this.#store([...this.#skips].filter(([id]) => ids.has(id)));
  }

  async #store(allSkips: readonly [number, number][]): Promise<void> {
    const skips = allSkips.slice(-NOTED_SKIPS_MAX);
    await this.index.transact(async (tx) => {
      tx.put(notesKey(), encodeSetting(JSON.stringify({ skips, announcement: this.#announcement })));
    });
    await this.index.durable();
    this.#skips = new Map(skips);
    this.#isSaved = true;
  }
}
