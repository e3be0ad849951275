/** Keeps a machine from leaving a cluster that it would still try to mount at every boot. */
import { join } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { readFstabLines } from '../../../pool/config/fstab.js';
import { isClusterSource } from '../../../pool/config/partition-name.js';
import { definedPartitions } from '../../../pool/config/pool-definition.js';
import { nodeMountUnitName, unitFolder } from '../../../pool/config/units.js';
import type { CommandContext } from '../../shared/context.js';

/** Warns of the cluster's lines in fstab(5). @throws OperatingError EBUSY if a service mounts any part of it */
export async function checkBootMounts({ folders, output }: CommandContext, cluster: string): Promise<void> {
  for (const pool of await definedPartitions(folders, cluster)) {
    if (await exists(join(unitFolder(undefined), nodeMountUnitName(pool)))) {
      const hint = `Run "ostraka systemd uninstall ${pool} --mount-only" first.`;
      refuse('EBUSY', `a service mounts pool "${pool}" at every boot`, hint);
    }
  }
  for (const { number, source } of await readFstabLines(undefined)) {
    if (isClusterSource(cluster, source)) output.warning(`line ${number} of /etc/fstab mounts the cluster. Remove it.`);
  }
}
