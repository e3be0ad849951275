/** Shows the health that the daemon derived. No command judges health by itself. */
import type { ControlClient } from '../../admin/socket/control-client.js';
import { requestStatus } from '../../admin/client/pool-status.js';
import type { PoolHealth, StatusReport } from '../../monitoring/api/status-report.js';
import type { Output } from './output.js';

export type HealthSummary = Pick<StatusReport, 'health' | 'problems'>;

/** Probes the pool's disks and returns its health. */
export async function requestHealth(client: ControlClient): Promise<HealthSummary> {
  const { health, problems } = await requestStatus(client);
  return { health, problems };
}

export function healthWord({ colours }: Output, health: PoolHealth): string {
  if (health === 'unknown') return health;
  return health === 'good' ? colours.green(health) : colours.red(health);
}

/** Prints the problems and then the health, as the last lines of a command's output. */
export function printHealth(output: Output, { health, problems }: HealthSummary): void {
  for (const { message } of problems) output.paragraph(output.colours.yellow(message));
  output.line(`Pool health: ${healthWord(output, health)}.`);
}
