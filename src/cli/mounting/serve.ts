/** `ostraka serve`: starts the daemon of a pool without a mount, for S3. It needs neither root nor FUSE. */
import type { Command } from 'commander';
import { OperatingError } from '../../base/errors.js';
import { becomeDaemon, launchDaemon, SERVE } from '../../process/launch.js';
import { refuseMountedPool } from '../../admin/client/pool-status.js';
import { readDefinition } from '../../config/pool-definition.js';
import { serviceManagerOf } from '../../process/service-manager.js';
import { unlockPool, unlockService } from '../keys/unlock-pool.js';
import type { Context } from '../shared/context.js';
import { waitInForeground } from './mount.js';

const HELP = `
The daemon serves S3 as "ostraka s3 enable" has configured it, and does the same
background work as for a mount. "ostraka stop" ends it. A mounted pool serves S3
too, and does not need this command. In a cluster, it starts this
machine's node.

Example:
  ostraka s3 enable photos
  ostraka serve photos
  ostraka stop photos
`;

export function addServe(program: Command, context: Context): void {
  const { folders, output } = context;
  program
    .command('serve')
    .description('run a pool without a mount, for S3; needs neither root nor FUSE')
    .argument('<NAME>', 'the pool')
    .option('--foreground', 'stay in the foreground, log to standard error, and stop on Ctrl-C; for services')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (pool: string, { foreground = false }: { foreground?: boolean }) => {
      const definition = await readDefinition(folders, pool);
      const { cluster } = definition;
      if (cluster !== undefined && cluster.partition !== 0)
        throw new OperatingError('EINVAL', `pool "${pool}" is a partition, which the node of its cluster serves`, {
          hint: `Start the node with: ostraka serve ${cluster.name}`,
        });
      await refuseMountedPool(folders, definition);
      const asService = foreground && serviceManagerOf(process.env, process.pid) !== undefined;
      const keys = await (asService ? unlockService : unlockPool)(context, definition);
      const daemon = { folders, pool, mountpoint: undefined, work: SERVE, mountOptions: '', keys };
      if (asService) throw await becomeDaemon(daemon);
      const launched = await launchDaemon({ ...daemon, foreground, progress: (text) => output.remark(text) });
      const { readOnlyReason = null, endpoint = null } = launched;
      const warnings = [...launched.messages];
      if (endpoint === null) warnings.push(`S3 is not enabled yet. Run: ostraka s3 enable ${pool}`);
      if (readOnlyReason !== null) output.warning(`the pool is read-only: ${readOnlyReason}`);
      for (const warning of warnings) output.warning(warning);
      output.line(endpoint === null ? `Pool "${pool}" is running without a mount.` : `Pool "${pool}" serves S3 at ${endpoint}`);
      output.result({ pool, endpoint, read_only: readOnlyReason !== null, read_only_reason: readOnlyReason, warnings });
      if (foreground) await waitInForeground(launched);
    });
}
