/**
 * `ostraka recover`: makes a pool writable again after it has lost most of its voters, or a cluster after it has lost
 * its etcd.
 */
import { join, resolve } from 'node:path';
import { autoClose } from '../../../base/auto-close.js';
import { refuseMountedPool } from '../../../admin/client/pool-status.js';
import { systemClock } from '../../../base/async/clock.js';
import { descriptorLimit, learnDescriptorLimit } from '../../../base/async/descriptors.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { createTemporary } from '../../../base/owned-files.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { findHost, knownHosts, storeAddress } from '../../../cluster/hosts/machine/host.js';
import { presentHosts } from '../../../cluster/registry/hosts.js';
import type { Folders } from '../../../pool/config/folders.js';
import { findDefinition, readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import type { PartitionPlan, RecoveredCluster } from '../../../cluster/node/partition/recover-cluster.js';
import {
  discardUnknownData,
  PoolRecovery,
  type RecoveryPlan,
  type RecoveryReport,
  type RecoverySource,
  type RecoveryOptions,
} from '../../../pool/offline/recover-pool.js';
import { checkDescriptorLimit } from '../../../data/storage/segments/descriptor-budget.js';
import { unlockToOpen } from '../../keys/unlock-pool.js';
import { audited } from '../../shared/audited.js';
import { command, type CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { inEachPartition } from '../../shared/each-partition.js';
import { hasUsed } from '../../shared/locked-pool.js';
import { typedPaths, type Output } from '../../shared/output.js';
import { needsConfirmation } from '../../shared/parameters.js';
import { type FoundCluster, etcdOptions, findCluster, withEtcd } from '../cluster/etcd-options.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** How many affected files are printed. The full list of lost files is written to a file. */
const SHOWN_FILES = 50;

export const recover = command(
  'recover',
  "make a pool writable again after the permanent loss of most of its voters, or of a cluster's etcd",
  {
    takes: {
      '<NAME>': 'the pool; it must not be mounted',
      '--from-index-backup <FILE|latest>': 'restore this index backup or export, or the newest one on the disks',
      '--discard-unknown': {
        about: 'accept an earlier recovery, and delete the data that it kept',
        clusterName: 'whole',
      },
      '--yes': 'make the change; without this option, only show the plan',
      '--force': 'after "cluster create --recover": go on although the missing hosts could still run the cluster',
      '--disk <ADDRESS...>': 'for a cluster that this machine has not joined: stores, as given to "cluster init"',
      ...etcdOptions('for a cluster: the empty etcd, if it has other URLs than the lost one'),
    },
    help: `
A pool accepts changes only with a majority of its voters. First try to bring
back the missing disks, which loses nothing. "ostraka status NAME" lists them.

If they are permanently lost, recover continues from the most up-to-date voter
that remains, or from an index backup if that is newer. If no voter remains,
--from-index-backup restores an index backup.

Without --yes, the command only reports what may be lost. With --yes, it creates
new voters, reads all disks to locate the data, and lists the files whose data
is gone. The pool then frees no older data and lets nothing expire, until you
accept the result with --discard-unknown.

Example:
  ostraka recover photos
  ostraka recover photos --yes
  ostraka recover photos --from-index-backup latest --yes
  ostraka check photos
  ostraka recover photos --discard-unknown --yes

For a cluster:
  If etcd is lost for good, stop all nodes, start an empty etcd, and run recover
  on one node. It restores each partition from the newest checkpoint in the
  stores, or from this node's replica if that is newer. Then join every node
  again. On a machine that has not joined, give --etcd and --disk. If all hosts
  have lost their system disks, begin with "ostraka cluster create --recover".

  If etcd was restored from a snapshot, the cluster halts. Wait until "ostraka
  cluster status" shows every node as halted, stop them all, and run recover on
  one. Then start the nodes again.

  ostraka recover big --etcd h4,h5,h6 --yes`,
  },
).action(async ({ context, folders, pool }, given) => {
  const { discardUnknown, yes = false, force = false } = given;
  const { fromIndexBackup } = given;
  const definition = await findDefinition(folders, pool);
  const hasOptions = Object.keys(given).some((key) => key === 'disk' || key.startsWith('etcd'));
  if (hasOptions && definition !== undefined && definition.cluster === undefined) {
    refuse('EINVAL', `pool "${pool}" is not a cluster, so it takes neither --etcd nor --disk`);
  }
  if (hasOptions && (discardUnknown || fromIndexBackup !== undefined)) {
    refuse('EINVAL', '--etcd and --disk cannot be combined with --discard-unknown or --from-index-backup');
  }
  if (discardUnknown) return inEachPartition(context, (own) => discard(own, yes));
  const ofHosts = definition === undefined ? await storesOfHosts(folders, pool) : [];
  if (hasOptions || ofHosts.length > 0 || definition?.cluster !== undefined) {
    if (fromIndexBackup === undefined) {
      return recoverWithoutEtcd(context, await findCluster(folders, pool, given), given.disk ?? ofHosts, {
        yes,
        force,
      });
    }
    throw new OperatingError('EINVAL', 'a cluster is recovered from its checkpoints, without --from-index-backup', {
      hint: 'To return a partition to an index backup or export, use "ostraka index import".',
    });
  }
  if (definition === undefined) {
    refuse(
      'ENOENT',
      `no pool "${pool}" is defined on this machine`,
      'For a pool, run "ostraka import --disk DIR…" first. For a cluster, see "ostraka recover --help".',
    );
  }
  if (fromIndexBackup === undefined) return runRecovery(context, { kind: 'survivor' }, yes);
  if (fromIndexBackup === 'latest') return runRecovery(context, { kind: 'latest' }, yes);
  return runRecovery(context, { kind: 'file', path: resolve(fromIndexBackup) }, yes);
});

async function discard({ context, folders, output, pool }: CommandSession, yes: boolean): Promise<void> {
  const definition = await takePool(context);
  if (await hasUsed(folders, pool, 'locks')) {
    output.warning('this data may include the content of locked files that the index has lost.');
  }
  if (!yes) throw needsConfirmation('Data that belongs to no file would be deleted permanently.');
  const kept = await withAccess(context, definition, (access) =>
    audited(context, pool, 'discard-unknown', {}, () => discardUnknownData({ ...access, progress: quiet })),
  );
  output.line(
    kept
      ? 'The data that belongs to no file is discarded. Its space is freed after the next mount.'
      : 'There is no data to discard.',
  );
  output.result({ pool, discarded: kept });
}

const quiet = (): void => undefined;

/**
 * Prepares for opening the pool's disks in this process.
 * @throws OperatingError EBUSY if the pool is mounted or open for another command
 */
async function takePool({ folders, pool: name, title }: CommandSession): Promise<PoolDefinition> {
  const definition = await readDefinition(folders, name);
  await refuseMountedPool(folders, definition);
  // Other commands that find the disks locked show this title.
  process.title = `ostraka ${title} ${name}`;
  return definition;
}

type Access = Omit<RecoveryOptions, 'source' | 'progress'>;

/** Unlocks the pool. If it is a partition of a cluster, this process leads it during `work`. */
async function withAccess<T>(
  context: CommandContext,
  definition: PoolDefinition,
  work: (access: Access) => Promise<T>,
): Promise<T> {
  const { folders } = context;
  const keys = await unlockToOpen(context, definition);
  if (definition.cluster === undefined) return work({ folders, definition, keys, log: quiet });
  const { leadDefinedPartition } = await import('../../../cluster/node/partition/lead-offline.js');
  const lead = await leadDefinedPartition(folders, definition, keys, quiet);
  return work({ folders, definition, keys, log: quiet, environment: lead.environment }).finally(() => lead.release());
}

/** Writes an export once the pool is unlocked. The file exists while `use` runs. */
type TemporaryExport = (keys: Access['keys'], use: (path: string) => Promise<void>) => Promise<void>;

/** Plans a recovery and prints the plan. With `yes` it also carries it out. `index import` uses this too. */
export async function runRecovery(
  context: CommandSession,
  source: RecoverySource | TemporaryExport,
  yes: boolean,
): Promise<void> {
  const definition = await takePool(context);
  await learnDescriptorLimit();
  checkDescriptorLimit(descriptorLimit(), definition.members.length);
  await withAccess(context, definition, (access) =>
    typeof source === 'function'
      ? source(access.keys, (path) => recoverWith(context, access, { kind: 'import', path }, yes))
      : recoverWith(context, access, source, yes),
  );
}

async function recoverWith(
  context: CommandContext,
  access: Access,
  source: RecoverySource,
  yes: boolean,
): Promise<void> {
  const { folders, output } = context;
  const { definition, keys } = access;
  const { name } = definition;
  const recovery = new PoolRecovery({ ...access, source, progress: stepPrinter(output) });
  const plan = await recovery.plan();
  printPlan(output, plan);
  for (const warning of plan.warnings) output.warning(`${warning}.`);
  if (await hasUsed(folders, name, 'locks')) {
    output.warning('locks that were set after that position are lost, and so are newer locked files.');
  }
  if (await hasUsed(folders, name, 'snapshots')) {
    output.warning('snapshots and holds that were made after that position are lost.');
  }
  if (!yes) {
    await recovery.forget();
    output.result(recoveryDocument(name, plan, undefined));
    throw needsConfirmation('This is only the plan.');
  }
  // Reading a large index takes minutes, and the pool may have been mounted in the meantime.
  await refuseMountedPool(folders, await readDefinition(folders, name));
  const operation = source.kind === 'import' ? 'index-import' : 'recover';
  const report = await audited(context, name, operation, { source }, async (started) => {
    await started();
    return recovery.carryOut();
  });
  await recovery.forget();
  await printReport(output, name, report, listPathOf(folders, name, keys));
  output.result(recoveryDocument(name, plan, report));
}

/** @param report undefined if the plan was not carried out */
function recoveryDocument(pool: string, plan: RecoveryPlan, report: RecoveryReport | undefined): unknown {
  const { from, about, rows, voters, newVoters, warnings } = plan;
  const { created, position, epoch } = about;
  return {
    pool,
    plan: {
      source: from,
      created,
      position,
      epoch,
      rows,
      voters,
      newVoters,
      discardedChanges: plan.givenUp,
      affectedFiles: typedPaths(plan.givenUpPaths),
      warnings,
    },
    result: resultDocument(report),
  };
}

const resultDocument = (report: Pick<RecoveryReport, 'lostFiles'> | undefined): unknown =>
  report ? { ...report, lostFiles: typedPaths(report.lostFiles) } : null;

function stepPrinter(output: Output): RecoveryOptions['progress'] {
  let last = '';
  let counters = new JobCounters(systemClock);
  return (step, work) => {
    const begins = step !== last;
    if (begins) {
      last = step;
      counters = new JobCounters(systemClock);
    }
    if (work === undefined) {
      if (begins) output.note(step);
      return;
    }
    counters.doneItems = work.done;
    counters.totalItems = Math.max(work.total, work.done, 1);
    output.progress(step, { fraction: work.done / counters.totalItems, secondsLeft: counters.secondsLeft });
  };
}

function printPlan(
  output: Output,
  { from, about, rows, voters, newVoters, givenUp, givenUpPaths }: RecoveryPlan,
): void {
  output.line(
    `The index comes from ${from}: ` +
      `${plural(rows, 'row')}, dated ${about.created}, log position ${about.position} of epoch ${about.epoch}.`,
  );
  output.line('Current voters:');
  for (const voter of voters) output.line(`  ${voter}`);
  output.line('What may be lost:');
  output.line('  - all changes after that position: newer files will be missing, and deleted files will reappear;');
  output.line('  - later exclusions, and purges that the newest index backup lacks, which you must repeat;');
  output.line(
    '  - data that has been freed since then: the affected files are listed at the end, ' +
      'and reading them fails with EIO.',
  );
  if (givenUp > 0) {
    output.line(
      `${plural(givenUp, 'known change')} will be discarded, ` +
        'starting with one that needs data from the missing disks. This affects:',
    );
    for (const path of typedPaths(givenUpPaths.slice(0, SHOWN_FILES))) output.line(`  ${path}`);
    if (givenUpPaths.length > SHOWN_FILES) output.line(`  and ${givenUpPaths.length - SHOWN_FILES} more`);
  }
  if (newVoters) {
    output.line(
      'The available disks become the new voters. If the missing disks return, connect them together with the others.',
    );
    output.line('Never mount the pool from those disks alone: they would continue the old history.');
  }
  output.line(
    'Data that belongs to no file is kept, and nothing expires, until you accept the result with --discard-unknown.',
  );
}

/**
 * Returns the file for the names of the lost files. An encrypted pool has no such file (I13), so all names are printed.
 */
function listPathOf({ state }: Folders, pool: string, keys: Access['keys']): string | undefined {
  return keys === undefined ? join(state, `recover-${pool}-lost-files.txt`) : undefined;
}

async function printReport(
  output: Output,
  name: string,
  report: RecoveryReport,
  listPath: string | undefined,
): Promise<void> {
  const { colours } = output;
  output.line();
  output.line(colours.green(`Pool "${name}" can be mounted again.`));
  output.line(
    `Restored ${plural(report.rows, 'row')}. Found ${plural(report.blobs, 'blob')} and ` +
      `${plural(report.records, 'record')} on the disks; ${plural(report.movedShards, 'shard')} had moved.`,
  );
  await printLosses(output, name, report, listPath);
  output.line(
    `Until you accept this state, deleting older files frees no space: ostraka recover ${name} --discard-unknown --yes`,
  );
}

/** Prints what a recovery could not restore. */
async function printLosses(
  output: Output,
  name: string,
  report: Omit<RecoveryReport, 'rows' | 'setAside'> & Partial<Pick<RecoveryReport, 'setAside'>>,
  listPath: string | undefined,
): Promise<void> {
  const { colours } = output;
  if (report.endangeredBlobs > 0) {
    output.line(
      `${plural(report.endangeredBlobs, 'blob lacks', 'blobs lack')} shards; ` +
        'heal rebuilds them when the pool is mounted.',
    );
  }
  if (report.waitingBlobs > 0) {
    output.line(`${plural(report.waitingBlobs, 'blob')} cannot be read until more disks are back.`);
  }
  if (report.unknownBlobs > 0) {
    output.line(
      'Data that is newer than that index belongs to no file: ' +
        `about ${plural(report.unknownBlobs, 'blob')} (${formatBytes(report.unknownBytes)}). ` +
        `It is kept. To delete it, run: ostraka recover ${name} --discard-unknown --yes`,
    );
  }
  if (report.setAside !== undefined && report.setAside.length > 0) {
    output.line(
      `The old logs are kept at ${report.setAside.join(', ')}. Delete them once you have checked your files.`,
    );
  }
  if (report.lostBlobCount === 0) return output.line('No file has lost data.');

  const paths = typedPaths(report.lostFiles);
  output.line(
    colours.red(
      `${plural(paths.length, 'file has', 'files have')} lost data (${plural(report.lostBlobCount, 'blob')}); ` +
        'reading it fails with EIO:',
    ),
  );
  const shownPaths = listPath === undefined ? paths : paths.slice(0, SHOWN_FILES);
  for (const path of shownPaths) output.line(`  ${path}`);
  if (listPath === undefined) return;
  const list = await createTemporary(listPath, 0o600);
  await list.writeFile(report.lostFiles.map((path) => `/${path}\n`).join(''), 'latin1').finally(() => list.close());
  output.line(`All of them are listed in ${listPath}`);
}

/** A host that has no node yet knows the stores only from the list of hosts. */
async function storesOfHosts(folders: Folders, cluster: string): Promise<string[]> {
  const host = await findHost(folders, cluster);
  const list = host && (await knownHosts(host));
  return list === undefined ? [] : presentHosts(list).map((each) => storeAddress(cluster, each));
}

/** Two clusters on the same stores would free each other's data. */
async function refuseRunning({ name, etcd, own }: FoundCluster): Promise<void> {
  if (own === undefined || own.etcd.endpoints.join() === etcd.endpoints.join()) return;
  const { findRegistry } = await import('../../../cluster/registry/registry.js');
  const registry = await withEtcd({ name, etcd: own.etcd }, findRegistry).catch(ignoreAsUnknown);
  if (registry !== undefined && registry.alive.size > 0) {
    throw new OperatingError('EBUSY', `cluster "${name}" is still running on its earlier etcd`, {
      hint: `Run "ostraka stop ${name}" on these nodes: ${[...registry.alive.keys()].join(', ')}`,
    });
  }
}

/** Restores a cluster whose etcd is lost or was rolled back. */
async function recoverWithoutEtcd(
  context: CommandContext,
  target: FoundCluster,
  disk: readonly string[],
  { yes, force }: { readonly yes: boolean; readonly force: boolean },
): Promise<void> {
  const { folders, output } = context;
  const { name } = target;
  if (target.own === undefined && disk.length === 0) {
    refuse('EINVAL', `this machine does not know the stores of cluster "${name}"`, 'Give them with --disk.');
  }
  const { parseStoreDisks } = await import('../../../pool/members/store-disks.js');
  const { takeLocalLock } = await import('../../../cluster/node/partition/local-lock.js');
  const { planClusterRecovery, recoverCluster } = await import('../../../cluster/node/partition/recover-cluster.js');
  const { unlockSlots } = await import('../../keys/find-key.js');
  const { checkClusterIsLost } = await import('../../../cluster/hosts/lost-cluster.js');
  const disks = parseStoreDisks(disk, []).map(({ address }) => address);
  await withEtcd(target, async (kv) => {
    await refuseRunning(target);
    await using _lock = autoClose(
      await takeLocalLock(folders, name, 'node').catch((thrown: unknown) => {
        if (!(thrown instanceof OperatingError) || thrown.code !== 'EBUSY') throw thrown;
        throw new OperatingError('EBUSY', "this machine's node is running", {
          hint: `Run "ostraka stop ${name}" on every node first.`,
        });
      }),
    );
    const plans = await planClusterRecovery({
      folders,
      name,
      kv,
      disks,
      checkStores: force ? undefined : (found) => checkClusterIsLost(kv, found),
      log: () => undefined,
      progress: stepPrinter(output),
      unlock: async (definition, lists) => {
        if (definition.encryption !== undefined) {
          const { keys } = await unlockSlots(context, definition, lists);
          return keys;
        }
        if (context.keyFile !== undefined) {
          refuse('EINVAL', `a key was given, but cluster "${name}" is not encrypted`);
        }
        return undefined;
      },
    });
    printClusterPlan(output, plans);
    if (!yes) {
      output.result(clusterDocument(name, plans, undefined));
      throw needsConfirmation('This is only the plan.');
    }
    const recovered = await audited(context, name, 'recover', { etcd: target.etcd.endpoints }, async (started) => {
      await started();
      return recoverCluster(plans);
    });
    await printClusterReport(context, name, plans, recovered);
    output.result(clusterDocument(name, plans, recovered));
  });
}

const takenAt = ({ source }: PartitionPlan): string | null =>
  source.checkpoint === undefined ? null : new Date(source.checkpoint.seconds * 1000).toISOString();

function describeSource(plan: PartitionPlan): string {
  const { kind, point } = plan.source;
  const position = `log position ${point.position} of epoch ${point.epoch}`;
  const taken = takenAt(plan);
  if (kind === 'empty') return 'it has no checkpoint, so it will be empty';
  if (kind === 'etcd') return `the log in etcd, at ${position}`;
  if (kind === 'checkpoint') return `the checkpoint of ${taken ?? ''}, at ${position}`;
  const replica = `this machine's replica, at ${position}`;
  return taken === null ? replica : `${replica}, which is newer than the checkpoint of ${taken}`;
}

function printClusterPlan(output: Output, plans: readonly PartitionPlan[]): void {
  const rolledBack = isRollback(plans);
  if (rolledBack) output.line('etcd was rolled back to an older state. The newest state of each partition is:');
  for (const [partition, plan] of plans.entries()) {
    const { missed, forked } = plan.source;
    const { missing, membership } = plan.recovery.found;
    output.line(`Partition ${partition}: ${describeSource(plan)}.`);
    if (forked) {
      output.warning(
        `partition ${partition} has two histories, because it was led again after a rollback or a recovery. ` +
          'The longer one is restored. ' +
          'To list the checkpoints of both afterwards, run: ' +
          `ostraka index import ${plan.recovery.found.definition.name} checkpoint:`,
      );
    }
    if (missed !== undefined) {
      const advice = rolledBack
        ? 'Start it, and wait until "ostraka cluster status" shows it as halted.'
        : 'If there is one, recover on that node.';
      output.warning(
        `partition ${partition} had reached log position ${missed.position} of epoch ${missed.epoch}. ` +
          `A node that holds its replica may have that. ${advice}`,
      );
    }
    for (const reason of plan.source.damaged) output.warning(`partition ${partition}: ${reason}`);
    for (const reason of missing) output.warning(`a store cannot be read: ${reason}`);
    if (missing.length > membership.m) {
      output.warning(`the ${missing.length} missing stores may hold a newer checkpoint of partition ${partition}.`);
    }
  }
  output.line('What may be lost:');
  output.line(
    '  - all changes after these positions: ' +
      'newer objects, locks and users will be missing, and deleted ones will reappear;',
  );
  output.line(
    '  - data that has been freed since then: the affected files are listed at the end, and reading them fails;',
  );
  output.line(`  - ${rolledBack ? 'recent changes to ' : ''}the list of nodes, and the cluster's S3 settings.`);
  if (!rolledBack) {
    output.line('A node that holds a replica may show later positions. Recover on the node with the latest.');
  }
  output.line(
    'Every node must be stopped, and the lost etcd must never be started again. Data that belongs to no file is kept.',
  );
}

const isRollback = (plans: readonly PartitionPlan[]): boolean => plans.some(({ rolledBack }) => rolledBack);

async function printClusterReport(
  context: CommandContext,
  name: string,
  plans: readonly PartitionPlan[],
  recovered: RecoveredCluster,
): Promise<void> {
  const { folders, output } = context;
  for (const [partition, report] of recovered.partitions.entries()) {
    const recovery = plans[partition]?.recovery;
    const pool = recovery?.found.definition.name ?? name;
    output.line();
    output.line(
      `Partition ${partition} has ${plural(report.buckets.length, 'bucket')} and ${plural(report.blobs, 'blob')}.`,
    );
    await printLosses(output, pool, report, listPathOf(folders, pool, recovery?.keys));
  }
  for (const { bucket, partition } of recovered.shadowed) {
    output.warning(
      `bucket "${bucket}" of partition ${partition} is hidden by one of the same name in another partition.`,
    );
  }
  output.line();
  output.line(
    'Until you accept this state, nothing expires, and deleting older data frees no space. ' +
      'To accept it, stop all nodes and run:',
  );
  for (const { recovery } of plans) {
    output.line(`  ostraka recover ${recovery.found.definition.name} --discard-unknown --yes`);
  }
  output.line(output.colours.green(`Cluster "${name}" is restored.`));
  output.warning(
    `public access is blocked, because it may have been before. To allow it, run: ostraka s3 set ${name} --no-block-public-access`,
  );
  if (isRollback(plans)) {
    output.line(
      `Start every node with "ostraka serve ${name}". One that joined after etcd's snapshot must join again.`,
    );
    output.warning('the nodes, the alert receivers and the other S3 settings are those of the snapshot. Check them.');
    return;
  }
  output.line(`Run "ostraka cluster join ${name}" again on every node. A host that runs does so by itself.`);
  output.warning('the other S3 settings, such as the region, have their defaults. Set them with "ostraka s3 enable".');
  output.warning('the cluster has no alert receivers. Repeat "ostraka alert add" and "ostraka snapshot schedule".');
}

function clusterDocument(
  cluster: string,
  plans: readonly PartitionPlan[],
  recovered: RecoveredCluster | undefined,
): unknown {
  const partitions = plans.map((plan, number) => {
    const { kind, point, damaged, missed, forked } = plan.source;
    const { definition, missing } = plan.recovery.found;
    const report = recovered?.partitions[number];
    return {
      number,
      pool: definition.name,
      plan: {
        source: kind,
        checkpointCreated: takenAt(plan),
        position: point.position,
        epoch: point.epoch,
        reachedPosition: (missed ?? point).position,
        forked,
        damaged,
        missingStores: missing,
      },
      result: resultDocument(report),
    };
  });
  return { cluster, rolledBack: isRollback(plans), partitions, hiddenBuckets: recovered?.shadowed ?? [] };
}
