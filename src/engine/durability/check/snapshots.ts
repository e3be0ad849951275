/** Checks what snapshots have saved. No repair changes what a snapshot shows, and none frees its data. */
import { plural } from '../../../base/plural.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { decodeDirent } from '../../../metadata/index/schema/dirent-row.js';
import { hasName } from '../../../metadata/index/schema/inode-row.js';
import {
  changeKey,
  decodeSnapshot,
  decodeSnapshotTotals,
  encodeSavedRange,
  encodeSnapshot,
  parseChangeKey,
  SAVED_GENERATION,
  savedRangeKey,
  savedRangesPrefix,
  savedRowKey,
  savedRowRange,
  snapshotKey,
  snapshotTotalsKey,
  type SavedRange,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { holdsRow } from '../../../metadata/index/schema/traits.js';
import { decodeVersion } from '../../../metadata/index/schema/version-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { findSavedSpans, subtractSpans } from '../../namespace/content/saved-ranges.js';
import { SavedState } from '../../history/snapshots/saved-state.js';
import { unknownSnapshot } from '../../namespace/transactions/snapshot-set.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { extents, scanTableKeys, scanTableRows, type ContentExtent, type Reading } from '../survey/rows.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { dropRow } from './repairs.js';

export async function checkSnapshots(
  reading: Reading,
  findings: FindingCollector,
  { damaged, tables }: Readonly<Record<'damaged' | 'tables', ReadonlySet<number>>>,
): Promise<void> {
  const own = [TABLES.snapshot, TABLES.snapshotTotals, TABLES.savedRow, TABLES.savedRange, TABLES.change];
  if (!own.some((table) => tables.has(table))) return;
  const check = new SnapshotCheck(reading, findings);
  await check.load();
  await check.savedRows();
  await check.savedRanges();
  await check.changes();
  const savedBytes = await check.savedExtents();
  if (!damaged.has(TABLES.extent) && !damaged.has(TABLES.snapshotTotals)) await check.totals(savedBytes);
}

/** Writes the row of a snapshot that has none, or a damaged one. */
export function recreateSnapshot(id: number): IndexRepair {
  return async (change) => {
    const key = snapshotKey(id);
    const value = await change.get(key);
    if (value !== undefined && tryDecode(() => decodeSnapshot({ key, value })) !== undefined) return false;
    const snapshot = { ...unknownSnapshot(id), slot: change.newSnapshotSlot() };
    change.put(key, encodeSnapshot(snapshot));
    change.onCommit(() => change.snapshots.set(id, snapshot));
    return true;
  };
}

function putRow(key: Buffer, value: Buffer): IndexRepair {
  return async (change) => {
    change.put(key, value);
    return true;
  };
}

class SnapshotCheck {
  /** The snapshots that have a row, and those that were reported for lacking one. */
  readonly #ids = new Set<number>();
  /** The snapshots that are not deleted, in order. */
  readonly #live: number[] = [];
  readonly #full = new Set<number>();
  #oldest = Infinity;

  constructor(
    private readonly reading: Reading,
    private readonly findings: FindingCollector,
  ) {}

  async load(): Promise<void> {
    for await (const id of scanTableKeys(this.reading, TABLES.snapshot, parseNumberKey)) this.#ids.add(id);
    for await (const { id, deleted, full } of scanTableRows(this.reading, 'snapshot')) {
      if (!deleted) this.#live.push(id);
      if (full) this.#full.add(id);
    }
    this.#oldest = Math.min(...this.#ids);
  }

  #state(id: number): SavedState {
    return new SavedState(this.reading.view, { id }, { yield: () => this.reading.pause(0) }, this.#full.has(id));
  }

  #needs(id: number): void {
    if (this.#ids.has(id)) return;
    this.#ids.add(id);
    const repair = `the snapshot is listed again as "${unknownSnapshot(id).name}"`;
    this.findings.add(
      'snapshot-missing',
      {},
      `data is saved for snapshot ${id}, which does not exist`,
      repair,
      recreateSnapshot(id),
    );
  }

  async #checkListed(id: number, key: Buffer): Promise<void> {
    if ((await this.reading.view.get(changeKey(id, key))) !== undefined) return;
    const message = `a change after snapshot ${id} is not listed, so a diff would miss it and its space would never be freed`;
    this.findings.add(
      'snapshot-change',
      {},
      message,
      'the change is listed',
      putRow(changeKey(id, key), encodeNumber(0)),
    );
  }

  async savedRows(): Promise<void> {
    for await (const { key, id, value } of scanTableRows(this.reading, 'savedRow')) {
      // A row outlives the snapshot that it was saved for, if an older one needs it.
      if (id < this.#oldest) this.#needs(id);
      await this.#checkListed(id, key);
      if ((key[0] === TABLES.dirent || key[0] === TABLES.version) && value !== undefined) {
        await tryDecode(() => this.#checkEntry(key, id, value));
      }
    }
  }

  async #checkEntry(key: Buffer, savedFor: number, value: Buffer): Promise<void> {
    const id = this.#live.findLast((each) => each <= savedFor);
    if (id === undefined || !holdsRow({ id, full: this.#full.has(id) }, key)) return;
    const [first] = await this.reading.view.scan(savedRowRange(key, id, 1));
    const isName = key[0] === TABLES.dirent;
    const { ino } = isName ? decodeDirent(value) : decodeVersion({ key, value });
    if (ino === 0 || first?.key.equals(savedRowKey(key, savedFor)) !== true) return;
    const row = await this.#state(id).linkedInode(ino);
    if (row !== undefined && hasName(row) === isName) return;
    const what = `${isName ? 'an entry of' : 'an older version in'} directory ${new KeyReader(key).number()}`;
    const message = `in snapshot ${id}, ${what} points to inode ${ino}, which does not exist there`;
    this.findings.add('snapshot-entry', {}, `${message}; delete the snapshot when you no longer need its other files`);
  }

  async savedRanges(): Promise<void> {
    let last: SavedRange | undefined;
    for await (const range of scanTableRows(this.reading, 'savedRange')) {
      const { ino, generation, id, start } = range;
      if (last?.ino !== ino || last.generation !== generation || last.id !== id) {
        this.#needs(id);
        await this.#checkListed(id, savedRangesPrefix(ino, generation));
      } else if (start < last.end) {
        this.findings.add(
          'snapshot-entry',
          { ino },
          `in snapshot ${id}, two saved ranges of file ${ino} overlap at offset ${start}`,
        );
      }
      last = range;
    }
  }

  async changes(): Promise<void> {
    for await (const { id, key } of scanTableKeys(this.reading, TABLES.change, parseChangeKey)) {
      // A content stays listed for a moment after its last range has been released.
      const isUsed =
        key[0] === TABLES.savedRange
          ? this.#ids.has(id)
          : (await this.reading.view.get(savedRowKey(key, id))) !== undefined;
      if (isUsed) continue;
      const message = `a change after snapshot ${id} is listed, but what it replaced is not saved; the snapshot may show the later state`;
      this.findings.add('snapshot-change', {}, message, 'the change is no longer listed', dropRow(changeKey(id, key)));
    }
  }

  /** Returns the sum of their lengths. */
  async savedExtents(): Promise<number> {
    let savedBytes = 0;
    for await (const found of extents(this.reading)) {
      if (found.generation < SAVED_GENERATION) continue;
      savedBytes += found.extent.bytes;
      this.#needs(found.generation - SAVED_GENERATION);
      await tryDecode(() => this.#checkCovered(found));
    }
    return savedBytes;
  }

  async #checkCovered({ ino, generation: saved, extent }: ContentExtent): Promise<void> {
    const id = saved - SAVED_GENERATION;
    // While a snapshot is being deleted, its inodes go before some of its extents.
    const row = this.#live.includes(id) ? await this.#state(id).linkedInode(ino) : undefined;
    if (row === undefined) return;
    const end = extent.offset + extent.bytes;
    for (let start = extent.offset; start < end;) {
      const { spans, reached } = await findSavedSpans(this.reading.view, row, id, { start, end });
      for (const gap of subtractSpans([{ start, end: reached }], spans)) {
        const message = `in snapshot ${id}, the saved bytes ${gap.start} to ${gap.end} of file ${ino} are not marked as saved`;
        const key = savedRangeKey({ ino, generation: row.generation, id, start: gap.start });
        this.findings.add(
          'snapshot-range',
          { ino },
          message,
          'the range is marked',
          putRow(key, encodeSavedRange(gap.end)),
        );
      }
      start = reached;
    }
  }

  async totals(savedBytes: number): Promise<void> {
    const value = await this.reading.view.get(snapshotTotalsKey());
    const stored = value === undefined ? 0 : decodeSnapshotTotals(value).savedBytes;
    if (stored === savedBytes) return;
    const message = `the snapshots are recorded as holding ${plural(stored, 'byte')}, but hold ${savedBytes}`;
    this.findings.add('snapshot-total', {}, message, 'the total is corrected', async (change) => {
      change.snapshotTotals = { ...change.snapshotTotals, savedBytes };
      return true;
    });
  }
}
