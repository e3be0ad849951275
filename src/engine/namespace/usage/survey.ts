/**
 * Makes the usage rows agree with the extents after something has changed the index without keeping them: an earlier
 * release, a recovery or a repair. One pass compares three tables in the order of their keys, and resumes after a
 * restart. Transactions keep the rows of what they change meanwhile.
 *
 *   usage rows: remove those of blobs that are gone ─▶ back references: remove the wrong ones ─▶ extents: add the
 *   missing ones
 *
 * Each daemon records its epoch in the marker. If the log ends in another epoch than the marker names, a program has
 * not kept the rows.
 */
import { Buffer } from 'node:buffer';
import { tryDecode } from '../../../base/data/bytes.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import type { Row, Transaction } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { decodeExtent, encodeExtent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { encodeSetting, jsonSetting } from '../../../metadata/index/schema/pool-rows.js';
import { extentKey, parseBlobKey, parseExtentKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import {
  backReferenceKey,
  decodeBackReference,
  encodeBackReference,
  type UsageSurvey,
  usageSurveyKey,
  usageSurveySchema,
} from '../../../metadata/index/schema/usage-rows.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { CONVERT_SCAN_ROWS } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { readBlobUsage } from '../transactions/usage-change.js';

interface Phase {
  readonly table: (typeof TABLES)[keyof typeof TABLES];
  readonly examine: (change: MetadataTransaction, row: Row) => Promise<void>;
}

const PHASES: readonly Phase[] = [
  { table: TABLES.blobUsage, examine: examineUsage },
  { table: TABLES.backReference, examine: examineBackReference },
  { table: TABLES.extent, examine: examineExtent },
];

const firstKeyOf = (phase: Phase | undefined): string | null =>
  phase === undefined ? null : Buffer.of(phase.table).toString('hex');

/** Returns undefined if the marker is absent or damaged. */
export function readUsageSurvey(from: Pick<Transaction, 'get'>): Promise<UsageSurvey | undefined> {
  return jsonSetting(from, usageSurveyKey(), usageSurveySchema);
}

function putMarker(change: MetadataTransaction, survey: UsageSurvey): void {
  change.put(usageSurveyKey(), encodeSetting(JSON.stringify(survey)));
}

/** Makes the next daemon run the whole pass. */
export function restartSurvey(change: MetadataTransaction, epoch: number): void {
  putMarker(change, { epoch, next: firstKeyOf(PHASES[0]) });
}

export interface SurveyOptions extends Pick<CoreDependencies, 'metadataStore' | 'clock' | 'epoch' | 'stopped'> {
  /** The epoch in which the log ended before this one began. By default the marker is trusted. */
  readonly previousEpoch?: number | undefined;
}

export class UsageSurveyor {
  /** See `UsageSurvey.next`. */
  #next = firstKeyOf(PHASES[0]);

  constructor(private readonly options: SurveyOptions) {}

  get isComplete(): boolean {
    return this.#next === null;
  }

  /** Reads the marker. It must be called first. */
  async load(): Promise<void> {
    const { metadataStore, previousEpoch, epoch } = this.options;
    const marker = await readUsageSurvey(metadataStore.index);
    if (marker !== undefined && [previousEpoch ?? marker.epoch, epoch].includes(marker.epoch)) this.#next = marker.next;
    else if (await this.#isEmpty()) this.#next = null;
  }

  async #isEmpty(): Promise<boolean> {
    for (const { table } of PHASES) {
      if ((await this.options.metadataStore.index.scan(tableRange(table, 1))).length > 0) return false;
    }
    return true;
  }

  /** Records that this daemon keeps the rows. If that fails, the next daemon runs the pass. */
  async begin(): Promise<void> {
    try {
      await this.options.metadataStore.cleanUp((change) => this.#save(change, this.#next));
    } catch (thrown) {
      crashOnBug(thrown);
    }
  }

  #save(change: MetadataTransaction, next: string | null): void {
    putMarker(change, { epoch: this.options.epoch, next });
    change.onCommit(() => {
      this.#next = next;
    });
  }

  /**
   * Runs the rest of the pass.
   * @param pause is called after each step, and may wait or throw
   * @throws OperatingError ECANCELED if the pool closes first
   */
  async complete(pause: () => Promise<void> = () => this.options.clock.yield()): Promise<void> {
    while (!this.isComplete) {
      if (this.options.stopped()) throw new OperatingError('ECANCELED', 'the pool is closing');
      await this.options.metadataStore.cleanUp((change) => this.#step(change));
      await pause();
    }
  }

  async #step(change: MetadataTransaction): Promise<void> {
    if (this.#next === null) return;
    const start = Buffer.from(this.#next, 'hex');
    const at = PHASES.findIndex(({ table }) => table === start[0]);
    const phase = PHASES[at];
    if (phase === undefined) return this.#save(change, firstKeyOf(PHASES[0]));
    const rows = await change.scan({ ...tableRange(phase.table, CONVERT_SCAN_ROWS), start });
    // A damaged row is for `check` to report.
    for (const row of rows) await tryDecode(() => phase.examine(change, row));
    const last = rows[CONVERT_SCAN_ROWS - 1];
    this.#save(change, last === undefined ? firstKeyOf(PHASES[at + 1]) : keyAfter(last.key).toString('hex'));
  }
}

async function examineUsage(change: MetadataTransaction, { key }: Row): Promise<void> {
  const blob = parseBlobKey(key);
  if ((await change.get(usedKey(blob))) === undefined) change.usage.remove(blob);
  // Versions and loans may have changed too, which the extents do not show.
  else change.usage.outdate(blob);
}

async function examineBackReference(change: MetadataTransaction, row: Row): Promise<void> {
  const { ino, generation, extent } = decodeBackReference(row);
  const value = await change.get(extentKey(ino, generation, extent.offset));
  if (value?.equals(encodeExtent(extent)) !== true) change.delete(row.key);
}

async function examineExtent(change: MetadataTransaction, { key, value }: Row): Promise<void> {
  const { ino, generation, offset } = parseExtentKey(key);
  const extent = decodeExtent(offset, value);
  change.usage.noteFragment(ino, generation, extent);
  if (extent.kind !== 'blob' || extent.blob === GIVEN_UP) return;
  const referenceKey = backReferenceKey(ino, generation, extent);
  const isKnown =
    (await change.get(referenceKey)) !== undefined && (await readBlobUsage(change, extent.blob)) !== undefined;
  if (isKnown) return;
  change.put(referenceKey, encodeBackReference(extent));
  change.usage.outdate(extent.blob);
}
