/**
 * `ostraka alert service-ended`: the ExecStopPost= command of a pool's service. It records a failure and exits at once, because systemd starts
 * the next daemon only afterwards. A second process delivers the alert, and the unit's KillMode=process lets it live on.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Command } from 'commander';
import { asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { deliverWithoutDaemon, recordServiceFailure } from '../../admin/client/crash-report.js';
import { readReceivers } from '../../monitoring/alerts/receivers.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { Context } from '../shared/context.js';

export function addServiceEnded(alert: Command, { folders, output }: Context): void {
  const log: Log = (_level, message) => output.warning(message);
  alert
    .command('service-ended')
    .description("report the failure of a pool's service; its systemd unit runs this")
    .argument('<NAME>', 'the pool')
    .option('--deliver', 'deliver the pending alerts, unless a daemon does')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  SERVICE_RESULT=watchdog ostraka alert service-ended photos\n')
    .action(async (name: string, { deliver = false }: { deliver?: boolean }) => {
      const failed = !deliver && (process.env.SERVICE_RESULT ?? 'success') !== 'success';
      const recorded = failed && (await recordServiceFailure(folders, await readDefinition(folders, name), process.env, log));
      if (recorded && (await readReceivers(folders, name)).length > 0) await startDelivery();
      if (deliver) await deliverWithoutDaemon(folders, await readDefinition(folders, name), log);
      output.result({ recorded });
    });
}

async function startDelivery(): Promise<void> {
  const child = spawn(process.execPath, [...process.argv.slice(1), '--deliver'], { detached: true, stdio: 'ignore' });
  child.unref();
  await once(child, 'spawn').catch((error: unknown) => {
    throw asOperatingError(error);
  });
}
