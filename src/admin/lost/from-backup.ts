/** Puts back every lost or given-up range that a backup has. A file that cannot be repaired holds up no other (I16). */
import type { Buffer } from 'node:buffer';
import { checkDisks, type LostExtent, type LostFile } from '../../engine/durability/recover/lost-file.js';
import { asOperatingError } from '../../base/errors.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import { toText } from '../../engine/objects/keys.js';
import type { BackupWork } from '../../copies/backup/common/backup-context.js';
import type { PutBackResult } from '../../copies/backup/common/results.js';
import type { OperationContext } from '../api/operation-context.js';
import { BackupCopies, type BackupCopyCandidate } from './backup-copies.js';
import {
  changeLostFiles,
  findFilesByExtent,
  list,
  repairSharers,
  unreadableExtents,
  type ExtentFilter,
} from './lost-files.js';
import { SharedRepairs } from './shared-repairs.js';

/** With these errors, the file has changed or gone meanwhile. What is left of it is listed at the end. */
const LOCAL_FAILURES: readonly string[] = ['EBUSY', 'ENOENT', 'EAGAIN'];

export async function putBackFromBackup(
  { pool, backups }: Pick<OperationContext, 'pool' | 'backups'>,
  name: string,
  unverified: boolean,
  work: BackupWork,
): Promise<PutBackResult> {
  const backup = await backups.definitions.get(name);
  const lostNow = (): Promise<ExtentFilter | undefined> => unreadableExtents(pool, { withGivenUp: true });
  const measure = async (): Promise<{ count: number; bytes: number }> => {
    const sum = { count: 0, bytes: 0 };
    for await (const { bytes } of findFilesByExtent(pool, await lostNow())) {
      sum.count++;
      sum.bytes += bytes;
    }
    return sum;
  };
  const before = await measure();
  const repairs = new SharedRepairs(pool);
  if (before.count > 0) checkDisks(pool.diskSet);

  const { hasUnverified } = await changeLostFiles(pool, (open) =>
    backups.readFrom(backup.target, backup.limit, work, async (destination) => {
      const copies = await BackupCopies.open(pool, backups.backupContext, destination, backup, unverified);
      work.gauge.begin('receiving');
      work.gauge.expect({ count: 0, bytes: before.bytes });
      for await (const id of findFilesByExtent(pool, await lostNow())) {
        await open(id)
          .then((file) => repairFile(file, { copies, repairs, work, blobBytes: pool.storage.blobBytesMax }))
          .catch((thrown: unknown) => {
            if (!LOCAL_FAILURES.includes(asOperatingError(thrown).code)) throw thrown;
          });
      }
      await repairSharers(pool, repairs);
      return { hasUnverified: copies.hasUnverified, incomplete: undefined };
    }),
  );
  const left = await measure();
  const { files } = await list(pool, await lostNow());
  const paths = files.map(({ path, ino }) => (path === null ? `(inode ${ino})` : `/${toText(path)}`));
  const repaired = { files: Math.max(0, before.count - left.count), bytes: Math.max(0, before.bytes - left.bytes) };
  if (left.count === 0) return { ...repaired, notes: [] };

  const notes = hasUnverified
    ? ['Some copies agree only in their size and modification time. --unverified accepts them.']
    : [];
  return { ...repaired, incomplete: { count: left.count, paths }, notes };
}

interface Dependencies {
  readonly copies: BackupCopies;
  readonly repairs: SharedRepairs;
  readonly work: BackupWork;
  readonly blobBytes: number;
}

async function repairFile(file: LostFile, { copies, repairs, work, blobBytes }: Dependencies): Promise<void> {
  let candidates: BackupCopyCandidate[] | undefined;
  const findCopy = async (lost: LostExtent): Promise<Buffer | undefined> => {
    candidates ??= await copies.candidatesFor(file);
    for (const candidate of candidates) {
      const data = await copies.fetch(file, lost, candidate);
      if (data !== undefined) return data;
    }
    return undefined;
  };
  // A given-up extent can be longer than a blob. Its rest then follows in another pass.
  for (let from = 0; from < Infinity;) {
    const extents = file.lostExtents(from);
    from = Infinity;
    for await (const lost of extents) {
      work.signal.throwIfAborted();
      const bytes = lost.location === undefined ? Math.min(blobBytes, lost.extent.bytes) : lost.extent.bytes;
      const rest = bytes < lost.extent.bytes ? [{ bytes: lost.extent.bytes - bytes, data: undefined }] : [];
      work.gauge.advance({ count: 0, bytes });

      const isShared = await repairs.share(lost);
      if (isShared) continue;
      const data = await findCopy(
        rest.length === 0 ? lost : { ...lost, extent: { ...lost.extent, bytes }, pieces: [{ bytes, data: undefined }] },
      );
      if (data === undefined) continue;
      await repairs.replace(lost, [{ bytes, data }, ...rest], inodeStorageClass(file.inode));
      if (rest.length === 0) continue;
      from = lost.extent.offset + bytes;
      break;
    }
  }
}
