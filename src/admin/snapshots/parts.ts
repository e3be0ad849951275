/** Finds the part that each partition has of a cluster's snapshot. */
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes, ignoreAsUnknown } from '../../base/expected-errors.js';
import { SUBCODES } from '../../base/subcodes.js';
import { findPathRow } from '../../engine/history/mirrors/tree-states.js';
import { SavedState } from '../../engine/history/snapshots/saved-state.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { ClusterPart } from '../../metadata/index/schema/snapshot-rows.js';
import { timeName } from '../../pool/jobs/snapshot-schedule.js';
import { type PartitionCoverage, fanOut, numbersBelow } from '../api/fan-out.js';
import type { OperationContext, RestOfCluster } from '../api/operation-context.js';
import { type AnyRequest, never, type Partitions, type Plan } from '../api/operation.js';
import type { TaskPage } from '../api/paged-task.js';
import { SNAPSHOT_GAP_MS } from '../limits.js';
import { asFields } from '../monitoring/audit/filter.js';
import { snapshotIdentity, partFinder } from './identity.js';
import type { SnapshotReport } from './reports.js';

export async function createSnapshotPart(
  cluster: Pick<RestOfCluster, 'partitions' | 'mapRevision'>,
  identity: string = newUuid(systemRandom),
): Promise<Omit<ClusterPart, 'hadSplitBuckets'>> {
  return { identity, partitions: cluster.partitions(), bucketMap: await cluster.mapRevision() };
}

/** Whether no other partition had anything at this path: it was a file, or lay in a bucket that was whole. */
export async function holdsWhole(
  { pool, clock }: OperationContext,
  snapshot: Snapshot,
  path: readonly string[],
): Promise<boolean> {
  const state = new SavedState(pool.index, snapshot, clock);
  const row = await findPathRow(state, path).catch(ignoreCodes('ENOTDIR'));
  if (row === undefined || path.length === 0) return false;
  if (!isDirectory(row.mode)) return true;
  const top = await findPathRow(state, path.slice(0, 1));
  const isBucket = top !== undefined && pool.namespace.metadataStore.buckets.get(top.ino) !== undefined;
  return isBucket && snapshot.part?.hadSplitBuckets === false;
}

/** Plans a new snapshot, whose parts all get the same name and identity. */
export function planCreation({ name }: { readonly name?: string | undefined }): Promise<Plan> {
  const fields = {
    name: name ?? timeName(systemClock.now().seconds, never),
    identity: newUuid(systemRandom),
  };
  return Promise.resolve({ fieldsFor: () => fields });
}

function listEverywhere({ count, ask }: Partitions): Promise<PartitionCoverage<SnapshotReport[]>> {
  return fanOut({ partitions: () => numbersBelow(count()), order: 'together' }, async (partition) => {
    const all: SnapshotReport[] = [];
    for (let request: AnyRequest = { verb: 'snapshot-list', sizes: false }; ; request = { verb: 'snapshot-more' }) {
      const { items, done } = (await ask(partition, request)) as TaskPage<SnapshotReport, unknown>;
      all.push(...items);
      if (done) return all;
    }
  });
}

/** Returns the parts by their partitions. */
function partsNamed({ covered }: PartitionCoverage<SnapshotReport[]>, name: string): Map<number, SnapshotReport> {
  const named = [...covered.values()].flat().find((each) => each.name === name);
  const parts = new Map<number, SnapshotReport>();
  for (const [partition, all] of covered) {
    const part = named && partFinder(all)(named);
    if (part !== undefined) parts.set(partition, part);
  }
  return parts;
}

function noSuchSnapshot(name: string): OperatingError {
  return new OperatingError('ENOENT', `there is no snapshot "${name}"`, {
    hint: '"ostraka snapshot list POOL" shows the snapshots.',
    subcode: SUBCODES.notHere,
  });
}

/** Plans the deletion of a snapshot, which concerns the parts that are left. */
export async function planDeletion({ name }: { readonly name: string }, partitions: Partitions): Promise<Plan> {
  const lists = await listEverywhere(partitions);
  const parts = partsNamed(lists, name);
  return {
    fieldsFor(partition) {
      const part = parts.get(partition);
      if (part === undefined) throw lists.missing.get(partition) ?? noSuchSnapshot(name);
      return { name: part.name };
    },
  };
}

/** A move keeps its keys in the source for long enough only if the parts are taken at about the same time. */
function gapsBetween(parts: readonly SnapshotReport[], name: string): string[] {
  const times = parts.map((each) => each.created_at);
  const seconds = Math.max(...times) - Math.min(...times);
  if (seconds * 1000 <= SNAPSHOT_GAP_MS) return [];
  // The command of an earlier release gives each part its own identity too, but takes them together.
  if (new Set(parts.map(snapshotIdentity)).size > 1) {
    return [`separate commands took the parts of "${name}", ${seconds} s apart, so they show different states.`];
  }
  const maps = new Set(parts.map(({ cluster }) => cluster?.bucket_map));
  const mayHaveMoved = maps.size > 1 || maps.has(undefined);
  if (!mayHaveMoved) return [];
  return [
    `the partitions took their parts of "${name}" ${seconds} s apart. If keys moved in between, all parts lack them, and an earlier snapshot has them.`,
  ];
}

interface Reading {
  readonly name: string;
  readonly path?: readonly string[];
  readonly escaped?: boolean | undefined;
}

async function isInOnePart(
  { ask }: Partitions,
  parts: ReadonlyMap<number, SnapshotReport>,
  { path = [], escaped }: Reading,
): Promise<boolean> {
  if (path.length === 0) return false;
  const holds = (partition: number): Promise<unknown> =>
    ask(partition, { verb: 'snapshot-holds', name: parts.get(partition)?.name, path, escaped });
  const { covered } = await fanOut({ partitions: () => [...parts.keys()], order: 'together' }, holds);
  return [...covered.values()].some((answer) => asFields(answer).whole === true);
}

/** Whether a partition is older than the snapshot. One of an earlier release does not say how many there were. */
async function existedAt(
  { ask }: Partitions,
  partition: number,
  { cluster, created_at: time }: SnapshotReport,
): Promise<boolean> {
  if (cluster !== undefined) return partition < cluster.partitions;
  const answer = await ask(partition, { verb: 'snapshot-at', time }).catch(ignoreAsUnknown);
  return asFields(answer).existed !== false;
}

interface ReadingPlan extends Plan {
  /** Why these partitions cannot give a part that is needed. */
  readonly lacking: ReadonlyMap<number, OperatingError>;
}

/** Plans a request that reads a snapshot. The request needs every part that may have had files at its path. */
export async function planReading(reading: Reading, partitions: Partitions): Promise<ReadingPlan> {
  const { name } = reading;
  const lists = await listEverywhere(partitions);
  const parts = partsNamed(lists, name);
  const named = [...parts.values()].find((each) => each.name === name);
  const needsOthers = !(await isInOnePart(partitions, parts, reading));
  const lacking = new Map<number, OperatingError>();
  for (const partition of numbersBelow(partitions.count())) {
    // A new partition's schedule takes a snapshot at once, which is no part of an earlier one in the same hour.
    const isNewer = partition >= (named?.cluster?.partitions ?? Infinity);
    if (isNewer && parts.get(partition)?.name !== name) parts.delete(partition);
    if (parts.has(partition) || !needsOthers) continue;
    const isNeeded = named === undefined ? lists.missing.has(partition) : await existedAt(partitions, partition, named);
    if (isNeeded) lacking.set(partition, lists.missing.get(partition) ?? missingPart(name));
  }
  return {
    lacking,
    gaps: needsOthers ? gapsBetween([...parts.values()], name) : [],
    fieldsFor(partition) {
      const part = parts.get(partition);
      if (part === undefined) throw lacking.get(partition) ?? noSuchSnapshot(name);
      return { name: part.name };
    },
  };
}

/** Plans a request that holds a snapshot. A hold that lacks a part protects only some of the files. */
export async function planHold({ name }: { readonly name: string }, partitions: Partitions): Promise<Plan> {
  const { fieldsFor } = await planReading({ name }, partitions);
  return { fieldsFor };
}

/**
 * Plans a rollback, which gives each partition the name of its own part of the snapshot.
 * @throws OperatingError if a part is lacking, because the rollback of the others would mix two states
 */
export async function planRollback(reading: Reading, partitions: Partitions): Promise<Plan> {
  const plan = await planReading(reading, partitions);
  const [first] = plan.lacking;
  if (first !== undefined) {
    const [partition, { code, message, hint }] = first;
    refuse(code, `nothing was rolled back, because of partition ${partition}: ${message}`, hint);
  }
  const identity = newUuid(systemRandom);
  return { ...plan, fieldsFor: (partition) => ({ ...plan.fieldsFor(partition), identity }) };
}

function missingPart(name: string): OperatingError {
  return new OperatingError('ENODATA', `this partition has no snapshot "${name}", so its files are left out`, {
    hint: 'Name the partition, such as NAME.1, with one of its own snapshots. "ostraka snapshot list" shows them.',
  });
}

/** Plans a diff, which gives each partition the names of its own parts of the snapshots. */
export async function planDiff(
  { from, to }: { readonly from: string; readonly to?: string | undefined },
  partitions: Partitions,
): Promise<Plan> {
  const earlier = await planReading({ name: from }, partitions);
  const later = to === undefined ? undefined : await planReading({ name: to }, partitions);
  return {
    gaps: [earlier, later].flatMap((plan) => plan?.gaps ?? []),
    fieldsFor: (partition) => ({ from: earlier.fieldsFor(partition).name, to: later?.fieldsFor(partition).name }),
  };
}
