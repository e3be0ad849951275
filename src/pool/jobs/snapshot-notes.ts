/**
 * What the schedule knows of its snapshots besides their rows: how large each was, and until when it stood for skipped
 * ones. A skip must not wake a disk, so it changes only the memory. The scheduler saves the notes once the pool writes
 * again, and when it stops. After a crash, the next round finds the pool unchanged and notes the skip again.
 */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { tryDecode } from '../../base/data/bytes.js';
import { count, text } from '../../base/data/schemas.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, settingRowKey } from '../../metadata/index/schema/pool-rows.js';
import { NOTED_SIZES_MAX, NOTED_SKIPS_MAX } from '../limits.js';

const notesKey = (): Buffer => settingRowKey('.schedule-notes');

const byIdSchema = v.array(v.tuple([count, count]));
const rowSchema = v.pipe(text, v.parseJson(), v.object({ sizes: byIdSchema, skips: byIdSchema }));

export class SnapshotNotes {
  /** Both are by the id of a snapshot, oldest first. */
  #sizes = new Map<number, number>();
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
    this.#sizes = new Map(parsed.output.sizes);
    this.#skips = new Map(parsed.output.skips);
  }

  get isSaved(): boolean {
    return this.#isSaved;
  }

  /** Returns the size of all files when a snapshot was taken. */
  sizeOf(id: number): number | undefined {
    return this.#sizes.get(id);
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

  noteSize(id: number, bytes: number): void {
    this.#sizes.set(id, bytes);
    this.#isSaved = false;
  }

  noteSkip(id: number, seconds: number): void {
    this.#skips.set(id, seconds);
    this.#isSaved = false;
  }

  /** Stores the notes on these snapshots durably, and forgets the others. Calls must not overlap with a note. */
  async save(snapshots: readonly Snapshot[]): Promise<void> {
    const ids = new Set(snapshots.map(({ id }) => id));
    const sizes = [...this.#sizes].filter(([id]) => ids.has(id)).slice(-NOTED_SIZES_MAX);
    const skips = [...this.#skips].filter(([id]) => ids.has(id)).slice(-NOTED_SKIPS_MAX);
    await this.index.transact(async (tx) => {
      tx.put(notesKey(), encodeSetting(JSON.stringify({ sizes, skips })));
    });
    await this.index.durable();
    this.#sizes = new Map(sizes);
    this.#skips = new Map(skips);
    this.#isSaved = true;
  }
}
