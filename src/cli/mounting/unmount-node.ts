/** Unmounts a partition on a node of a cluster. The node keeps running. */
import { OperatingError, orElse } from '../../base/errors.js';
import { reachNodeMount } from '../../admin/client/node-mount-client.js';
import { waitForExit } from '../../admin/client/pool-status.js';
import { mountTable } from '../../frontend/fuse/mount-table.js';
import { cleanStaleMount, MOUNT_TYPE } from '../../frontend/fuse/stale-mount.js';
import type { Context } from '../shared/context.js';

/** A file's changes are durable when it is closed, so nothing is left to sync. @param cluster the cluster's name */
export async function unmountOnNode({ folders, output }: Context, pool: string, cluster: string, lazy: boolean): Promise<void> {
  const result = { pool, durable: true, stalled_disks: [] };
  const client = await reachNodeMount(folders, pool);
  if (client === undefined) {
    for (const { type, source, mountpoint } of await mountTable()) {
      if (type !== MOUNT_TYPE || source !== pool || (await cleanStaleMount(mountpoint).catch(orElse(0))) === 0) continue;
      output.line(`The daemon of the mount of pool "${pool}" had died. Its stale mount at ${mountpoint} was removed.`);
      output.result({ ...result, mountpoint, daemon_died: true, durable: false });
      return;
    }
    throw new OperatingError('ENOTCONN', `pool "${pool}" is not mounted on this node`, {
      hint: `"ostraka stop ${cluster}" stops the node.`,
    });
  }
  try {
    const { mountpoint } = (await client.request({ verb: 'status' })) as { readonly mountpoint: string | null };
    const { pid } = (await client.request({ verb: 'stop', lazy })) as { readonly pid: number };
    await waitForExit(pid);
    output.line(`Pool "${pool}" is unmounted.`);
    output.result({ ...result, mountpoint, daemon_died: false });
  } finally {
    client.close();
  }
}
