/** Copies a partition's checkpoint from its stores into a file, so that `index import` can return to it. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { OperatingError } from '../../base/errors.js';
import { readCheckpoint } from '../../cluster/log/checkpoint-objects.js';
import type { Checkpoint } from '../../cluster/log/layout.js';
import { ensureFolder, type Folders } from '../../config/folders.js';
import { type PoolDefinition, dataPlaces } from '../../config/pool-definition.js';
import { connectS3 } from '../../disk/s3/connect.js';
import { writeFileDurably } from '../../pool/jobs/backup-job.js';
import { surveyPartition } from './survey-stores.js';

const describe = ({ name, point, seconds }: Checkpoint): string =>
  `${name} (position ${point.position}, ${new Date(seconds * 1000).toISOString()})`;

/** The file exists while `use` runs. @throws OperatingError ENOENT, which lists the checkpoints, if none has this name */
export async function withCheckpointFile(
  folders: Folders,
  definition: PoolDefinition,
  name: string,
  use: (path: string) => Promise<void>,
): Promise<void> {
  const addresses = dataPlaces(definition.members);
  const { checkpoints } = await surveyPartition(connectS3, addresses);
  const checkpoint = checkpoints.find((each) => each.name === name);
  if (checkpoint === undefined)
    throw new OperatingError('ENOENT', name === '' ? 'no checkpoint was named' : `pool "${definition.name}" has no checkpoint "${name}"`, {
      hint: `Its stores have these: ${checkpoints.map(describe).join(', ') || 'none'}`,
    });
  await ensureFolder(folders.state, false);
  const path = join(folders.state, `checkpoint-${definition.name}.ostraka`);
  try {
    await writeFileDurably(path, readCheckpoint(connectS3, checkpoint));
    await use(path);
  } finally {
    await rm(path, { force: true });
  }
}
