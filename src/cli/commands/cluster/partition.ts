/** `ostraka cluster partition`: adds partitions to a running cluster. */
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseCount } from '../../../base/values/number.js';
import type { KeyValueStore } from '../../../cluster/api/key-value.js';
import { newPartitionKey } from '../../../cluster/api/keys.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import { listPartitions, readRegistry } from '../../../cluster/registry/registry.js';
import { rollbackError } from '../../../cluster/registry/rollback.js';
import { findDefinition, nameTaken, readDefinition } from '../../../pool/config/pool-definition.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { recordSuccess } from '../../shared/audited.js';
import { command, noun } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { refuseValue } from '../../shared/parameters.js';
import { askDaemon } from '../../shared/with-pool.js';
import { withEtcd } from './etcd-options.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const POLL_MS = 100;
/** An empty partition starts within seconds, but the time also covers a failover of another one. */
const LEADERS_LIMIT_MS = 120_000;

function parseTotal(text: string): number {
  const total = parseCount(text) ?? 0;
  return total >= 1 && total <= PARTITIONS_MAX
    ? total
    : refuseValue('--total', text, `Give a whole number from 1 to ${PARTITIONS_MAX}.`);
}

async function awaitLeaders(kv: KeyValueStore): Promise<void> {
  const endMs = systemClock.monotonicMs() + LEADERS_LIMIT_MS;
  for (;;) {
    const { config, leaders, rollback, alive } = await readRegistry(kv);
    if (rollback !== undefined) throw rollbackError(rollback);
    const waiting = listPartitions(config).find((each) => (leaders.get(each)?.pid ?? null) === null);
    if (waiting === undefined) return;
    if (alive.size === 0) refuse('ENOTCONN', 'no node is running', `On each node, run: ostraka serve ${config.name}`);
    if (systemClock.monotonicMs() > endMs) {
      refuse(
        'ETIMEDOUT',
        `partition ${waiting} has no leader yet`,
        `See "ostraka cluster status ${config.name}" and the nodes' logs.`,
      );
    }
    await systemClock.sleep(POLL_MS);
  }
}

/** A backup of the whole cluster covers a new partition, but one of a single partition does not. */
async function withoutBackup(context: CommandContext, name: string): Promise<string[]> {
  const status = await askDaemon(context, name, { verb: 'status-all' }).catch(ignoreAsUnknown);
  if (status === undefined) return [];
  return status.partitions.flatMap(({ pool, problems }) => {
    const gaps = problems.filter(({ code }) => code === 'no-backup');
    return gaps.map(({ message }) => `${pool}: ${message}`);
  });
}

const add = command('add', 'add a partition to a running cluster', {
  takes: {
    '<NAME>': 'the cluster',
    '--total <COUNT>': {
      about: 'add partitions until the cluster has this many (default: one more)',
      parse: parseTotal,
    },
    '--log-etcd <LABEL>': 'keep their logs in this further etcd, which "cluster etcd set" has added',
  },
  help: `
Run this on a node, while all nodes and stores are running. New buckets go to
the partition with the fewest, and existing ones stay where they are. A
partition cannot be removed. An interrupted command can be repeated, and with
--total a repetition never adds more than was asked for.`,
  examples: ['big', 'big --total 8 --log-etcd second'],
}).action(async ({ context, folders, output, pool }, given) => {
  const definition = await findDefinition(folders, pool);
  const cluster = definition?.cluster;
  if (cluster === undefined) {
    return refuse('ENOENT', `this machine is not a node of a cluster named "${pool}"`, 'Run the command on a node.');
  }
  const { name } = cluster;
  const clusterKeys = await unlockPool(context, await readDefinition(folders, name));
  const { addPartition } = await import('../../../cluster/node/growth/add-partition.js');
  await withEtcd(cluster, async (kv) => {
    const { config } = await readRegistry(kv);
    const { partitions } = config;
    // If the last partition is still marked as new, this command repeats an interrupted one, and adds no other.
    const markIsAbsent = { key: newPartitionKey(partitions - 1), createRevision: 0 };
    const { succeeded: isLastFinished } = await kv.transact([markIsAbsent], []);
    const total = given.total ?? (isLastFinished ? partitions + 1 : partitions);
    if (total < partitions) refuse('EINVAL', `the cluster has ${partitions} partitions, and none can be removed`);

    const added = listPartitions({ partitions: total }).slice(partitions);
    for (const taken of added.map((each) => partitionName(name, each))) {
      if (await findDefinition(folders, taken)) throw nameTaken(taken);
    }
    let warnings: string[] = [];
    await awaitLeaders(kv);
    for (const each of added) {
      output.progress('Adding', { state: `partition ${each}` });
      warnings = await addPartition({ kv, partition: each, clusterKeys, logEtcd: given.logEtcd });
      await recordSuccess(context, name, 'cluster-partition-add', { partition: each });
      await awaitLeaders(kv);
    }
    if (added.length > 0) {
      const backupWarnings = await withoutBackup(context, name);
      warnings.push(...backupWarnings);
    }

    output.warnings(warnings);
    output.line(`Cluster "${name}" has ${plural(total, 'partition')}.`);
    if (added.length > 0) {
      output.paragraph(
        'On each node that runs under systemd, repeat "ostraka systemd install", so that its scrub covers all.',
      );
    }
    output.result({ name, partitions: total, added, warnings });
  });
});

export const partitionCommands = noun('partition', 'add partitions to a cluster', { examples: ['add big'] }).of([add]);
