/**
 * Ranks the index backups of a pool by the log positions in their headers. The dates in their names depend on a clock,
 * which may be wrong.
 */
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { ExportAbout } from '../../../metadata/index/export-format.js';
import { ExportReader } from '../../../metadata/index/export.js';
import { listBackups, newestBackupFirst, readBackup, type BackupFile } from './index-backups.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** A position in the index's log, with its epoch. */
export type IndexPosition = Pick<ExportAbout, 'epoch' | 'position'>;

/** An index backup on one disk, with its header. */
export interface BackupCopy extends BackupFile {
  readonly disk: Disk;
  /** Undefined if the header cannot be read. */
  readonly about: ExportAbout | undefined;
}

/** Positions restart with new voters, but epochs do not. */
const compare = (a: IndexPosition, b: IndexPosition): number => a.epoch - b.epoch || a.position - b.position;

export const isLater = (a: IndexPosition, b: IndexPosition): boolean => compare(a, b) > 0;

/** Returns the header of a backup, or undefined if it cannot be read. */
export async function aboutBackup(
  disk: Disk,
  name: string,
  cipher: MessageCipher | undefined,
): Promise<ExportAbout | undefined> {
  const pieces = readBackup(disk, name);
  try {
    return (await ExportReader.open(pieces, name, cipher)).about;
  } catch (thrown) {
    asOperatingError(thrown);
    return undefined;
  } finally {
    await pieces.return().catch(ignoreInCleanup);
  }
}

/**
 * Returns all copies of backups on these disks, newest first. A copy without a readable header keeps the rank that its
 * date gives it.
 * @param now seconds since 1970
 */
export async function backupCopies(
  disks: readonly Disk[],
  now: number,
  cipher: MessageCipher | undefined,
): Promise<BackupCopy[]> {
  const copies: BackupCopy[] = [];
  for (const disk of disks) {
    for (const file of await listBackups(disk, now)) {
      copies.push({ ...file, disk, about: await aboutBackup(disk, file.name, cipher) });
    }
  }
  copies.sort(newestBackupFirst(now));
  const ranked = copies.flatMap((copy) => (copy.about === undefined ? [] : { ...copy, about: copy.about }));
  ranked.sort((a, b) => compare(b.about, a.about));
  return copies.map((copy) => (copy.about === undefined ? copy : (ranked.shift() ?? copy)));
}
