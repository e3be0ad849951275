/**
 * Verifies the index backups on the disks, and repairs them. A damaged copy is replaced by an intact one. Without any,
 * a new one is taken and the damaged file, which no recovery could use, is removed.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { isErrno, OperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { describeDamage, dropCache } from '../../../data/disk/device/media.js';
import { ExportReader } from '../../../metadata/index/export.js';
import { afterRepair, attemptRepair, runVerification, type AuditOutcome } from '../../../metadata/quorum/api/audit.js';
import type { VerificationPause } from '../../../metadata/quorum/api/state-machine.js';
import { listBackups, readBackup, BACKUP_DIRECTORY } from '../recover/index-backups.js';
import type { MetadataItem } from './report.js';

/** Writes index backups. The daemon implements it. */
export interface IndexBackupPort {
  /** Encrypts the backups of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
  copy(name: string, from: Disk, to: Disk): Promise<void>;
  /** Resolves with the new backup's name and the directories of the disks that have it. */
  take(): Promise<{ readonly name: string; readonly disks: readonly string[] }>;
}

export interface NumberedDisk {
  readonly number: DiskNumber;
  readonly disk: Disk;
}

export interface BackupAuditOptions {
  readonly disks: readonly NumberedDisk[];
  readonly clock: Clock;
  readonly pause: VerificationPause;
  /** Decrypts the backups of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
  /** Undefined if the audit must not repair anything. */
  readonly writer: IndexBackupPort | undefined;
}

interface Copy extends NumberedDisk {
  readonly name: string;
  readonly outcome: AuditOutcome;
}

export async function auditBackups(options: BackupAuditOptions): Promise<MetadataItem[]> {
  const { disks, clock, writer } = options;
  const items: MetadataItem[] = [];
  const copies: Copy[] = [];
  for (const { number, disk } of disks) {
    const failure = await attemptRepair(async () => {
      for (const { name } of await listBackups(disk, clock.now().seconds)) {
        const outcome = await verifyCopy(disk, name, options);
        if (outcome !== undefined) copies.push({ number, disk, name, outcome });
      }
    });
    if (failure !== undefined) items.push({ part: 'backup', disk: number, state: 'unverified', message: failure });
  }
  let replacement: Promise<string | undefined> | undefined;
  for (const { number, disk, name, outcome } of copies) {
    const add = (final: AuditOutcome): void => void items.push({ part: 'backup', disk: number, ...final });
    const twin = copies.find((other) => other.name === name && other.outcome.state === 'verified');
    if (outcome.state !== 'damaged' || writer === undefined) {
      add(outcome);
    } else if (twin !== undefined) {
      const failure = await attemptRepair(() => writer.copy(name, twin.disk, disk));
      add(
        afterRepair(outcome, (await verifyCopy(disk, name, options)) ?? { state: 'verified', message: null }, failure),
      );
    } else {
      replacement ??= attemptRepair(() => takeVerified(writer, options));
      // A new index backup that is taken in the same second at the same position has the same name, and has replaced
      // the file.
      const failure = (await replacement) ?? (await attemptRepair(() => removeIfDamaged(disk, name, options)));
      const replaced: AuditOutcome = {
        state: 'repaired',
        message: `${outcome.message ?? ''}; no copy was intact, so a new index backup replaces it`,
      };
      add(failure === undefined ? replaced : afterRepair(outcome, outcome, failure));
    }
  }
  return items;
}

/** Resolves with undefined if the backup has expired since it was listed. */
async function verifyCopy(
  disk: Disk,
  name: string,
  { pause, clock, cipher }: BackupAuditOptions,
): Promise<AuditOutcome | undefined> {
  async function* paced(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const piece of readBackup(disk, name)) {
      yield piece;
      await pause(piece.length);
    }
  }
  const file = { expired: false };
  const outcome = await runVerification(async () => {
    try {
      await dropCache(disk, `${BACKUP_DIRECTORY}/${name}`);
      const backupReader = await ExportReader.open(paced(), name, cipher);
      await backupReader.verify(clock);
      return undefined;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      file.expired = error.code === 'ENOENT';
      return describeDamage(error);
    }
  });
  return file.expired ? undefined : outcome;
}

async function takeVerified(writer: IndexBackupPort, options: BackupAuditOptions): Promise<void> {
  const { name, disks } = await writer.take();
  for (const { disk } of options.disks) {
    if (disks.includes(disk.directory) && (await verifyCopy(disk, name, options))?.state !== 'verified') {
      throw new OperatingError('EIO', `the new index backup ${name} cannot be read back`, { disk: disk.directory });
    }
  }
}

async function removeIfDamaged(disk: Disk, name: string, options: BackupAuditOptions): Promise<void> {
  if ((await verifyCopy(disk, name, options))?.state === 'verified') return;
  try {
    await disk.unlink(`${BACKUP_DIRECTORY}/${name}`);
  } catch (error) {
    // Taking the new index backup may have expired it.
    if (!isErrno(error, 'ENOENT')) throw error;
  }
  await disk.syncDirectory(BACKUP_DIRECTORY);
}
