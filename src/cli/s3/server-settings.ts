/** What `ostraka s3` and `ostraka console` share: the options of a server, and the way in which its settings reach the pool. */
import { resolve } from 'node:path';
import { refuseOpenPool, refuseWaitingMount } from '../../admin/client/pool-status.js';
import type { ControlRequest } from '../../admin/operations.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { OperatingError } from '../../base/errors.js';
import { nodeNotRunning } from '../../config/cluster-settings.js';
import { readDefinition } from '../../config/pool-definition.js';
import { parseListen, type Listening } from '../../config/s3-settings.js';
import { audited } from '../shared/audited.js';
import type { Context } from '../shared/context.js';

export interface ListenArguments {
  readonly listen: string;
  readonly cert?: string;
  readonly key?: string;
}

/** @throws OperatingError EINVAL */
export function listeningOf({ listen, cert, key }: ListenArguments): Listening {
  if ((cert === undefined) !== (key === undefined))
    throw new OperatingError('EINVAL', '--cert and --key must be given together', { hint: 'If one file holds both, give it twice.' });
  return { ...parseListen(listen), ...(cert !== undefined && key !== undefined && { tls: { cert: resolve(cert), key: resolve(key) } }) };
}

/** Sends new settings to the pool's daemon, and returns its answer. If none runs, it calls `store` and returns undefined. */
export async function configureServer(
  context: Context,
  name: string,
  request: Extract<ControlRequest, { verb: 's3' | 'console' }>,
  store: () => Promise<void>,
): Promise<unknown> {
  const { folders } = context;
  const { verb, settings } = request;
  const definition = await readDefinition(folders, name);
  let client = await reachDaemon(folders, definition);
  if (client === undefined) {
    // Only a running node passes the shared settings on to its cluster.
    if (definition.cluster !== undefined && verb === 's3' && settings !== undefined) throw nodeNotRunning(name, definition.cluster);
    await refuseWaitingMount(definition);
    await refuseOpenPool(definition);
    await audited(context, name, `${verb}-${settings === undefined ? 'disable' : 'enable'}`, { settings }, store);
    // A daemon reads the settings after it opens its socket. One that has started meanwhile either sees them or is found here.
    client = await reachDaemon(folders, definition);
  }
  try {
    return await client?.request(request);
  } finally {
    client?.close();
  }
}
