/** Copies a partition's checkpoint from its stores into a file, so that `index import` can return to it. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../../../base/async/clock.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import { findRunChains, type Chain } from '../../log/run-chains.js';
import { exportRun, mergedContent } from '../../log/run-rows.js';
import { ensureFolder, type Folders } from '../../../pool/config/folders.js';
import { type PoolDefinition, dataPlaces } from '../../../pool/config/pool-definition.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { writeFileDurably } from '../../../pool/jobs/index-backup-job.js';
import { createPartitionCiphers } from './follow.js';
import { surveyPartition } from './survey-stores.js';

const describe = ({ name, point, seconds }: Chain): string =>
  `${name} (position ${point.position}, ${new Date(seconds * 1000).toISOString()})`;

/**
 * Returns a function that merges the checkpoint's runs into a file, which exists while `use` runs.
 * @throws OperatingError ENOENT, which lists the checkpoints, if none has this name
 */
export async function findCheckpoint(
  folders: Folders,
  definition: PoolDefinition,
  name: string,
): Promise<(keys: PoolKeys | undefined, use: (path: string) => Promise<void>) => Promise<void>> {
  const addresses = dataPlaces(definition.members);
  const { runs, membership } = await surveyPartition(connectS3, addresses);
  const checkpoints = findRunChains(runs);
  // The end of each history is what an operator looks for.
  const listed = checkpoints.filter(
    ({ point }) => !checkpoints.some((later) => later.runs.at(-1)?.from?.chain === point.chain),
  );
  const checkpoint = checkpoints.find((each) => each.name === name);
  if (checkpoint === undefined) {
    const message = name === '' ? 'no checkpoint was named' : `pool "${definition.name}" has no checkpoint "${name}"`;
    const available = listed.map(describe).join(', ') || 'none';
    throw new OperatingError('ENOENT', message, { hint: `Its stores have these: ${available}` });
  }

  return async (keys, use) => {
    await ensureFolder(folders.state, false);
    const path = join(folders.state, `checkpoint-${definition.name}.ostraka`);
    try {
      const access = {
        poolId: definition.poolId,
        connect: connectS3,
        ciphers: createPartitionCiphers(keys),
        clock: systemClock,
      };
      const content = mergedContent(access, checkpoint.runs);
      await writeFileDurably(path, exportRun(access, membership, content));
      await use(path);
    } finally {
      await rm(path, { force: true });
    }
  };
}
