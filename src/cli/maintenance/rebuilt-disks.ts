/** Completes a rebuild. The daemon removes an emptied failed disk only at its next periodic attempt, which a command must not wait for. */
import type { DiskAnswer } from '../../admin/disks/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { asOperatingError } from '../../base/errors.js';
import type { DiskReport, StatusReport } from '../../monitoring/api/status-report.js';
import type { Output } from '../shared/output.js';

/** Removes the failed disks that have no shards left, and returns a sentence about each. Call it after a heal has succeeded. */
export async function removeRebuiltDisks(client: ControlClient, output: Output): Promise<string[]> {
  const { disks } = (await client.request({ verb: 'status' })) as StatusReport;
  const removed: string[] = [];
  for (const disk of disks)
    if (disk.state === 'failed' && (await remove(client, output, disk)))
      removed.push(`Disk ${disk.number} (${disk.path}) has left the pool, because all of its shards are rebuilt.`);
  return removed;
}

async function remove(client: ControlClient, output: Output, { number }: DiskReport): Promise<boolean> {
  try {
    return ((await client.request({ verb: 'disk-remove', disk: String(number), force: false })) as DiskAnswer).gone;
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    // ENOENT means that the daemon has removed the disk in the meantime.
    if (code !== 'ENOENT') output.warning(`disk ${number} cannot leave the pool yet: ${message}`);
    return code === 'ENOENT';
  }
}
