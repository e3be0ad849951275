/** Finds out from its stores alone what a partition consists of, and which checkpoints it has. It only reads. */
import { segmentEpoch } from '../../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import {
  listCheckpointRuns,
  readCheckpointManifest,
  withStore,
  type ConnectStore,
} from '../../log/checkpoint-objects.js';
import { compareStored, type CheckpointManifest, type CheckpointRun, type StoredLogPoint } from '../../log/layout.js';
import { readMarks } from '../../log/mark-objects.js';
import { dataPlaces } from '../../../pool/config/pool-definition.js';
import { withDirectory } from '../../../data/disk/identity/disk-opener.js';
import { compareMemberships } from '../../../data/disk/identity/membership.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import type { Superblock } from '../../../data/disk/identity/superblock.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import { readLineage } from '../../../metadata/quorum/files/lineage-file.js';
import { parseSegmentName, SEGMENT_DIRECTORY } from '../../../data/storage/format/segment-format.js';
import { describePartition, type StoredPartition } from './read-partition.js';

interface SurveyedStore {
  readonly address: string;
  readonly superblock: Superblock;
  readonly manifests: readonly CheckpointManifest[];
  readonly mark: StoredLogPoint | undefined;
  /** The highest epoch of which the store has a trace. */
  readonly epoch: number;
}

/** A partition as its stores describe it, with its checkpoints. */
export interface SurveyedPartition extends StoredPartition {
  /** The superblocks of the stores that could be read, the newest first. */
  readonly superblocks: readonly Superblock[];
  /** The complete runs of all checkpoints. */
  readonly runs: readonly CheckpointRun[];
  /** The latest point that the log is known to have reached. */
  readonly reached: StoredLogPoint | undefined;
  readonly epoch: number;
  /** Describes each store that could not be read. */
  readonly missing: readonly string[];
  readonly missingAddresses: readonly string[];
}

async function surveyStore(connect: ConnectStore, address: string): Promise<SurveyedStore> {
  const { superblock, epochs } = await withDirectory(objectOpener(connect), address, async (directory) => {
    const found = await readSuperblock(directory);
    const { current } = await readLineage(directory, { poolId: found.membership.poolId, voter: found.diskNumber });
    const names = await directory.list(SEGMENT_DIRECTORY);
    const segments = names.map((name) => parseSegmentName(name)).filter((each) => each !== undefined);
    return {
      superblock: found,
      epochs: [found.membership.epoch, current?.record.followed?.epoch ?? 0, ...segments.map(segmentEpoch)],
    };
  });

  const manifests: CheckpointManifest[] = [];
  const { point: mark } = await withStore(connect, address, async (client) => {
    for (const name of await listCheckpointRuns(client)) {
      epochs.push(Number.parseInt(name));
      const manifest = await readCheckpointManifest(client, name).catch(ignoreCodes('ENOENT', 'EBADMSG'));
      if (manifest?.poolId === superblock.membership.poolId) manifests.push(manifest);
    }
    return readMarks(client, superblock.membership.poolId);
  });

  const epoch = epochs.reduce((a, b) => Math.max(a, b), mark?.epoch ?? 0);
  return { address, superblock, manifests, mark, epoch };
}

/**
 * Reads the stores at these addresses, and all others that their superblocks name.
 * @throws OperatingError ENXIO if none can be read; EINVAL if they belong to different pools, or to no cluster
 */
export async function surveyPartition(connect: ConnectStore, addresses: readonly string[]): Promise<SurveyedPartition> {
  const failures = new Map<string, OperatingError>();
  const stores: SurveyedStore[] = [];
  const asked = new Set<string>();
  let next = addresses;
  while (next.length > 0) {
    for (const address of next) asked.add(address);
    const survey = (address: string): Promise<unknown> =>
      surveyStore(connect, address).then(
        (store) => stores.push(store),
        (thrown: unknown) => failures.set(address, asOperatingError(thrown)),
      );
    await Promise.all([...new Set(next)].map(survey));
    stores.sort((a, b) => compareMemberships(b.superblock.membership, a.superblock.membership));
    const named = stores[0]?.superblock.membership.members ?? [];
    next = dataPlaces(named).filter((address) => !asked.has(address));
  }

  for (const failure of failures.values()) {
    if (failure.code === 'ENOTSUP') throw failure;
  }
  const [newest] = stores;
  if (newest === undefined) {
    const reasons = [...failures].map(([address, { message }]) => `${address}: ${message}`).join('; ');
    throw new OperatingError('ENXIO', `no store can be read (${reasons})`, {
      hint: 'Give the addresses of the stores with --disk.',
    });
  }

  const partition = describePartition(newest.superblock);
  const { poolId, members } = partition.membership;
  const other = stores.find(({ superblock }) => superblock.membership.poolId !== poolId);
  if (other !== undefined) {
    throw new OperatingError('EINVAL', `${other.address} and ${newest.address} belong to different pools`);
  }

  const own = stores.filter(({ address }) => members.some(({ directory }) => directory === address));
  const runs = new Map<string, CheckpointRun>();
  for (const { address, manifests } of own) {
    for (const manifest of manifests) {
      const holders = [...(runs.get(manifest.name)?.stores ?? []), address];
      runs.set(manifest.name, { ...manifest, stores: holders, logBytes: 0, durationMs: 0 });
    }
  }

  return {
    ...partition,
    superblocks: stores.map(({ superblock }) => superblock),
    runs: [...runs.values()],
    reached: stores
      .map(({ mark }) => mark)
      .filter((each) => each !== undefined)
      .sort(compareStored)
      .at(-1),
    epoch: Math.max(...stores.map(({ epoch }) => epoch)),
    missingAddresses: members.map(({ directory }) => directory).filter((address) => failures.has(address)),
    missing: members.flatMap(({ directory, state }) => {
      const failure = failures.get(directory);
      return failure === undefined || state === 'failed' ? [] : [`${directory}: ${failure.message}`];
    }),
  };
}
