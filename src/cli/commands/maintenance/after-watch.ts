/**
 * What the commands with `--watch` share: they wait for all partitions of a cluster, and end with what the pool now
 * survives (I15).
 */
import { fanOut } from '../../../admin/api/fan-out.js';
import type { AnswerOf, DaemonClient } from '../../../admin/operations.js';
import { must } from '../../../base/assert.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { partitionNames, siblingAddress } from '../../../pool/config/partition-name.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { storesOverlap } from '../../../data/disk/s3/address.js';
import type { StatusReport, DiskReport } from '../../../admin/monitoring/api/status-report.js';
import { survivalSentence } from '../../../admin/monitoring/api/survival-text.js';
import type { CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { refuseFailed, requestJob, watchJob } from '../../shared/watch-job.js';
import { withPool } from '../../shared/with-pool.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const POLL_MS = 500;
/** A count of the largest pools takes minutes. Until it ends, the status errs on the low side. */
const POLLS_MAX = 240;

interface Partition {
  readonly pool: string;
  readonly cluster?: { readonly name: string; readonly partitions: number } | undefined;
}

function otherPartitions({ cluster, pool }: Partition): { partition: number; name: string }[] {
  if (cluster === undefined) return [];
  const all = partitionNames(cluster).map((name, partition) => ({ partition, name }));
  return all.filter(({ name }) => name !== pool);
}

/** A disk, by its number and its path. */
export type Named = Pick<DiskReport, 'number' | 'path'>;

/**
 * Watches the drain of these disks until it ends.
 * @throws OperatingError unless a drain has found the disks empty, in every partition of a cluster
 */
export async function awaitEmpty(
  context: CommandContext,
  client: DaemonClient,
  disks: readonly Named[],
): Promise<void> {
  await watchDrain(context, client, disks);
  const stores = disks.filter(({ path }) => isStoreAddress(path));
  if (stores.length === 0) return;
  await finishInOtherPartitions(
    context,
    await client.request({ verb: 'status' }),
    'drain',
    async (other, partition) => {
      // A store may have another number there.
      const status = await other.request({ verb: 'status' });
      const all = status.disks.filter(({ role, path }) => role === 'data' && isStoreAddress(path));
      const own = stores.flatMap(
        (store) => all.find(({ path }) => storesOverlap(path, siblingAddress(store.path, partition))) ?? [],
      );
      await watchDrain(context, other, own);
    },
  );
}

async function watchDrain({ output }: CommandContext, client: DaemonClient, disks: readonly Named[]): Promise<void> {
  const answer = await watchJob(output, client, 'drain');
  refuseFailed(answer);
  const inUse = disks.find(({ number }) => answer.job.result?.emptyDisks.includes(number) !== true);
  if (inUse !== undefined) {
    throw new OperatingError(
      'ECANCELED',
      `the drain of disk ${inUse.number} has ended before the disk was found empty`,
    );
  }
}

/**
 * Runs a job to its end in the other partitions of a cluster, because each has shards in every store.
 * @throws OperatingError the first failure, once all have ended
 */
export async function finishInOtherPartitions(
  context: CommandContext,
  own: Partition,
  kind: 'heal' | 'drain',
  watch?: (client: DaemonClient, partition: number) => Promise<void>,
): Promise<void> {
  const names = new Map(otherPartitions(own).map(({ partition, name }) => [partition, name]));
  const finish = (partition: number): Promise<void> => {
    const name = must(names.get(partition), 'it is one of the others');
    return withPool(context, name, kind, async (client) => {
      context.output.note(`Waiting for the ${kind} of pool "${name}"…`);
      // A run that ended before the change proves nothing.
      await requestJob(client, kind, 'start');
      if (watch === undefined) refuseFailed(await watchJob(context.output, client, kind));
      else await watch(client, partition);
    });
  };
  const { missing } = await fanOut({ partitions: () => [...names.keys()], order: 'in-turn' }, finish);
  const [first] = missing;
  if (first === undefined) return;
  const [partition, { code, message, hint }] = first;
  refuse(code, `pool "${names.get(partition)}": ${message}`, hint);
}

async function countedStatus({ output }: CommandContext, client: DaemonClient): Promise<StatusReport> {
  let status = await client.request({ verb: 'status' });
  for (let polls = 0; polls < POLLS_MAX && status.survival?.counting === true; polls++) {
    output.progress('count', { message: 'counting where the blobs lie' });
    await systemClock.sleep(POLL_MS);
    status = await client.request({ verb: 'status' });
  }
  output.endProgress();
  return status;
}

/** Returns undefined if no host is failing, because that status asks every partition. */
async function statusWithFailingHosts(client: DaemonClient): Promise<AnswerOf<'status-all'> | undefined> {
  const { hosts } = await client.request({ verb: 'cluster-report' });
  const hasLosses = hosts?.some(({ health }) => health === 'failing') === true;
  return hasLosses ? client.request({ verb: 'status-all' }) : undefined;
}

/** A partition learns only by reading that a store has lost shards, so the cluster's figure may be lower. */
function withLossesOfHosts(status: StatusReport, whole: AnswerOf<'status-all'> | undefined): StatusReport {
  const { cluster, disks_may_fail: own = 0, survival } = status;
  if (!cluster) return status;
  const disks = whole?.partitions[cluster.partition]?.disks_may_fail ?? own;
  if (disks >= own) return status;
  return { ...status, disks_may_fail: disks, survival: survival && { ...survival, zones_may_fail: null } };
}

/**
 * Prints how many more disks the pool can lose. In a cluster, it also names each partition that survives less. It
 * prints nothing for a token that may not read the status.
 */
export async function printSurvival(
  context: CommandContext & Pick<CommandSession, 'part'>,
  client: DaemonClient,
): Promise<void> {
  const { output } = context;
  const counted = output.wantsJson ? undefined : await countedStatus(context, client).catch(ignoreAsUnknown);
  if (counted === undefined) return;
  const others = new Map<string, StatusReport | undefined>();
  for (const { name } of context.part === undefined ? otherPartitions(counted) : []) {
    const counting = withPool(context, name, 'status', (each) => countedStatus(context, each));
    others.set(name, await counting.catch(ignoreAsUnknown));
  }

  const warn = (thrown: unknown): undefined => {
    const { message } = asOperatingError(thrown);
    output.warning(`the next figure may be too high, because the state of the hosts is unknown: ${message}`);
  };
  const whole = counted.cluster ? await statusWithFailingHosts(client).catch(warn) : undefined;
  const own = withLossesOfHosts(counted, whole);
  output.line(survivalSentence(own));
  for (const [pool, status] of others) {
    const other = status && withLossesOfHosts(status, whole);
    // A partition whose figure is unknown is always named.
    const survivesLess = (other?.disks_may_fail ?? -1) < (own.disks_may_fail ?? 0);
    if (survivesLess) output.line(survivalSentence(other ?? { pool }));
  }
}
