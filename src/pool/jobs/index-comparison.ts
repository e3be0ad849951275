/** Compares the index with one of its backups, so that an idle pool need not write another. */
import type { Clock } from '../../base/async/clock.js';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { readBackup } from '../../engine/durability/recover/index-backups.js';
import type { IndexStore, Row } from '../../metadata/index/api/index-store.js';
import { allRows, ExportReader } from '../../metadata/index/export.js';
import { cleanStopKey, clockKey, lastPassesKey } from '../../metadata/index/schema/pool-rows.js';
import { TABLES } from '../../metadata/index/schema/tables.js';

export interface ComparisonOptions {
  readonly index: Pick<IndexStore, 'scan'>;
  readonly clock: Pick<Clock, 'yield'>;
  readonly cipher?: MessageCipher | undefined;
  /** Ends the comparison, with the result false. */
  readonly isStopped: () => boolean;
}

/**
 * The keys of routine rows. These rows and those of the jobs change in an idle pool too, and a recovery loses nothing
 * with older ones.
 */
const ROUTINE_KEYS = [clockKey(), cleanStopKey(), lastPassesKey()];

function isRoutine({ key }: Row): boolean {
  if (key[0] === TABLES.job) return true;
  return key[0] === TABLES.setting && ROUTINE_KEYS.some((each) => each.equals(key));
}

async function* comparedRows(
  pages: AsyncIterable<readonly Row[]>,
  { clock, isStopped }: ComparisonOptions,
): AsyncGenerator<Row, void, undefined> {
  for await (const rows of pages) {
    yield* rows.filter((row) => !isRoutine(row));
    await clock.yield();
    if (isStopped()) return;
  }
}

/**
 * Returns true if the copy on this disk is intact and has the rows of the index. It stops at the first difference.
 * @throws OperatingError if the copy cannot be read
 */
export async function equalsIndex(disk: Disk, name: string, options: ComparisonOptions): Promise<boolean> {
  const reader = await ExportReader.open(readBackup(disk, name), name, options.cipher);
  const present = comparedRows(allRows(options.index), options);
  for await (const saved of comparedRows(reader.rows(), options)) {
    if (options.isStopped()) return false;
    const { value: row } = await present.next();
    if (row === undefined || !row.key.equals(saved.key) || !row.value.equals(saved.value)) return false;
  }
  if (options.isStopped()) return false;
  const rest = await present.next();
  return rest.done === true && !options.isStopped();
}
