/**
 * Finds the partition to which a path in a cluster's mount leads, by asking the leaders.
 *
 * The mount of NAME.N shows that partition. The mount of NAME shows partition 0 and, in its root, the directory of each
 * bucket of another partition. That directory has the bucket's name, or BUCKET@bucket if partition 0 has an entry of
 * that name.
 */
import type { BucketReport } from '../../admin/buckets/reports.js';
import type { PoolMount } from '../../admin/client/pool-mounts.js';
import type { DaemonClient } from '../../admin/operations.js';
import { PartitionAnswers } from '../../admin/partition-answers.js';
import { refuse } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';
import { CONTROL_NAME } from '../../engine/namespace/api/namespace.js';
import { SNAPSHOTS_NAME } from '../../frontend/fuse/session/snapshot-directory.js';
import { partitionName, partitionSuffix } from '../../pool/config/partition-name.js';
import { type CommandSession, createSession } from './command.js';
import { withPool } from './with-pool.js';

const BUCKET_SUFFIX = '@bucket';
/** The names in `/.ostraka/snapshots/NAME`. */
const SNAPSHOT_DEPTH = 3;

/** Where in a cluster a path lies. */
export interface PathHome {
  readonly cluster: string;
  /** The partition that the mount shows there, followed by the others that hold keys of the same bucket. */
  readonly partitions: readonly number[];
  /** The bucket around the path, if its directory is /BUCKET. Only such a bucket moves between partitions. */
  readonly bucket?: string | undefined;
  /** The path is the root of the cluster's mount, below which every partition has files. */
  readonly isWhole?: boolean;
  /** The root of the cluster's mount does not have the path's first name. */
  readonly isAbsent?: boolean;
}

export interface LocatedPath {
  /** The names from the root of the pool or the partition. */
  readonly names: string[];
  /** Present if the path leads into a mount of a cluster. */
  readonly home?: PathHome | undefined;
}

async function hasRootEntry(first: DaemonClient, name: string): Promise<boolean> {
  const found = await first.request({ verb: 'lock-show', path: `/${name}` }).catch(ignoreAbsent);
  return found !== undefined;
}

/** Returns the directory of a bucket, and its partitions with the primary one first. */
async function findBucket(
  client: DaemonClient,
  name: string,
): Promise<{ path: string; partitions: number[] } | undefined> {
  const bucket = await client.request({ verb: 'bucket-show', name }).catch(ignoreAbsent);
  if (bucket === undefined) return undefined;
  const path = bucket.path ?? refuse('EIO', `the directory of bucket "${name}" cannot be found`);
  const holders = (bucket.ranges ?? []).map(({ partition }) => partition);
  return { path, partitions: [...new Set([bucket.partition ?? 0, ...holders])] };
}

/** @param first a client of partition 0 */
async function locateInTree(first: DaemonClient, cluster: string, top: string, rest: string[]): Promise<LocatedPath> {
  const names = [top, ...rest];
  if (await hasRootEntry(first, top)) {
    const own = await findBucket(first, top);
    if (own?.path !== `/${top}` || !own.partitions.includes(0)) return { names, home: { cluster, partitions: [0] } };
    return { names, home: { cluster, partitions: [...new Set([0, ...own.partitions])], bucket: top } };
  }

  const name = top.endsWith(BUCKET_SUFFIX) ? top.slice(0, -BUCKET_SUFFIX.length) : top;
  const isOffered = name === top || (name !== '' && (await hasRootEntry(first, name)));
  const bucket = isOffered ? await findBucket(first, name) : undefined;
  if (bucket === undefined || bucket.partitions[0] === 0) {
    return { names, home: { cluster, partitions: [0], isAbsent: true } };
  }
  const directory = bucket.path.split('/').filter((each) => each !== '');
  const home = { cluster, partitions: bucket.partitions, bucket: bucket.path === `/${name}` ? name : undefined };
  return { names: [...directory, ...rest], home };
}

/** Converts the names below a mount point. */
export async function locateInMount(
  session: CommandSession,
  { cluster }: PoolMount,
  names: string[],
): Promise<LocatedPath> {
  if (cluster === undefined) return { names };
  const home = { cluster: cluster.name, partitions: [cluster.partition] };
  // The directory of a snapshot shows the same tree.
  const isInSnapshot = names[0] === CONTROL_NAME && names[1] === SNAPSHOTS_NAME && names.length >= SNAPSHOT_DEPTH;
  const above = isInSnapshot ? names.slice(0, SNAPSHOT_DEPTH) : [];
  const [top, ...rest] = names.slice(above.length);
  if (!cluster.isWhole || top === CONTROL_NAME) return { names, home };
  if (top === undefined) return { names, home: { ...home, isWhole: true } };
  const locate = (first: DaemonClient): Promise<LocatedPath> => locateInTree(first, cluster.name, top, rest);
  const located = await withPool(session, cluster.name, session.title, locate);
  return { ...located, names: [...above, ...located.names] };
}

/**
 * Adds the partitions whose snapshots may have the keys of a path's bucket, because the bucket has moved since. These
 * are all but those in which its name stands for something else.
 */
export async function withFormerHomes(session: CommandSession, path: LocatedPath): Promise<LocatedPath> {
  const { home } = path;
  if (home?.bucket === undefined || session.whole === undefined) return path;
  const request = { verb: 'lock-show', path: `/${home.bucket}` } as const;
  const partitions = new Set(home.partitions);
  await withPool(session, home.cluster, session.title, async (node) => {
    for await (const { first } of new PartitionAnswers(node, request)) {
      // A partition that does not answer stays in, so that the command reports it.
      if (first.error !== undefined) partitions.add(first.partition);
    }
  });
  return { ...path, home: { ...home, partitions: [...partitions] } };
}

/** Returns the path of a bucket's directory in the mount of its cluster. */
export async function bucketPathInMount(
  session: CommandSession,
  cluster: string,
  { bucket, partition, path }: BucketReport,
): Promise<string | null> {
  if (partition === 0) return path;
  const isTaken = await withPool(session, cluster, session.title, (first) => hasRootEntry(first, bucket));
  return isTaken ? `/${bucket}${BUCKET_SUFFIX}` : `/${bucket}`;
}

/** Returns the partition that the command line names, or undefined if it names the cluster or no pool. */
function namedPartition({ pool, namesFirstPartition }: CommandSession, cluster: string): number | undefined {
  if (namesFirstPartition === true) return 0;
  return pool === cluster ? undefined : partitionSuffix(pool);
}

/**
 * Returns the partitions in which all the paths lie, or undefined if the paths leave the choice to the command line.
 * @throws OperatingError EXDEV if there is none
 */
function commonHome(session: CommandSession, paths: readonly LocatedPath[]): PathHome | undefined {
  const [first, ...others] = paths.flatMap(({ home }) => {
    const isOpen = home === undefined || (home.isWhole === true && session.whole !== undefined);
    return isOpen ? [] : [home];
  });
  if (first === undefined) return undefined;

  const { cluster } = first;
  let { partitions } = first;
  for (const other of others) {
    const shared = partitions.filter((partition) => other.partitions.includes(partition));
    if (shared.length === 0) {
      const both = `${cluster}.${partitions[0]} and ${cluster}.${other.partitions[0]}`;
      refuse('EXDEV', `the paths are in different partitions, ${both}`, 'Give paths of one partition.');
    }
    partitions = shared;
  }

  const named = namedPartition(session, cluster);
  if (named === undefined) return { cluster, partitions };
  if (!partitions.includes(named)) {
    const holder = `${cluster}.${partitions[0]}`;
    refuse('EXDEV', `the path is in partition ${holder}, not in ${cluster}.${named}`, `Give ${holder} as the pool.`);
  }
  return { cluster, partitions: [named] };
}

/**
 * Returns the session for a request that goes to the one partition in which the paths lie.
 * @throws OperatingError EXDEV if they lie in several, or in another than the command line names
 */
export function choosePartition(session: CommandSession, ...paths: readonly LocatedPath[]): CommandSession {
  const home = commonHome(session, paths);
  if (home === undefined) return session;
  const [partition = 0] = home.partitions;
  const pool = partitionName(home.cluster, partition);
  if (pool === session.pool && session.whole === undefined) return session;
  if (session.pool !== '' && session.whole === undefined) {
    session.output.note(`The path is in partition ${pool}, so the command covers that one.`);
  }
  const namesFirstPartition = partition === 0;
  return createSession({ ...session, pool, namesFirstPartition, whole: undefined, partitions: 'one' });
}

/** Works like `choosePartition`, for `forPartitions`. The output for a whole cluster keeps its form. */
export function limitToPartitions(session: CommandSession, ...paths: readonly LocatedPath[]): CommandSession {
  if (session.whole === undefined) return choosePartition(session, ...paths);
  const home = commonHome(session, paths);
  if (home === undefined || home.partitions.length >= session.whole.partitions) return session;
  return createSession({ ...session, onlyPartitions: home.partitions });
}
