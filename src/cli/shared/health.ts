/** Fetches the status of pools, and shows the health that the daemon derived. No command judges health by itself. */
import { poolStatus } from '../../admin/client/pool-status.js';
import type { DaemonClient } from '../../admin/operations.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import { partitionNames } from '../../pool/config/partition-name.js';
import { definedPools, readDefinition } from '../../pool/config/pool-definition.js';
import type { PoolHealth, StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { CommandContext } from './context.js';
import { chooseExitCode } from './exit-codes.js';
import type { Output } from './output.js';

export type HealthSummary = Pick<StatusReport, 'health' | 'problems'>;

/** Returns the name of a state of health, in its colour. */
export function healthWord({ colours }: Output, health: PoolHealth): string {
  if (health === 'unknown') return health;
  return health === 'good' ? colours.green(health) : colours.red(health);
}

/** Prints the problems and then the health, as the last lines of a command's output. */
export function printHealth(output: Output, { health, problems }: HealthSummary): HealthSummary {
  for (const { message } of problems) output.paragraph(output.colours.yellow(message));
  output.line(`Pool health: ${healthWord(output, health)}.`);
  return { health, problems };
}

/** Returns the status of a pool. It does not open a closed one. */
export async function fetchPoolStatus({ folders, remote }: CommandContext, name: string): Promise<StatusReport> {
  return remote === undefined
    ? poolStatus(folders, await readDefinition(folders, name))
    : remote(name).request({ verb: 'status' });
}

/** Probes the pool's disks and returns its health. It is unknown to a token whose scope lacks `status`. */
export async function requestHealth(client: DaemonClient): Promise<HealthSummary> {
  try {
    const { health, problems } = await client.request({ verb: 'status' });
    return { health, problems };
  } catch (error) {
    if (!isErrno(error, 'EACCES')) throw error;
    return { health: 'unknown', problems: [] };
  }
}

/**
 * Returns the status of all known pools. One that cannot be read causes a warning and does not hide the others.
 * @param fails such a pool also sets the exit code, so that a monitor does not mistake it for a healthy one
 */
export async function allPools(context: CommandContext, fails: boolean): Promise<StatusReport[]> {
  const { folders, output, remote } = context;
  // An endpoint serves one pool, or the partitions of one cluster.
  let names: readonly string[];
  if (remote === undefined) {
    names = await definedPools(folders);
  } else {
    const served = await remote(undefined).request({ verb: 'status' });
    if (served.cluster === undefined) return [served];
    names = partitionNames(served.cluster);
  }

  const reports: StatusReport[] = [];
  for (const name of names) {
    try {
      reports.push(await fetchPoolStatus(context, name));
    } catch (thrown) {
      const error = asOperatingError(thrown);
      const place = error.path === undefined ? '' : ` (${error.path})`;
      output.warning(`${name}: ${error.message}${place}`);
      if (error.hint !== undefined) output.note(`  what to do: ${error.hint}`);
      if (fails) process.exitCode = chooseExitCode(error);
    }
  }
  return reports;
}
