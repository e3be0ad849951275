/** Builds the status of a pool that no daemon has open, from the superblocks and the file systems of its disks. */
import { OperatingError } from '../../../base/errors.js';
import { parseCode } from '../../../base/values/code.js';
import { isBeingDestroyed } from '../../../pool/config/destroy-record.js';
import type { Folders } from '../../../pool/config/folders.js';
import { following, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import type { PoolMember } from '../../../data/disk/identity/membership.js';
import { isEncryptedPool } from '../../../data/disk/identity/superblock.js';
import { placeOpener } from '../../../data/disk/places.js';
import { sharedDeviceWarnings, type PlacedDisk } from '../../../pool/members/devices.js';
import { indexRisks } from '../../../pool/members/index-risks.js';
import { inspectDisks, newestMembership, type Inspected } from '../../../pool/members/inspect.js';
import { PlannedOutages, takenOffline } from '../../../pool/members/planned-outages.js';
import { findForeignDisks } from '../../../pool/pool-disks.js';
import { votersNeeded } from '../../../metadata/quorum/change-membership.js';
import { s3Report, consoleReport } from '../api/server-report.js';
import { shownState, type DiskReport, type StatusReport, type VoterReport, withOutage } from '../api/status-report.js';
import { readEventState } from '../events/event-store.js';
import { identifyDevice, remembering, withHardware } from '../events/hardware.js';
import { fileSystemState } from '../health/probe.js';
import { deriveHealth, type DiskFacts } from '../health/verdict.js';
import { withUnusableSpace } from './unusable-space.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

type Inspections = Map<string, Inspected | OperatingError>;

interface ExaminedDisk extends DiskFacts, PlacedDisk {
  readonly report: DiskReport;
}

/**
 * Returns the status of a pool that no daemon has open.
 * @param deadMount the mount point that a dead daemon left behind, if any
 */
export async function reportClosedPool(
  folders: Folders,
  known: PoolDefinition,
  deadMount: string | undefined,
): Promise<StatusReport> {
  const outages = await PlannedOutages.load(folders, known);
  // The directories that are already in the map are not touched.
  const untouched = known.members.filter(({ directory }) => outages.covers(directory));
  const inspections: Inspections = new Map(untouched.map(({ directory }) => [directory, takenOffline(directory)]));
  const membership = newestMembership(await inspectMembers(known, inspections));
  // Another machine may have added or removed disks since the definition was written.
  const definition = membership === undefined ? known : following(known, membership);
  const found = await inspectMembers(definition, inspections);
  const examined = await Promise.all(
    definition.members.map((member) =>
      examine(
        {
          state: 'active',
          voter: false,
          zone: undefined,
          ...membership?.members.find(({ id }) => id === member.id),
          ...member,
        },
        found.find(({ superblock }) => superblock.diskId === member.id && !outages.has(member.id)),
        inspections.get(member.directory),
      ).then((disk) => withOutage(disk, outages)),
    ),
  );
  const disks = await describeDevices(folders, known, examined);
  const voters = disks.filter(({ voter }) => voter).map(voterReport);
  const state = await fileSystemState(folders.state);
  const { health, problems } = deriveHealth({
    code: parseCode(definition.code),
    classes: found.some(({ superblock }) => superblock.features?.includes('classes')) ? 'unknown' : undefined,
    disks: examined,
    voters,
    votersNeeded: membership === undefined ? 0 : votersNeeded(membership),
    stateFolder: state && { ...state, path: folders.state },
    deadMount,
    destroyed: await isBeingDestroyed(folders, known),
    open: undefined,
  });
  return {
    pool: definition.name,
    pool_id: definition.poolId,
    state: deadMount === undefined ? 'unmounted' : 'dead',
    health,
    problems,
    ...withUnusableSpace(
      await sharedDeviceWarnings(examined.filter(({ report }) => report.role === 'data')),
      examined,
      found.some(({ superblock }) => superblock.features?.includes('classes')) ? undefined : membership,
    ),
    messages: [...problems.map(({ message }) => message), ...(membership === undefined ? [] : indexRisks(membership))],
    code: definition.code,
    encrypted: definition.encryption !== undefined || found.some(({ superblock }) => isEncryptedPool(superblock)),
    mountpoint: deadMount ?? null,
    work: null,
    disks,
    voters,
    usable_bytes: 0,
    used_bytes: 0,
    free_bytes: 0,
    compression: null,
    space: null,
    dedup: null,
    endangered_blobs: 0,
    last_count: null,
    troubles: [],
    jobs: [],
    objects: 0,
    log: null,
    daemon_pid: null,
    front_end: null,
    s3: s3Report(definition.s3),
    console: consoleReport(definition.console),
    audit: null,
    snapshots: null,
    classes: null,
    index: null,
    awaiting_conversion: null,
  };
}

/** The SMART state, and the device of a missing disk, are those that the last daemon saw. */
async function describeDevices(
  folders: Folders,
  pool: PoolDefinition,
  disks: readonly ExaminedDisk[],
): Promise<DiskReport[]> {
  const state = await readEventState(folders, pool).catch(ignoreAsUnknown);
  return Promise.all(
    disks.map(async ({ report, fileSystem }) => {
      const earlier = state?.hardware[report.id];
      const found = fileSystem === undefined ? undefined : await identifyDevice(fileSystem);
      return withHardware(report, found === undefined ? earlier : remembering(found, earlier));
    }),
  );
}

/**
 * Inspects the members' directories that are not in `inspections` yet, and returns all disks of this pool's own history
 * found so far.
 */
async function inspectMembers({ members, poolId }: PoolDefinition, inspections: Inspections): Promise<Inspected[]> {
  const directories = members.map(({ directory }) => directory).filter((directory) => !inspections.has(directory));
  for (const [index, result] of (await inspectDisks(directories)).entries()) {
    inspections.set(directories[index] ?? '', result);
  }
  const readable = [...inspections.values()].flatMap((result) =>
    result instanceof OperatingError ? [] : [result.directory],
  );
  if (directories.length > 0) {
    for (const [directory, refusal] of await findForeignDisks(placeOpener(), poolId, readable)) {
      inspections.set(directory, refusal);
    }
  }
  return [...inspections.values()].filter(
    (result): result is Inspected =>
      !(result instanceof OperatingError) && result.superblock.membership.poolId === poolId,
  );
}

/** @param inPlace what is at the member's own directory; `disk` may have been found at another member's */
async function examine(
  member: PoolMember,
  disk: Inspected | undefined,
  inPlace: Inspected | OperatingError | undefined,
): Promise<ExaminedDisk> {
  const { directory, id, number, role, zone, voter } = member;
  const fileSystem = disk && (await fileSystemState(disk.directory));
  const { totalBytes = 0, freeBytes = 0 } = disk?.capacity ?? {};
  let reason: string | null = null;
  if (disk === undefined) {
    reason =
      inPlace instanceof OperatingError ? (inPlace.brief ?? inPlace.message) : 'its directory holds a different disk';
  }
  const report: DiskReport = {
    path: directory,
    id,
    number,
    role,
    zone: zone ?? null,
    state: shownState(disk === undefined ? 'offline' : 'online', member.state, false),
    present: disk !== undefined,
    reason,
    voter,
    size_bytes: totalBytes,
    used_bytes: totalBytes - freeBytes,
    free_bytes: freeBytes,
    free_inodes: fileSystem?.freeInodes ?? null,
    shards: null,
    shard_bytes: null,
    reserve_bytes: 0,
    other_bytes: null,
    level: null,
    counted_at: null,
    errors: 0,
  };
  const readOnly = fileSystem?.readOnly === true;
  return {
    report,
    readOnly,
    unanswered: undefined,
    emptied: false,
    directory,
    zone,
    fileSystem: disk?.capacity.fileSystem,
  };
}

function voterReport({ path, present }: DiskReport): VoterReport {
  return { path, state: present ? 'unknown' : 'absent', reason: null, synced_position: 0, replica_position: 0 };
}
