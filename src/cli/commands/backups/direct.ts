/** Opens a backup for reading. The command contacts the destination itself, so with an address it needs no pool. */
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import type { BackupReader } from '../../../copies/backup/restore/browse/backup-reader.js';
import type { OpenPart } from '../../../copies/backup/restore/partitions/choose-parts.js';
import type { PointChoice } from '../../../copies/backup/restore/points/choose-point.js';
import type { DestinationAccess } from '../../../copies/backup/common/definitions.js';
import type { DestinationOptions } from '../../../copies/backup/destinations/destination.js';
import { TransferMeter } from '../../../copies/backup/common/meter.js';
import { openDestination } from '../../../copies/backup/destinations/open-destination.js';
import { destinationKind, refuseUnused } from '../../../copies/backup/destinations/kinds.js';
import { partAddress } from '../../../copies/backup/transfer/part-address.js';
import { isDirectoryAddress } from '../../../data/disk/object/directory-address.js';
import type { CommandSession } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { ownCredentials, unlockRepositoryHeader, warnOfUnreadKey } from './places.js';
import type { BackupSource } from './source.js';
import { progressBar } from './transfers.js';

const PROGRESS_MS = 200;

/** Returns the options with which the command itself opens a destination. */
export function directOptions(): DestinationOptions {
  return {
    clock: systemClock,
    random: systemRandom,
    gauge: new TransferMeter(systemClock),
    signal: new AbortController().signal,
  };
}

/**
 * Returns what opens a destination: its address and, for a repository, the credentials and the key. For the
 * repositories of a cluster, the result has the address of partition 0.
 */
export async function readDestinationAccess(
  session: CommandSession,
  address: string,
  file: string | undefined,
): Promise<DestinationAccess> {
  const kind = destinationKind(address);
  refuseUnused(kind, { keyFile: file });
  if (!kind.needsKey) return { address };
  const credentials = ownCredentials(session, address);
  const { findRepository } = await import('../../../copies/backup/repository/open-repository.js');
  const found = await findRepository({ ...directOptions(), address, credentials }).catch((thrown: unknown) => {
    if (!isDirectoryAddress(address) || !isErrno(thrown, 'EACCES')) throw thrown;
    return refuse('EACCES', asOperatingError(thrown).message, `Use sudo, or have root let you read ${address}.`);
  });
  return { address: found.address, credentials, key: await unlockRepositoryHeader(session, found.header, file) };
}

/** Names what a restore from the backup of a cluster would lack, and sets the exit code. */
export async function checkAllPartitions(
  { output }: CommandSession,
  access: DestinationAccess,
  whole: string,
): Promise<void> {
  const { chooseParts, pointsOfPart } = await import('../../../copies/backup/restore/partitions/choose-parts.js');
  const open: OpenPart = (partition) =>
    openDestination({ ...access, address: partAddress(whole, partition) }, directOptions());
  const newest = (await pointsOfPart(open, 0)).at(-1);
  if (newest === undefined) return;
  const choosing = chooseParts(open, 0, { at: Infinity, source: newest.pool ?? undefined });
  const flaws = await choosing.then(
    ({ lacking }) => lacking.map((what) => `it lacks ${what.slice(1, -1)}`),
    (thrown: unknown) => [asOperatingError(thrown).message],
  );
  output.warnings(flaws.map((flaw) => `the newest state of the cluster does not restore whole: ${flaw}.`));
  if (flaws.length > 0) process.exitCode = exitCodes.incomplete.code;
}

interface ReadOptions {
  readonly backupKeyFile: string | undefined;
  readonly limit?: number | undefined;
}

/** Returns the choice of a point, with what a pool knows of its own backup. */
export function pointChoice({ known }: BackupSource, { at, point, source }: PointChoice): PointChoice {
  return { at, point, source, own: known?.own, damaged: known?.damaged };
}

/**
 * Runs a function with a reader of a backup's destination. It shows the progress of a transfer, and why a request is
 * repeated.
 */
export async function withReader<T>(
  session: CommandSession,
  { address: from, known }: BackupSource,
  { backupKeyFile, limit }: ReadOptions,
  use: (reader: BackupReader, options: DestinationOptions) => Promise<T>,
): Promise<T> {
  if (known !== undefined) warnOfUnreadKey(session, backupKeyFile);
  const access = known?.access ?? (await readDestinationAccess(session, from, backupKeyFile));
  const options = { ...directOptions(), limit };
  const { BackupReader } = await import('../../../copies/backup/restore/browse/backup-reader.js');
  const partition = access.address === from ? undefined : (known?.partition ?? 0);
  const reader = new BackupReader((address) => openDestination({ ...access, address }, options), from, partition);
  const show = progressBar(session.output);
  const stop = repeatEvery(systemClock, PROGRESS_MS, () => {
    const progress = options.gauge.report();
    if (progress.step !== 'connecting' || progress.retrying !== undefined) show(progress);
  });
  try {
    return await use(reader, options);
  } finally {
    stop();
    await reader.close();
  }
}
