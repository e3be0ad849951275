/**
 * Restores into a directory that exists. The files arrive in a private directory at the pool's root. A restore from a
 * snapshot of that then puts them in place, so the same rules decide what is replaced, and keep it (I23).
 */
import { sha256Of } from '../../../base/crypto/sha256.js';
import { refuse } from '../../../base/errors.js';
import { ignoreCodes, ignoreInCleanup } from '../../../base/expected-errors.js';
import { nameFromStored } from '../../../base/printable.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { PoolPath } from '../../../engine/namespace/api/path-store.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { UndoReport } from '../../../engine/namespace/api/undo-report.js';
import type { OverwriteRule, Undo } from '../../../engine/namespace/api/undo.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { type BackupContext, type BackupWork, shown, stored } from '../common/backup-context.js';
import type { ReceiveResult } from '../common/results.js';
import { RESTORE_PATHS_LISTED_MAX } from '../limits.js';
import type { PathKind } from './points/point-paths.js';
import type { PlanOptions } from './restore-planner.js';

export interface JoinOptions extends PlanOptions {
  /** Without it, nothing is replaced, and the entries of a directory join no others. */
  readonly overwrite?: OverwriteRule | undefined;
  readonly describeUndo?: (undo: Undo) => UndoReport;
}

/** The entries that are removed between two waits for the disks. */
const REMOVAL_ENTRIES = 1000;

/** The pools and names of the private directories that are in use. */
const inUse = new Set<string>();

const rowAt = ({ pool }: BackupContext, path: PoolPath): Promise<InodeRow | undefined> =>
  findPathRow(pool.namespace.metadataStore, stored(path)).catch(ignoreCodes('ENOTDIR'));

/**
 * Returns what joins the files of `into`, or undefined if the restore is to make or fill that directory.
 * @param findKind tells what the restored path is in the point
 * @throws OperatingError ENOTEMPTY if a named path is taken, and the request has no rule for that
 */
export async function chooseJoining(
  backupContext: BackupContext,
  { into, path, included, exact, overwrite }: JoinOptions,
  findKind: () => Promise<PathKind | undefined>,
): Promise<PathKind | undefined> {
  const top = await rowAt(backupContext, into);
  if (top === undefined || !isDirectory(top.mode)) return undefined;
  // An earlier attempt has begun to fill the directory.
  if ((await backupContext.mirrors.at(stored(into))) !== undefined) return undefined;
  const isFile = included === undefined && (await findKind()) === 'file';
  if (top.size === 0 && (exact || !isFile)) return undefined;
  const kind = isFile ? 'file' : 'directory';
  if (overwrite !== undefined) return kind;

  const named = isFile ? [path.slice(-1)] : included;
  if (named === undefined) return undefined;
  for (const rest of named) {
    const target = [...into, ...rest];
    if ((await rowAt(backupContext, target)) === undefined) continue;
    const hint = 'Restore into another directory, or give --overwrite always. A snapshot keeps what that replaces.';
    refuse('ENOTEMPTY', `${shown(target)} exists`, hint);
  }
  return kind;
}

async function removeTree(backupContext: BackupContext, path: PoolPath): Promise<void> {
  const row = await rowAt(backupContext, path);
  if (row === undefined) return;
  for (;;) {
    const { done } = await backupContext.pool.namespace.paths.remove(path, row.ino, REMOVAL_ENTRIES);
    if (done) return;
  }
}

/** Removes the private directory, unless it has a transfer that the same command can continue. */
async function removeStaging(backupContext: BackupContext, staging: PoolPath): Promise<void> {
  const transfer = await backupContext.mirrors.at(staging);
  if (transfer === undefined) await removeTree(backupContext, staging.slice(0, 1));
}

async function putInPlace(
  { pool }: BackupContext,
  snapshot: Snapshot,
  staging: PoolPath,
  { into, overwrite = 'never', exact, describeUndo }: JoinOptions,
  work: BackupWork,
): Promise<Pick<ReceiveResult, 'files' | 'replaced' | 'skipped' | 'failures' | 'undo' | 'notes'>> {
  const line = (path: PoolPath, reason: string): string => `${shown(path.map(nameFromStored))}: ${reason}`;
  const failures: string[] = [];
  const notes: string[] = [];
  let undos: readonly Undo[] = [];
  const totals = await pool.namespace.snapshots.restore(snapshot, staging, stored(into), {
    onlyContents: true,
    overwrite,
    oldPermissions: exact,
    onProgress: () => work.signal.throwIfAborted(),
    onUndo: (all) => (undos = all),
    onFailure: (path, reason) => {
      if (failures.length < RESTORE_PATHS_LISTED_MAX) failures.push(line(path, reason));
    },
    onOmission: ({ path, reason }) => {
      if (notes.length < RESTORE_PATHS_LISTED_MAX) notes.push(`${line(path, reason)}.`);
    },
  });
  const { files, replaced, skipped, failed } = totals;
  const undo = describeUndo && undos.map(describeUndo);
  return { files, replaced, skipped, undo, notes, ...(failed > 0 && { failures: { count: failed, paths: failures } }) };
}

/** @param receive fetches the files into a new directory, as a plain copy */
export async function joinFiles(
  backupContext: BackupContext,
  options: JoinOptions,
  work: BackupWork,
  receive: (staging: PoolPath) => Promise<ReceiveResult>,
): Promise<ReceiveResult> {
  const { paths, snapshots } = backupContext.pool.namespace;
  // The same command finds the same directory, and so continues its transfer.
  const request = JSON.stringify([options.into, options.path, options.included]);
  const id = sha256Of(request).toString('hex').slice(0, 12);
  const name = `.ostraka-restore-${id}`;
  const snapshotName = `restoring-${id}`;
  const staging = [name, 'files'];
  const use = `${backupContext.id}/${name}`;
  if (inUse.has(use)) refuse('EBUSY', `the same restore into ${shown(options.into)} is running already`);
  inUse.add(use);
  let snapshot: Snapshot | undefined;
  try {
    await removeStaging(backupContext, staging);
    await snapshots.delete(snapshotName).catch(ignoreCodes('ENOENT', 'EPERM'));
    await paths.makeDirectory([name], true).catch(ignoreCodes('EEXIST'));
    const received = await receive(staging);
    // As an undo snapshot, it expires if a crash leaves it behind and the command is not repeated.
    snapshot = await snapshots.create(snapshotName, { undo: true, needsRoom: 'index' });
    // The files must not count twice in their owners' quotas.
    await removeStaging(backupContext, staging);
    const placed = await putInPlace(backupContext, snapshot, staging, options, work);
    return { ...received, ...placed, notes: [...received.notes, ...placed.notes] };
  } finally {
    await removeStaging(backupContext, staging).catch(ignoreInCleanup);
    if (snapshot !== undefined) await snapshots.delete(snapshot.name).catch(ignoreInCleanup);
    inUse.delete(use);
  }
}
