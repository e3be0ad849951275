/**
 * The record of a `destroy` that has begun: NAME.destroying, next to the pool's definition. It is durable before any
 * disk is changed, and is removed last. While it exists the pool does not open, and `destroy` can resume from it.
 */
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { integer, uuid } from '../../base/data/schemas.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../base/errors.js';
import { createTemporary } from '../../base/owned-files.js';
import { renameDurably, syncFolder, type Folders, type PoolIdentity } from './folders.js';

const recordSchema = v.object({
  poolId: uuid,
  /** The name in the superblocks, which differs from this machine's after `import --name`. */
  nameOnDisks: v.string(),
  members: v.array(
    v.object({ number: integer(1, 65_535), id: uuid, role: v.picklist(['data', 'witness']), directory: v.string() }),
  ),
  /**
   * The directories that hold a disk of a copy of the pool. Only the pool's own disks can prove that, and they are
   * about to go.
   */
  foreign: v.array(v.string()),
});

export type DestroyRecord = v.InferOutput<typeof recordSchema>;

function recordPath(folders: Folders, name: string): string {
  return join(folders.config, `${name}.destroying`);
}

/**
 * Returns the record of a pool's unfinished `destroy`, if there is one.
 * @throws OperatingError if the file exists but cannot be used
 */
export async function findDestroyRecord(folders: Folders, name: string): Promise<DestroyRecord | undefined> {
  const path = recordPath(folders, name);
  const text = await readFile(path, 'utf8').catch((thrown: unknown) => {
    const error = asOperatingError(thrown, { path });
    if (error.code !== 'ENOENT') throw error;
  });
  if (text === undefined) return undefined;
  try {
    return v.parse(recordSchema, JSON.parse(text));
  } catch (cause) {
    crashOnBug(cause);
    throw new OperatingError('EINVAL', 'this record of an interrupted "ostraka destroy" is damaged', {
      path,
      hint: 'Remove it, and run "ostraka destroy" again.',
      cause,
    });
  }
}

export async function writeDestroyRecord(folders: Folders, name: string, record: DestroyRecord): Promise<void> {
  const path = recordPath(folders, name);
  try {
    const file = await createTemporary(`${path}.new`, 0o644);
    try {
      await file.writeFile(`${JSON.stringify(record, undefined, 2)}\n`);
      await file.sync();
    } finally {
      await file.close();
    }
    await renameDurably(`${path}.new`, path);
  } catch (error) {
    throw asOperatingError(error, {
      path,
      hint: 'Make sure that its directory is writable and has free space. No disk was changed.',
    });
  }
}

export async function removeDestroyRecord(folders: Folders, name: string): Promise<void> {
  await rm(recordPath(folders, name), { force: true });
  await syncFolder(folders.config);
}

export async function isBeingDestroyed(folders: Folders, { name, poolId }: PoolIdentity): Promise<boolean> {
  return (await findDestroyRecord(folders, name))?.poolId === poolId;
}

/** Refuses a pool that is partly destroyed. @throws OperatingError ENXIO if `destroy` has begun to remove the pool */
export async function refuseDestroyed(folders: Folders, pool: PoolIdentity): Promise<void> {
  if (!(await isBeingDestroyed(folders, pool))) return;
  throw new OperatingError('ENXIO', `pool "${pool.name}" is partly destroyed, and cannot be opened`, {
    hint: `Finish with: ostraka destroy ${pool.name}`,
  });
}
