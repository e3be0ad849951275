/**
 * Restores a point in time into a directory, which is writable afterwards. An interrupted restore continues when it is
 * repeated.
 */
import { isErrno, refuse, asOperatingError, OperatingError, orElse } from '../../../base/errors.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { chosenPaths, type Included } from '../../../engine/namespace/api/included-paths.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { TreeTransfer } from '../../../metadata/index/schema/mirror-rows.js';
import { withoutRevoked } from '../transfer/accounts.js';
import { pump } from '../transfer/pump.js';
import { choosePoint, type PointChoice } from './points/choose-point.js';
import { unrestoredNotes } from './points/predecessor.js';
import { BackupDryRun } from './dry-run.js';
import { chooseJoining, joinFiles, type JoinOptions } from './joining.js';
import { RestorePlanner } from './restore-planner.js';
import { describeIncomplete, type PointReport, purgedFiles, type ReceiveResult } from '../common/results.js';
import { shown, type BackupContext, stored, type BackupWork } from '../common/backup-context.js';
import type { BackupDestination, PointDownload } from '../destinations/destination.js';
import { parseDefinitions, openSavedState } from '../common/carried-definitions.js';
import { chooseParts, type OpenPart } from './partitions/choose-parts.js';
import { findJoinedPathKind, joinedDownload } from './partitions/joined-download.js';
import { partNotes } from '../common/part-record.js';
import { findPathKind, refuseSeveralPaths, spelledChoice } from './points/point-paths.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export type BackupRestoreOptions = PointChoice &
  JoinOptions & {
    readonly dryRun?: boolean | undefined;
    readonly isRepository?: boolean;
    /** All paths of the request. One that lies inside another must exist too. */
    readonly named?: readonly (readonly string[])[];
  };

const OCCUPIED_HINT = 'Restore into a new directory, or give --overwrite with always, if-newer or never.';

/** Over ssh, the accounts are those of the other pool, so only the operator can ask for them. */
function readsAccounts({ accounts, path, isRepository = false }: BackupRestoreOptions): boolean {
  return accounts ?? (isRepository && path.length === 0);
}

/** The pool itself, or else its newest point in a repository, knows what was revoked after a point. */
async function unrevokedAccounts(
  backupContext: BackupContext,
  destination: BackupDestination,
  { point: { pool, point }, newest }: { readonly point: PointReport; readonly newest: PointReport },
  download: PointDownload,
): Promise<Buffer | undefined> {
  const accounts = await download.accounts();
  if (accounts === undefined || typeof pool !== 'string') return accounts;
  if (pool === backupContext.id) return withoutRevoked(accounts, await backupContext.exportAccounts());
  if (newest.point === point) return accounts;
  // The newest point may be passed over because it is damaged.
  const later = await destination.download(newest, [], true).catch(ignoreAsUnknown);
  return withoutRevoked(accounts, (await later?.accounts()) ?? accounts);
}

async function refuseMirror(backupContext: BackupContext, into: readonly string[]): Promise<void> {
  // A mirror would take a later state of its source in place of its files.
  const { holds, receipt } = (await backupContext.mirrors.at(stored(into))) ?? {};
  if (holds !== undefined && receipt?.promotes !== true) {
    refuse('ENOTEMPTY', `${shown(into)} is a mirror`, 'Restore into a new directory.');
  }
}

/** Gives the paths the spellings that they have in the point. */
async function respelled(
  options: BackupRestoreOptions,
  open: (path: readonly string[]) => Promise<PointDownload>,
): Promise<BackupRestoreOptions> {
  const choice = await spelledChoice(options.named ?? chosenPaths(options), open);
  return { ...options, ...choice };
}

export async function restoreBackup(
  backupContext: BackupContext,
  destination: BackupDestination,
  typed: BackupRestoreOptions,
  work: BackupWork,
): Promise<ReceiveResult> {
  await refuseMirror(backupContext, typed.into);
  const { point, notes } = await choosePoint(destination, typed);
  const spelled = await respelled(typed, (path) => destination.download(point, path, false));
  const joins = await chooseJoining(backupContext, spelled, () => findPathKind(destination, point, spelled.path));
  const newest = (await destination.points()).findLast(({ pool }) => pool === point.pool) ?? point;
  const options = { ...spelled, joins, isEarlier: newest.point !== point.point };
  const opened = await destination.download(point, options.path, readsAccounts(options), options.included);
  const download = {
    ...opened,
    accounts: () => unrevokedAccounts(backupContext, destination, { point, newest }, opened),
  };
  const separate = joins === undefined ? await separateDirectories(backupContext, download, options) : undefined;
  const result =
    separate === undefined
      ? await receive(backupContext, download, point.at, options, work)
      : await receiveEach(
          backupContext,
          (path) => destination.download(point, path, options.accounts === true),
          separate,
          options,
          work,
        );
  const { cluster, path = [] } = parseDefinitions(download.definitions?.toString()) ?? {};
  if (cluster !== undefined) notes.push(...partNotes(cluster, stored([...path, ...options.path])));
  const isOwnUnasked = typed.own?.pool === point.pool && typed.source === undefined && typed.point === undefined;
  if (isOwnUnasked) notes.push(...(await unrestoredNotes(backupContext, destination).catch(orElse([]))));
  const lacking = [...purgedFiles(point), ...(result.not_restored ?? [])];
  return { ...result, notes: [...result.notes, ...notes], ...(lacking.length > 0 && { not_restored: lacking }) };
}

/**
 * Restores the backup of a whole cluster as one tree, in which each split bucket is whole.
 * @param own the partition to whose points the choice refers
 */
export async function restoreCluster(
  backupContext: BackupContext,
  open: OpenPart,
  own: number,
  typed: BackupRestoreOptions,
  work: BackupWork,
): Promise<ReceiveResult> {
  await refuseMirror(backupContext, typed.into);
  refuseSeveralPaths(typed.included);
  const parts = await chooseParts(open, own, typed);
  const spelled = await respelled(typed, (path) => joinedDownload(open, parts, stored(path), false, []));
  const joins = await chooseJoining(backupContext, spelled, () =>
    findJoinedPathKind(open, parts, stored(spelled.path)),
  );
  const options = { ...spelled, joins };
  const notes = [...parts.notes];
  const download = await joinedDownload(open, parts, stored(options.path), readsAccounts(options), notes);
  const oldestAt = Math.min(...parts.newest.map(({ point }) => point.at));
  const result = await receive(backupContext, download, oldestAt, options, work);
  return { ...result, notes: [...result.notes, ...notes] };
}

/** Whether a path of the pool exists, and is anything but an empty directory. */
export async function isOccupied(backupContext: BackupContext, path: readonly string[]): Promise<boolean> {
  const row = await findPathRow(openSavedState(backupContext), stored(path));
  return row !== undefined && (row.size > 0 || !isDirectory(row.mode));
}

/** Returns the directories of a point with several, if they return to a common directory that has other files. */
async function separateDirectories(
  backupContext: BackupContext,
  download: PointDownload,
  options: BackupRestoreOptions,
): Promise<Included> {
  const { into } = options;
  const { path = [], included } = parseDefinitions(download.definitions?.toString()) ?? {};
  const isWhole = options.path.length === 0 && options.included === undefined;
  if (included === undefined || !isWhole || shown(path) !== shown(into)) return undefined;
  const isBegun = (await backupContext.mirrors.at(stored(into))) !== undefined;
  return !isBegun && (await isOccupied(backupContext, into)) ? included : undefined;
}

/**
 * Restores each of several directories. It writes nothing if one of the directories has other files, and skips those
 * that an earlier attempt has restored.
 */
async function receiveEach(
  backupContext: BackupContext,
  open: (path: readonly string[]) => Promise<PointDownload>,
  directories: NonNullable<Included>,
  options: BackupRestoreOptions,
  work: BackupWork,
): Promise<ReceiveResult> {
  const hint = OCCUPIED_HINT;
  const pending: BackupRestoreOptions[] = [];
  for (const path of directories) {
    const into = [...options.into, ...path];
    await refuseMirror(backupContext, into);
    if (!(await isOccupied(backupContext, into))) {
      pending.push({ ...options, into, path, isOneOfAll: true });
      continue;
    }
    const { outgoing } = await open(path);
    const states = await backupContext.states(into);
    const isDone = states.some(({ state, isReceived }) => isReceived && state.id === outgoing.transfer.target.id);
    if (!isDone) refuse('ENOTEMPTY', `${shown(into)} is not empty`, hint);
  }

  const results: ReceiveResult[] = [];
  for (const part of pending) {
    const download = await open(part.path);
    results.push(await receive(backupContext, download, download.outgoing.transfer.target.createdSeconds, part, work));
  }
  const last = results.at(-1) ?? refuse('ENOTEMPTY', 'an earlier restore of this point is complete', hint);
  const gaps = results.flatMap(({ incomplete }) => incomplete ?? []);
  const count = gaps.reduce((sum, gap) => sum + gap.count, 0);
  return {
    ...last,
    ...(count > 0 && { incomplete: { count, paths: gaps.flatMap(({ paths }) => paths) } }),
    ...(options.dryRun === true && { files: results.reduce((sum, { files = 0 }) => sum + files, 0) }),
    into: shown(options.into),
    notes: [...new Set(results.flatMap(({ notes }) => notes))],
    not_restored: [...new Set(results.flatMap(({ not_restored: leftOut = [] }) => leftOut))],
  };
}

async function receive(
  backupContext: BackupContext,
  download: PointDownload,
  at: number,
  options: BackupRestoreOptions,
  work: BackupWork,
): Promise<ReceiveResult> {
  const { transfer } = download.outgoing;
  if (transfer.base !== undefined) refuse('EPROTO', 'the destination offers only changes, and not the whole tree');
  const planner = await RestorePlanner.open(backupContext, download, options);
  const fetchInto = (directory: readonly string[]): Promise<ReceiveResult> =>
    fetchFiles(backupContext, download, planner, { at, directory, shownAs: options.into }, work);
  if (options.dryRun !== true) {
    return options.joins === undefined ? fetchInto(options.into) : joinFiles(backupContext, options, work, fetchInto);
  }

  const isBegun = (await backupContext.mirrors.at(stored(options.into))) !== undefined;
  if (options.joins === undefined && !isBegun && (await isOccupied(backupContext, options.into))) {
    refuse('ENOTEMPTY', `${shown(options.into)} is not empty`, OCCUPIED_HINT);
  }
  const counts = await new BackupDryRun(backupContext, options).count(download.outgoing, work);
  const gaps = describeIncomplete(options.into, [download.outgoing.missing], download.damaged);
  return { ...gaps, ...counts, into: shown(options.into), snapshot: '', state_at: at, is_full: true, notes: [] };
}

interface FetchTarget {
  /** The time of the point. */
  readonly at: number;
  /** The new or empty directory that gets the files. */
  readonly directory: readonly string[];
  /** Where the files will be in the end. */
  readonly shownAs: readonly string[];
}

async function fetchFiles(
  backupContext: BackupContext,
  download: PointDownload,
  planner: RestorePlanner,
  { at, directory, shownAs }: FetchTarget,
  work: BackupWork,
): Promise<ReceiveResult> {
  const into = stored(directory);
  const { transfer } = download.outgoing;
  const incoming = await backupContext.mirrors
    .incoming({ pool: backupContext.id, path: into, transfer, from: 'any', promote: true, plan: () => planner.plan() })
    .catch((thrown: unknown) => explainRefusal(backupContext, directory, transfer, thrown));
  await planner.configure();
  const { snapshot, notes } = await pump(download.outgoing, incoming, 'receiving', work).catch((thrown: unknown) =>
    explainFailure(backupContext, directory, thrown),
  );
  const leftOut = await planner.finish();
  return {
    ...(leftOut.length > 0 && { not_restored: leftOut }),
    ...describeIncomplete(
      shownAs,
      [download.outgoing.missing, await backupContext.mirrors.knownMissing(into)],
      download.damaged,
    ),
    into: shown(shownAs),
    snapshot: planner.isCopy ? '' : snapshot.name,
    state_at: at,
    is_full: true,
    notes: [...notes, ...planner.notes],
  };
}

const abortHint = (into: readonly string[]): string =>
  `To free what has arrived instead, run "ostraka receive POOL --into ${shown(into)} --abort".`;

async function isInterrupted(backupContext: BackupContext, into: readonly string[]): Promise<boolean> {
  const mirror = await backupContext.mirrors.at(stored(into)).catch(ignoreAsUnknown);
  return mirror?.receipt?.phase === 'staging';
}

async function explainRefusal(
  backupContext: BackupContext,
  into: readonly string[],
  transfer: TreeTransfer,
  thrown: unknown,
): Promise<never> {
  if (!isErrno(thrown, 'ENOTEMPTY')) throw thrown;
  if (await isInterrupted(backupContext, into)) {
    refuse(
      'ENOTEMPTY',
      `${shown(into)} has got other files since its restore was interrupted`,
      'To continue, move them away, or repeat the command with another --into and with --exact if you need that. ' +
        abortHint(into),
    );
  }

  const states = await backupContext.states(into);
  const isDone = states.some(({ state }) => state.id === transfer.target.id);
  const why = isDone ? ', because an earlier restore of this point is complete' : '';
  const perhaps = isDone
    ? ''
    : ' If a restore was interrupted while its files were published, the pool has completed it.';
  return refuse('ENOTEMPTY', `${shown(into)} is not empty${why}`, `${OCCUPIED_HINT}${perhaps}`);
}

async function explainFailure(backupContext: BackupContext, into: readonly string[], thrown: unknown): Promise<never> {
  const { code, message, hint = '', disk, path } = asOperatingError(thrown);
  if (!(await isInterrupted(backupContext, into))) throw thrown;
  throw new OperatingError(code, message, {
    hint: `${hint} Repeat the command to continue. ${abortHint(into)}`.trim(),
    disk,
    path,
  });
}
