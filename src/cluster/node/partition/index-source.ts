/**
 * Finds the newest index of a partition for a recovery: in the stores, in this machine's replica, or in an etcd that
 * was rolled back.
 */
import { systemClock } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { catchUp } from '../../log/catch-up.js';
import type { ConnectStore } from '../../log/checkpoint-objects.js';
import { compareStored, logPoint, type CheckpointRun, type StoredLogPoint } from '../../log/layout.js';
import { applyIncrements, continuesReplica, type RestorableReplica } from '../../log/restore.js';
import type { SeenLogPoint } from '../../log/rollback-check.js';
import { findRunChains, type Chain } from '../../log/run-chains.js';
import { verifyCheckpointRun, type CheckpointRunAccess } from '../../log/run-rows.js';
import { compareAdvance, originLogPoint } from '../../../metadata/quorum/api/log-point.js';
import type { LogPoint } from '../../../metadata/quorum/api/state-machine.js';
import type { RecoveryOptions } from '../../../pool/offline/recover-pool.js';
import { EPOCHS_AWAY } from '../../../pool/offline/recovery-disks.js';
import { checkKeys } from '../../../pool/key-check.js';
import { createPartitionCiphers, openPartitionReplica, openSeenPoint, type PartitionOnNode } from './follow.js';
import { takeLocalLock } from './local-lock.js';
import type { SurveyedPartition } from './survey-stores.js';

/** What the recovery of one partition works with. `found` is what its stores hold. */
export interface PartitionRecovery
  extends Pick<PartitionOnNode, 'folders' | 'kv' | 'keys' | 'log'>, Pick<RecoveryOptions, 'progress'> {
  readonly found: SurveyedPartition;
  readonly connect: ConnectStore;
}

/** Where a partition's index comes from. */
export interface IndexSource {
  /**
   * `replica` is this machine's working replica, and `etcd` the same after it has received the log of an etcd that was
   * rolled back. `empty` means that the partition has never had a checkpoint.
   */
  readonly kind: 'checkpoint' | 'replica' | 'etcd' | 'empty';
  readonly point: LogPoint;
  /** The newest intact checkpoint. */
  readonly checkpoint: Chain | undefined;
  /** Describes the newer checkpoints, and a newer replica, that are damaged. */
  readonly damaged: readonly string[];
  /** A later point that the log is known to have reached. Another node's replica may have it. */
  readonly missed: LogPoint | undefined;
  /** The log continued after the rollback, so there are two histories. The source is the end of the longer one. */
  readonly forked: boolean;
}

/** What an etcd that was rolled back still has of the log. */
export interface RolledBackLog {
  readonly head: LogPoint;
  readonly forked: boolean;
}

/** Positive if `a` is the better source. */
type Ranking = (a: LogPoint, b: LogPoint) => number;

/**
 * Of two histories, the one with the later epoch may have only just begun. States from before an earlier recovery
 * belong to neither.
 */
function rankingFor(log: RolledBackLog | undefined): Ranking {
  if (log?.forked !== true) return compareAdvance;
  const length = ({ epoch, position }: LogPoint): number => (epoch > log.head.epoch - EPOCHS_AWAY ? position : 0);
  return (a, b) => length(a) - length(b) || compareAdvance(a, b);
}

/**
 * Returns the end of a history that went on after the last recovery, which therefore ran beside the living cluster. The
 * epoch of such a recovery does not show that its state is the newer one.
 */
function outlivedRecovery(runs: readonly CheckpointRun[]): LogPoint | undefined {
  const lastEpoch = Math.max(...runs.map(({ point }) => point.epoch));
  // A recovery skips EPOCHS_AWAY epochs, and the earlier history may have used some of them since.
  const isRecovered = ({ point }: CheckpointRun): boolean => point.epoch > lastEpoch - EPOCHS_AWAY / 2;
  const recoveredAt = Math.min(...runs.filter(isRecovered).map(({ seconds }) => seconds));
  const later = runs.filter((run) => !isRecovered(run) && run.seconds > recoveredAt);
  const ends = later.map(({ point }) => logPoint(point));
  return ends.sort(compareAdvance).at(-1);
}

/** The recovery has dealt with what this node has seen. */
const NOTHING_SEEN: SeenLogPoint = { point: undefined, raise: () => undefined, saved: () => Promise.resolve() };

/** Returns the latest point that the stores or this machine know to have been durable. */
export async function reachedPoint({
  found,
  folders,
  log,
}: Pick<PartitionRecovery, 'found' | 'folders' | 'log'>): Promise<StoredLogPoint | undefined> {
  const seen = await openSeenPoint({ folders, log, definition: found.definition });
  const points = [found.reached, seen.point].filter((point) => point !== undefined);
  return points.sort(compareStored).at(-1);
}

/**
 * Finds the newest intact index.
 * @throws OperatingError EIO if there is none, although the partition has or may have a checkpoint
 */
export async function chooseSource(
  options: PartitionRecovery,
  inEtcd: RolledBackLog | undefined,
): Promise<IndexSource> {
  const outlived = outlivedRecovery(options.found.runs);
  const log = outlived === undefined ? inEtcd : { head: inEtcd?.head ?? outlived, forked: true };
  const source = await newestSource(options, log);
  const rank = rankingFor(log);
  const known = await reachedPoint(options);
  const reached: LogPoint[] = [];
  if (known !== undefined) reached.push(logPoint(known));
  if (log !== undefined) reached.push(log.head);
  const latest = reached.sort(rank).at(-1);
  return {
    ...source,
    forked: log?.forked === true,
    missed: latest !== undefined && rank(latest, source.point) > 0 ? latest : undefined,
  };
}

function accessOf({ found, keys, connect }: PartitionRecovery): CheckpointRunAccess {
  return { poolId: found.definition.poolId, connect, ciphers: createPartitionCiphers(keys), clock: systemClock };
}

/** Reads the runs of the best chain. If a run is damaged, it drops that run and chooses a chain again. */
async function bestIntactChain(
  options: PartitionRecovery,
  rank: Ranking,
  damaged: string[],
  chains: (runs: CheckpointRun[]) => Chain[] = findRunChains,
): Promise<Chain | undefined> {
  const usable = new Set(options.found.runs);
  const verified = new Set<CheckpointRun>();
  for (;;) {
    const [best] = chains([...usable]).sort((a, b) => rank(logPoint(b.point), logPoint(a.point)));
    const run = best?.runs.find((each) => !verified.has(each));
    if (run === undefined) {
      const stray = [...usable].find(
        ({ point }) => best === undefined || rank(logPoint(point), logPoint(best.point)) > 0,
      );
      if (stray !== undefined) damaged.push(`checkpoint ${stray.name} continues one that no store has intact`);
      return best;
    }

    try {
      await verifyCheckpointRun(accessOf(options), run);
      verified.add(run);
    } catch (thrown) {
      damaged.push(asOperatingError(thrown).message);
      usable.delete(run);
    }
  }
}

async function newestSource(
  options: PartitionRecovery,
  log: RolledBackLog | undefined,
): Promise<Omit<IndexSource, 'missed' | 'forked'>> {
  const { found, keys } = options;
  checkKeys(found.definition, found.superblocks, keys);
  const damaged: string[] = [];
  const checkpoint = await bestIntactChain(options, rankingFor(log), damaged);
  const point = checkpoint === undefined ? originLogPoint : logPoint(checkpoint.point);
  const newer = await newerReplica(options, point, log, damaged);
  if (newer !== undefined) return { ...newer, checkpoint, damaged };
  if (checkpoint !== undefined) return { kind: 'checkpoint', point, checkpoint, damaged };

  const obstacles = [...damaged, ...found.missing];
  if (obstacles.length === 0 || found.epoch === 0) return { kind: 'empty', point, checkpoint, damaged };
  throw new OperatingError(
    'EIO',
    `partition ${found.place.partition} has no usable checkpoint (${obstacles.join('; ')})`,
    {
      hint: 'Bring back its stores, or run the command on a node that has a replica of it.',
    },
  );
}

/** Every leader began with all durable entries, so a replica that is further than a checkpoint continues it. */
async function newerReplica(
  options: PartitionRecovery,
  baseline: LogPoint,
  log: RolledBackLog | undefined,
  damaged: string[],
): Promise<Pick<IndexSource, 'kind' | 'point'> | undefined> {
  const { definition } = options.found;
  const rank = rankingFor(log);
  await using _lock = autoClose(await takeLocalLock(options.folders, definition.name, 'replica'));
  await using replica = autoClose(await openPartitionReplica({ ...options, definition }, () => undefined));
  await advanceReplica(options, replica, baseline, log);
  const rivals = [baseline, replica.point ?? originLogPoint];
  const isLogAhead = log !== undefined && rivals.every((other) => rank(log.head, other) > 0);
  const hasAppliedLog = isLogAhead && (await applyLog(options, replica, damaged));
  const kind = hasAppliedLog ? 'etcd' : 'replica';

  const { point } = replica;
  if (point === undefined || point.epoch === 0 || rank(point, baseline) <= 0) return undefined;
  const damage = await replica.verify(() => Promise.resolve());
  if (damage === undefined) return { kind, point };
  damaged.push(`this machine's replica is damaged: ${damage}`);
  return undefined;
}

/**
 * The replica can stand in for runs that are lost. This applies the intact increments after it, if they lead further
 * than `baseline`.
 */
async function advanceReplica(
  options: PartitionRecovery,
  replica: RestorableReplica,
  baseline: LogPoint,
  log: RolledBackLog | undefined,
): Promise<void> {
  const { point } = replica;
  const { found } = options;
  const rank = rankingFor(log);
  if (point === undefined) return;

  const isFirst = (run: CheckpointRun): boolean => continuesReplica(run, point, log?.forked === true);
  // A replica with a part of an increment is consistent again only at the end of that one, which may be any that fits.
  const isPartial = point.epoch === 0;
  if (isPartial && found.missing.length > found.membership.m) return;
  let positionMin = 0;
  if (isPartial) {
    const ends = found.runs.filter(isFirst).map((run) => run.point.position);
    positionMin = Math.max(...ends);
  }

  const isUseful = ({ point: end }: Chain): boolean => end.position >= positionMin && rank(logPoint(end), baseline) > 0;
  const chain = await bestIntactChain(options, rank, [], (runs) => findRunChains(runs, isFirst).filter(isUseful));
  if (chain !== undefined) {
    await applyIncrements({ ...accessOf(options), replica, log: options.log }, chain.runs, point);
  }
}

/** Brings the replica up to the head of the log in etcd, and returns whether that succeeded. */
async function applyLog(
  { found, kv, keys, connect, log }: PartitionRecovery,
  replica: RestorableReplica,
  damaged: string[],
): Promise<boolean> {
  const source = { kv, partition: found.place.partition, poolId: found.definition.poolId, seen: NOTHING_SEEN };
  try {
    await catchUp({ ...source, replica, connect, log, ciphers: createPartitionCiphers(keys), clock: systemClock });
    return true;
  } catch (thrown) {
    damaged.push(`the log in etcd cannot be used: ${asOperatingError(thrown).message}`);
    return false;
  }
}
