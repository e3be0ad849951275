/**
 * Start-up work of the namespace. A new pool gets its root directory. In an existing pool, interrupted truncations are
 * finished before any file can grow. The write-backs and orphans of dead daemons are removed in the background, in
 * bounded steps (I10).
 */
import { tryDecode } from '../../base/data/bytes.js';
import type { Clock, Time } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import type { Row } from '../../metadata/index/api/index-store.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { type InodeRow, ROOT_INO, changedInode } from '../../metadata/index/schema/inode-row.js';
import {
  inodeKey,
  orphanKey,
  parseGarbageKey,
  parseNumberKey,
  tableRange,
  TABLES,
} from '../../metadata/index/schema/tables.js';
import { decodeNumber, decodeWriteBack } from '../../metadata/index/schema/work-rows.js';
import { emptyInode } from './inodes/inode-writer.js';
import type { MetadataTransaction } from './transactions/metadata-transaction.js';
import { dropGarbage, cutStep } from './content/content.js';
import type { MetadataStore } from './transactions/metadata-store.js';
import { S_IFDIR } from './api/modes.js';
import type { Ino } from './api/namespace.js';
import type { ActiveInodes } from './inodes/active-inodes.js';
import { KEPT_WRITE_BACK } from './content/kept-blobs.js';
import { abortWriteBack } from './content/staged-blobs.js';
import { exemptFromLocks } from './transactions/lock-changes.js';

/** Returns the row of the root directory of a new pool. */
export function newRoot(now: Time): InodeRow {
  return changedInode(emptyInode(ROOT_INO, S_IFDIR | 0o755, now), { parent: ROOT_INO });
}

/** Creates the root directory if it does not exist. */
export async function initialiseNamespace(metadataStore: MetadataStore, clock: Clock): Promise<void> {
  if ((await metadataStore.index.get(inodeKey(ROOT_INO))) !== undefined) return;
  const root = newRoot(clock.now());
  await metadataStore.change(async (change) => {
    change.putInode({ ...root, ino: change.newIno() });
    change.count(1, 0);
  });
}

/** Yields the rows of a table, which may be deleted meanwhile. */
async function* rowsOf(
  metadataStore: MetadataStore,
  table: (typeof TABLES)[keyof typeof TABLES],
  clock: Pick<Clock, 'yield'>,
): AsyncGenerator<Row> {
  for await (const rows of pages(metadataStore.index, tableRange(table, CHANGE_STEP_ROWS), clock)) yield* rows;
}

/**
 * Finishes interrupted truncations, and returns their number. No extent may lie past the end of a file once it is
 * served.
 */
export async function finishCuts(metadataStore: MetadataStore, clock: Pick<Clock, 'yield'>): Promise<number> {
  let count = 0;
  for await (const { key, value } of rowsOf(metadataStore, TABLES.garbage, clock)) {
    const offset = decodeNumber(value);
    if (offset === 0) continue;
    const content = parseGarbageKey(key);
    count++;
    const step = async (change: MetadataTransaction): Promise<boolean> => {
      const row = await change.inode(content.ino);
      // The extents lie past the end of the file.
      exemptFromLocks(change, 'layout');
      change.skipVersioning();
      if (row?.generation === content.generation) return cutStep(change, content.ino, offset);
      return dropGarbage(change, content);
    };
    while (!(await metadataStore.change(step)).value) await clock.yield();
  }
  return count;
}

/** Returns true if mounts on the nodes of a cluster may still have files open. */
export async function hasRemoteMounts(metadataStore: MetadataStore, clock: Pick<Clock, 'yield'>): Promise<boolean> {
  let hasMounts = false;
  await metadataStore.eachRow('mount', 'the record of a mount', clock, (row) => {
    hasMounts ||= row.kind === 'session' && !row.session.isExpired;
  });
  return hasMounts;
}

async function removeOrphan(metadataStore: MetadataStore, activeInodes: ActiveInodes, ino: Ino): Promise<void> {
  await metadataStore.change(async (change) => {
    const row = await change.inode(ino);
    if (row === undefined) change.delete(orphanKey(ino));
    else if (row.links === 0) await activeInodes.removeOrphan(change, row);
  });
}

/** Removes the write-backs and unlinked files of dead daemons, and returns their numbers. */
export async function clearDeadSessions(
  metadataStore: MetadataStore,
  activeInodes: ActiveInodes,
  {
    epoch,
    clock,
    log,
    stopped,
  }: { readonly epoch: number; readonly clock: Clock; readonly log: Log; readonly stopped: () => boolean },
): Promise<{ writeBacks: number; orphans: number }> {
  /** Returns false for a damaged row, which is left for `check`. */
  const isDead = (session: () => number): boolean =>
    tryDecode(
      () => session() !== epoch,
      ({ message }) => log('warn', `a row left by the previous daemon cannot be read: ${message}`),
    ) ?? false;
  /**
   * Returns false if a damaged row prevents the removal. That is left for `check`, and must not keep other space from
   * being freed.
   */
  const end = async (what: string, ending: Promise<unknown>): Promise<boolean> => {
    try {
      await ending;
      return true;
    } catch (error) {
      const { code, message } = asOperatingError(error);
      if (code !== 'EIO') throw error;
      log('warn', `${what} of the previous daemon cannot be removed: ${message}`);
      return false;
    }
  };
  let writeBacks = 0;
  for await (const { key, value } of rowsOf(metadataStore, TABLES.writeBack, clock)) {
    if (stopped()) break;
    if (!isDead(() => decodeWriteBack(value).session)) continue;
    const writeBackId = parseNumberKey(key);
    if (writeBackId === KEPT_WRITE_BACK) continue;
    if (await end(`write-back ${writeBackId}`, abortWriteBack(metadataStore, writeBackId, clock))) writeBacks++;
    await clock.yield();
  }
  await activeInodes.reopened;
  let orphans = 0;
  for await (const { key, value } of rowsOf(metadataStore, TABLES.orphan, clock)) {
    if (stopped()) break;
    if (!isDead(() => decodeNumber(value))) continue;
    const ino = parseNumberKey(key);
    // The file is still open through the mount that was taken over.
    if (activeInodes.get(ino) !== undefined || metadataStore.mirrors.isSpool(ino)) continue;
    if (await end(`unlinked inode ${ino}`, removeOrphan(metadataStore, activeInodes, ino))) orphans++;
    await clock.yield();
  }
  return { writeBacks, orphans };
}
