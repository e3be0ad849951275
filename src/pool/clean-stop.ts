/**
 * The mark of a clean stop. While it is present, no records can be stranded on the disks, and a start need not search
 * for them (I10).
 *
 *   unclean ──clean stop──▶ search again ──clean stop──▶ clean ──▶ clean …      (any other stop ──▶ unclean)
 *
 * It takes two clean stops in a row. When another host takes the pool over, the old process may keep running for a
 * while and write records after the new owner's search. The next start finds those.
 */
import { OperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { Storage } from '../data/storage/api/storage.js';
import type { IndexStore } from '../metadata/index/api/index-store.js';
import { cleanStopKey, encodeSetting } from '../metadata/index/schema/pool-rows.js';
import type { Services } from './jobs/services.js';

/** How the last session ended. */
export type LastStop = 'unclean' | 'search again' | 'clean';

const CLEAN = encodeSetting('yes');
const SEARCH_AGAIN = encodeSetting('search again');

/**
 * Returns how the last session ended. It durably removes the mark before anything is written that a crash could strand.
 */
export async function takeCleanStop(index: IndexStore, readOnly: boolean): Promise<LastStop> {
  const mark = await index.get(cleanStopKey());
  if (mark === undefined) return 'unclean';
  // A read-only session cannot strand records.
  if (!readOnly && index.writable) {
    const { position } = await index.transact(async (tx) => {
      tx.delete(cleanStopKey());
    });
    await index.durable(position);
  }
  return CLEAN.equals(mark) ? 'clean' : 'search again';
}

/**
 * Writes the mark, after the namespace's last write. A failure is only logged, because it merely costs the next start a
 * search.
 * @param last how the previous session ended
 */
export async function markCleanStop(
  services: Pick<Services, 'strandedPossible'> | undefined,
  { index, storage }: { readonly index: IndexStore; readonly storage: Pick<Storage, 'syncFrees'> },
  last: LastStop,
  log: Log,
): Promise<void> {
  const isClean = (): boolean => services?.strandedPossible === false && index.writable;
  if (!isClean()) return;
  try {
    await storage.syncFrees();
    // The sync may have found that a disk has been away.
    if (!isClean()) return;
    await index.transact(async (tx) => {
      tx.put(cleanStopKey(), last === 'unclean' ? SEARCH_AGAIN : CLEAN);
    });
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    log('warn', `the next start will search for stranded records: ${error.message}`, { code: error.code });
  }
}
