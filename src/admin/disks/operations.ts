/** Handles the requests of `ostraka disk`: it checks new directories, changes the membership, and starts the jobs that must follow. */
import { systemClock, type Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { Member } from '../../disk/identity/membership.js';
import { checkCandidate, checkZone, fileSystemWarnings } from '../../pool/members/candidates.js';
import type { ControlRequest } from '../control-protocol.js';
import { sharedDeviceWarnings, type PlacedDisk } from '../../pool/members/devices.js';
import { probeDisk } from '../../monitoring/health/probe.js';
import { parseGroup } from '../../pool/members/class-disks.js';
import { findMember, type MembershipChanger } from '../../pool/members/membership-changer.js';
import type { Pool } from '../../pool/pool.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import { resolvePlace } from '../../disk/places.js';
import { isSamePlace, notAStore, refuseOverlap, tryStores } from '../../pool/members/store-disks.js';

export type DiskRequest = Extract<ControlRequest, { verb: `disk-${string}` }>;

/** How long a request waits for the probe of the disks. It proceeds without a disk that hangs. */
const PROBE_LIMIT_MS = 5000;

/** The state of a disk after a request. */
export interface DiskAnswer {
  readonly disk: Pick<Member, 'number' | 'id' | 'role' | 'state' | 'voter'> & { readonly path: string };
  /** For a removal: the disk has left the pool. Otherwise it leaves automatically once no blob has a shard on it. */
  readonly gone: boolean;
  readonly warnings: readonly string[];
}

/** How a new disk joins the pool. */
interface Joining {
  readonly zone: string | undefined;
  /** The number of the disk that it replaces. */
  readonly replaces?: number;
}

/** What a request needs from the machine. The simulation replaces it. */
export interface DiskRequestEnvironment {
  readonly clock: Pick<Clock, 'sleep'>;
  /**
   * Checks a directory that is to become a disk, and resolves with warnings.
   * @throws OperatingError if it is unsuitable
   */
  readonly checkNew: (pool: Pool, directory: string, joining: Joining) => Promise<readonly string[]>;
}

const thisMachine: DiskRequestEnvironment = { clock: systemClock, checkNew };

/** @throws OperatingError as MembershipChanger does; EROFS while the pool is read-only */
export async function handleDiskRequest(pool: Pool, request: DiskRequest, environment = thisMachine): Promise<DiskAnswer> {
  const { members, diskSet } = pool;
  if (members === undefined)
    throw new OperatingError('EROFS', 'the disks cannot be changed while the pool is read-only', {
      hint: pool.readOnlyReason ?? 'It was mounted read-only.',
    });
  // The operator has often just unplugged the old disk, and a drain must not try to copy from it.
  await probeDisksNow(pool, environment.clock);
  if (request.verb === 'disk-add') return add(pool, members, request, environment);
  const found = findMember(diskSet.membership, request.disk, (number) => diskSet.disk(number)?.directory);
  switch (request.verb) {
    case 'disk-drain': {
      const member = await members.setDraining(found.number, request.on);
      if (member.role === 'data' && request.on) await startDrain(pool, environment);
      return answer(pool, member);
    }
    case 'disk-replace': {
      const group = request.group === undefined ? undefined : parseGroup(request.group);
      const directory = normalised(request.directory);
      const warnings = await environment.checkNew(pool, directory, { zone: found.zone, replaces: found.number });
      const member = await joinAt(pool, directory, () =>
        members.replace(found.number, { directory, zone: undefined, group }, request.force),
      );
      await startJob(pool, 'heal');
      if (diskSet.membership.members.some(({ state }) => state === 'draining')) await startDrain(pool, environment);
      return answer(pool, member, warnings);
    }
    case 'disk-remove': {
      // A drain moves only the data that the index knows (I14).
      if (pool.undecided && !request.force && found.role === 'data' && diskSet.disk(found.number) !== undefined)
        throw new OperatingError('EBUSY', `disk ${found.number} may hold data that only the index from before the recovery knew`, {
          hint: 'Accept the recovery with "ostraka recover --discard-unknown" first, or add --force.',
        });
      const gone = await members.remove(found.number, request.force);
      if (!gone) await startJob(pool, 'heal');
      const now = diskSet.membership.members.find(({ number }) => number === found.number);
      return { ...answer(pool, now ?? found), gone };
    }
  }
}

async function add(
  pool: Pool,
  members: MembershipChanger,
  { directory: place, zone, group: given = '' }: Extract<DiskRequest, { verb: 'disk-add' }>,
  environment: DiskRequestEnvironment,
): Promise<DiskAnswer> {
  if (zone !== null) checkZone(zone);
  const [directory, group] = [normalised(place), parseGroup(given)];
  const warnings = await environment.checkNew(pool, directory, { zone: zone ?? undefined });
  const member = await joinAt(pool, directory, () => members.add({ directory, zone: zone ?? undefined, group }));
  // Shards that had no disk to go to can now be rebuilt.
  await startJob(pool, 'heal');
  return answer(pool, member, warnings);
}

/** The console sends an address as it was typed. */
function normalised(place: string): string {
  return isStoreAddress(place) ? resolvePlace(place) : place;
}

/** A new disk may be mounted in the place of one that was taken offline. */
function joinAt({ outages }: Pool, directory: string, join: () => Promise<Member>): Promise<Member> {
  return outages?.reusing(directory, join) ?? join();
}

/** Probes the disks, because a request often comes right after the operator has unplugged or reconnected one. */
export async function probeDisksNow({ diskSet }: Pick<Pool, 'diskSet'>, clock: Pick<Clock, 'sleep'> = systemClock): Promise<void> {
  await Promise.race([diskSet.probeNow(), clock.sleep(PROBE_LIMIT_MS)]);
}

function answer(pool: Pool, { number, id, role, state, voter, directory }: Member, warnings: readonly string[] = []): DiskAnswer {
  return { disk: { number, id, role, state, voter, path: pool.diskSet.disk(number)?.directory ?? directory }, gone: false, warnings };
}

/** @throws OperatingError if the directory is unsuitable */
async function checkNew(pool: Pool, path: string, { zone, replaces }: Joining): Promise<string[]> {
  const members = pool.diskSet.members();
  if (isStoreAddress(path)) {
    // An emptied store may take the place of the disk that it was.
    const places = members.map(({ member, disk }) => ({ place: disk?.directory ?? member.directory, online: disk !== undefined, member }));
    const inUse = places.filter(({ place, online, member }) => online || member.number !== replaces || !isSamePlace(place, path));
    refuseOverlap(
      path,
      inUse.map(({ place }) => place),
    );
  } else if (members.some(({ member }) => member.voter && isStoreAddress(member.directory))) throw notAStore(path);
  const candidate = await checkCandidate(path, 'data');
  const staying = members.filter(({ member }) => member.role === 'data' && member.number !== replaces);
  const others = await Promise.all(
    staying.map(async ({ member, disk }): Promise<PlacedDisk> => {
      const probe = disk && (await probeDisk(disk));
      const fileSystem = probe?.outcome === 'answered' ? probe.capacity.fileSystem : undefined;
      return { directory: disk?.directory ?? member.directory, fileSystem, zone: member.zone };
    }),
  );
  const shared = await sharedDeviceWarnings([...others, { ...candidate, zone }], { involving: candidate.directory });
  return [...fileSystemWarnings([candidate]), ...shared, ...(await tryStores([path]))];
}

async function startDrain(pool: Pool, { clock }: DiskRequestEnvironment): Promise<void> {
  // The probe brings a read-only disk online, so that the drain can copy from it.
  await probeDisksNow(pool, clock);
  await startJob(pool, 'drain');
}

/** Starts a job if this daemon has that kind. A run that is in progress continues. */
async function startJob(pool: Pool, kind: string): Promise<void> {
  try {
    await pool.jobs.start(kind);
  } catch (error) {
    // The services also start heal and drain whenever there is work for them.
    if (!(error instanceof OperatingError)) throw error;
  }
}
