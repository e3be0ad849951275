/** Looks at the backup's address before `ostraka setup` changes anything, and offers to restore what it holds. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { asOperatingError, orElse, refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { type CarriedBackup, findEarlierBackup } from '../../../copies/backup/common/carried-configuration.js';
import { parseDefinitions } from '../../../copies/backup/common/carried-definitions.js';
import type { PointReport } from '../../../copies/backup/common/results.js';
import { withDestination } from '../../../copies/backup/destinations/open-destination.js';
import { listPoints } from '../../../copies/backup/restore/points/list-points.js';
import {
  type Predecessor,
  predecessorAmong,
  predecessorText,
  restoreWords,
} from '../../../copies/backup/restore/points/predecessor.js';
import { CONTROL_NAME } from '../../../engine/namespace/api/namespace.js';
import { SNAPSHOTS_NAME } from '../../../frontend/fuse/session/snapshot-directory.js';
import { timeName } from '../../../pool/jobs/snapshot-schedule.js';
import type { CommandSession } from '../../shared/command.js';
import { askDaemon } from '../../shared/with-pool.js';
import { readDestinationAccess, directOptions } from '../backups/direct.js';
import { type Answers, settler, yesOrNo } from './setup-questions.js';

/** A destination that is slower is left to `backup add`, which looks again. */
const LOOK_MS = 60_000;

/** The operator's decision on restoring a backup during setup. */
export interface RestoreOffer {
  /** The arguments of `ostraka` that restore the files, if the operator wants that. */
  readonly restore?: readonly string[];
  /** The settings of the old pool's backup to this address, which `backup add` takes over after the restore. */
  readonly earlier?: CarriedBackup | undefined;
  readonly wasEncrypted?: boolean | undefined;
  /** The operator has decided to go on without them. */
  readonly isDeclined: boolean;
}

/** Returns the points of other pools. */
async function foreignPoints(
  session: CommandSession,
  { existing }: Answers,
  address: string,
  keyFile: string | undefined,
): Promise<PointReport[]> {
  if (keyFile !== undefined && !(await exists(keyFile))) return [];
  const access = await readDestinationAccess(session, address, keyFile);
  const options = { ...directOptions(), signal: AbortSignal.timeout(LOOK_MS) };
  const { points } = await withDestination(access, options, (destination) => listPoints(destination));
  return points.filter(({ pool }) => pool !== existing?.poolId);
}

async function earlierServer(
  session: CommandSession,
  address: string,
  keyFile: string | undefined,
  { point }: Predecessor,
): Promise<Pick<RestoreOffer, 'earlier' | 'wasEncrypted'>> {
  if (keyFile === undefined) return {};
  const access = await readDestinationAccess(session, address, keyFile);
  const options = { ...directOptions(), signal: AbortSignal.timeout(LOOK_MS) };
  const { definitions } = await withDestination(access, options, (opened) => opened.download(point, [], false));
  const { backups = [], isEncrypted } = parseDefinitions(definitions?.toString())?.configuration ?? {};
  return { earlier: findEarlierBackup(backups, { target: access, path: [] }), wasEncrypted: isEncrypted };
}

function chosenPoints({ point, source = '' }: Answers, points: readonly PointReport[]): PointReport[] {
  return points.filter((each) => (point ?? each.point) === each.point && each.pool?.startsWith(source) !== false);
}

/** A restore leaves a snapshot with the name of the one that was copied, which has its time. */
async function isRestored({ existing, mount }: Answers, points: readonly PointReport[]): Promise<boolean> {
  if (existing === undefined) return false;
  const names = await readdir(join(mount, CONTROL_NAME, SNAPSHOTS_NAME)).catch(orElse([]));
  const times = points.map(({ at }) => timeName(at, () => false));
  return names.some((name) => times.some((time) => name.includes(time)));
}

/** A restore marks the ranges that the backup did not return as given up. @throws OperatingError ENODATA */
async function refuseIncomplete(session: CommandSession, pool: string): Promise<void> {
  const lost = await askDaemon(session, pool, { verb: 'lost-list', givenUp: true });
  if (lost === undefined || lost.files.length === 0) return;
  refuse(
    'ENODATA',
    'the pool has restored that backup, but some files lack data',
    `Run setup without --restore, and then fetch the data with: ostraka lost put-back ${pool} --from BACKUP`,
  );
}

/** Tells whether the directory into which the restore would go has files. It looks through the mount. */
async function isOccupied({ existing, mount }: Answers, { choice }: Predecessor): Promise<boolean> {
  if (existing === undefined) return false;
  const names = await readdir(join(mount, ...choice.path)).catch(orElse([]));
  return names.some((name) => name !== CONTROL_NAME);
}

/**
 * Decides whether setup restores the backup that it finds at the address, and may ask the operator. Only a new pool is
 * sure to have room for the restore, so one that exists gets it only with `--restore`.
 * @param keyFile that of a repository
 * @throws OperatingError if `--restore` cannot be obeyed
 */
export async function offerRestore(
  session: CommandSession,
  answers: Answers,
  address: string,
  keyFile: string | undefined,
): Promise<RestoreOffer> {
  const { output } = session;
  const { name, existing, restore: wanted, yes } = answers;
  if (wanted === false && existing === undefined) return { isDeclined: true };

  const points = await foreignPoints(session, answers, address, keyFile).catch((thrown: unknown) => {
    // `backup add` explains what is wrong with the address, and makes a repository that is missing.
    const error = asOperatingError(thrown);
    if (wanted === true) throw error;
    return [];
  });
  const predecessor = predecessorAmong(chosenPoints(answers, points));
  if (predecessor === undefined) {
    const what = points.length > 0 ? 'no such point with files' : 'no files of another pool';
    if (wanted === true) refuse('ENOENT', `${address} holds ${what}`, 'Nothing was changed.');
    return { isDeclined: wanted === false };
  }
  // A setup that is repeated finds its own restore.
  if (await isRestored(answers, points)) {
    if (wanted === true) {
      await refuseIncomplete(session, name);
      output.warning('--restore has no effect, because the pool has restored that backup already.');
    }
    return { ...(await earlierServer(session, address, keyFile, predecessor)), isDeclined: true };
  }
  if (wanted !== true && existing !== undefined) return { isDeclined: wanted === false };

  const repositoryWords = keyFile === undefined ? [] : ['--backup-key-file', keyFile];
  const restoreInto = (into?: string): string[] => {
    const words = restoreWords(predecessor, into, answers.point);
    return ['backup', 'restore', name, '--from', address, ...words, ...repositoryWords];
  };
  if (await isOccupied(answers, predecessor)) {
    const line = ['ostraka', ...restoreInto('restored')].map(shellWordForMessage).join(' ');
    const hint = `Nothing was changed. Remove them, or restore into a new directory: ${line}`;
    refuse('ENOTEMPTY', 'the pool has files already, so the backup cannot be restored in their place', hint);
  }
  const restore = restoreInto();
  const accepted = { restore, ...(await earlierServer(session, address, keyFile, predecessor)), isDeclined: false };
  if (wanted === true) return accepted;

  output.warning(`${predecessorText(predecessor)}.`);
  if (!output.interactive || yes !== undefined) {
    const line = ['ostraka', ...restore].map(shellWordForMessage).join(' ');
    output.note(`If this pool replaces that one, give --restore, or run this after setup: ${line}`);
    return { isDeclined: true };
  }
  const agrees = await settler(session, true)(undefined, 'Restore them into the new pool?', 'yes', yesOrNo);
  return agrees ? accepted : { isDeclined: true };
}
