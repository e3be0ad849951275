/** Reaches the store of a cluster's host through any node, for a name of the form CLUSTER@HOST. */
import { type DaemonClient, operations, type Requester } from '../../admin/operations.js';
import { onHost } from '../../admin/partition-answers.js';
import { refuse } from '../../base/errors.js';
import { storePool } from '../../pool/config/partition-name.js';
import type { CommandContext } from './context.js';
import { withPool } from './with-pool.js';
import { asFields } from '../../admin/monitoring/audit/filter.js';

export function storeClient(context: CommandContext, cluster: string, host: string): DaemonClient {
  const request: Requester = async (sent) => {
    if (operations.get(sent.verb)?.onStore !== true) {
      refuse(
        'EINVAL',
        'the store of a host takes only the commands for its status, its disks, its jobs and its settings',
      );
    }
    const answer = await withPool(context, cluster, sent.verb, (node) => onHost(node, host).request(sent));
    // The store's own name would lead the operator to the store of this machine.
    const hasOwnName = asFields(answer).pool === storePool(cluster);
    return hasOwnName ? Object.assign({}, answer, { pool: `${cluster}@${host}` }) : answer;
  };
  return { request, close: () => undefined };
}
