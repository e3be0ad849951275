/** What the commands that ask all nodes share. They name each one that gave no answer, and then exit with 1 (I8). */
import type { DaemonClient } from '../../admin/operations.js';
import { refuse } from '../../base/errors.js';
import { parseCount } from '../../base/values/number.js';
import { readDefinition } from '../../pool/config/pool-definition.js';
import { missingText } from '../../admin/monitoring/api/cluster-text.js';
import type { Missing } from '../../admin/monitoring/api/whole-cluster.js';
import type { CommandSession } from '../shared/command.js';
import { exitCodes } from '../shared/exit-codes.js';
import type { Output } from '../shared/output.js';
import { refuseValue } from '../shared/parameters.js';

export const ON_ALL_NODES = {
  '--partition <NUMBER>': {
    about: 'in a cluster: this partition, on all nodes',
    parse: (text: string, option: string): number =>
      parseCount(text) ?? refuseValue(option, text, 'Partitions are numbered from 0.'),
  },
} as const;

function checkName(pool: string, cluster: string | undefined): void {
  if (cluster === undefined) refuse('EINVAL', `pool "${pool}" is not a cluster`);
  if (cluster !== pool) {
    refuse('EINVAL', `pool "${pool}" is only one partition`, `Give the name of its cluster, "${cluster}".`);
  }
}

/** Runs `work` with a connection to a node. @throws OperatingError EINVAL unless the command names a cluster */
export async function withCluster<T>(
  { folders, pool, remote, read }: CommandSession,
  work: (client: DaemonClient) => Promise<T>,
): Promise<T> {
  if (remote === undefined) {
    const { cluster } = await readDefinition(folders, pool);
    checkName(pool, cluster?.name);
  }
  return read(work);
}

/** Tells a person that the output covers only a part of a cluster. */
export async function noteOwnPart({ folders, output, pool, remote, title, whole }: CommandSession): Promise<void> {
  if (remote || output.wantsJson) return;
  const { cluster } = await readDefinition(folders, pool);
  if (cluster !== undefined) {
    const part = `This is partition ${cluster.partition} on this node.`;
    output.note(whole === undefined ? `${part} For the whole cluster: ostraka ${title} ${cluster.name}` : part);
  }
}

export function warnOfMissing(output: Output, missing: readonly Missing[]): void {
  output.warnings(missing.map(missingText));
  if (missing.length > 0) process.exitCode = exitCodes.failed.code;
}
