/** `ostraka list`: lists the pools known on this machine. */
import type { Command } from 'commander';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import { definedPools, readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { poolStatus } from '../../admin/client/pool-status.js';
import type { PoolHealth, StatusReport } from '../../monitoring/api/status-report.js';
import type { Context } from '../shared/context.js';
import { healthWord } from '../shared/health.js';

interface Listed {
  readonly pool: string;
  readonly state: string;
  readonly work: string | null;
  readonly code: string;
  readonly disks: number;
  readonly mountpoint: string | null;
  /** The URL of the S3 server, if it runs. */
  readonly endpoint: string | null;
  readonly health: PoolHealth;
}

interface KnownPool {
  readonly definition: PoolDefinition;
  readonly report: StatusReport;
}

export function addList(program: Command, { folders, output }: Context): void {
  program
    .command('list')
    .description('show the pools known on this machine, mounted or not')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka list\n')
    .action(async (options: { json?: boolean }) => {
      const listed: Listed[] = [];
      for (const { definition, report } of (await allPools({ folders, output })).pools) {
        const { pool, state, work, code, mountpoint, health } = report;
        const disks = definition.members.filter(({ role }) => role === 'data').length;
        listed.push({ pool, state, work, code, disks, mountpoint, endpoint: report.s3?.endpoint ?? null, health });
      }
      if (options.json === true) output.json(listed);
      else if (listed.length === 0)
        output.paragraph(
          `No pools are defined in ${folders.config}. Create one with "ostraka init", or add an existing one with "ostraka import".`,
        );
      else
        output.table(
          ['POOL', 'STATE', 'CODE', 'DISKS', 'MOUNTED AT', 'HEALTH'],
          listed.map((pool) => [
            pool.pool,
            pool.work === null ? pool.state : `${pool.state} (${pool.work} running)`,
            pool.code,
            String(pool.disks),
            pool.mountpoint ?? '-',
            healthWord(output, pool.health),
          ]),
          [3],
        );
    });
}

/**
 * Returns all known pools with their status. A pool whose status cannot be read causes a warning and does not hide the others. `failure` is
 * the last such error.
 */
export async function allPools({ folders, output }: Context): Promise<{ pools: KnownPool[]; failure: OperatingError | undefined }> {
  const pools: KnownPool[] = [];
  let failure: OperatingError | undefined;
  for (const name of await definedPools(folders))
    try {
      const definition = await readDefinition(folders, name);
      pools.push({ definition, report: await poolStatus(folders, definition) });
    } catch (error) {
      failure = asOperatingError(error);
      output.warning(`${name}: ${failure.message}${failure.path === undefined ? '' : ` (${failure.path})`}`);
      if (failure.hint !== undefined) output.note(`  what to do: ${failure.hint}`);
    }
  return { pools, failure };
}
