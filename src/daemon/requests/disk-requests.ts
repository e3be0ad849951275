/** What `ostraka disk` asks of the daemon: checks of directories, the change itself, and the jobs that follow from it. */
import { systemClock, type Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { Member } from '../../disk/identity/membership.js';
import { checkCandidate, checkZone, fileSystemWarnings } from '../members/candidates.js';
import type { ControlRequest } from '../control/control-protocol.js';
import { sharedDeviceWarnings, type PlacedDisk } from '../health/devices.js';
import { probeDisk } from '../health/probe.js';
import { findMember, type MembershipChanger } from '../members/membership-changer.js';
import type { Pool } from '../pool/pool.js';

export type DiskRequest = Extract<ControlRequest, { verb: `disk-${string}` }>;

/** A disk that hangs answers no look; what comes next does without it. */
const LOOK_LIMIT_MS = 5000;

/** How a disk stands after a request. */
export interface DiskAnswer {
  readonly disk: Pick<Member, 'number' | 'id' | 'role' | 'state' | 'voter'> & { readonly path: string };
  /** Of a removal: it has left the pool. Otherwise it does so by itself when nothing names it any more. */
  readonly gone: boolean;
  readonly warnings: readonly string[];
}

/** How a new disk joins the pool. */
interface Joining {
  readonly zone: string | undefined;
  /** The number of the disk that it replaces. */
  readonly replaces?: number;
}

/** What is real in a request: this machine, or a simulated one. */
export interface DiskRequestGround {
  readonly clock: Pick<Clock, 'sleep'>;
  /** Looks at a directory that is to become a disk. Resolves with warnings. @throws OperatingError what is wrong with it */
  readonly checkNew: (pool: Pool, directory: string, joining: Joining) => Promise<readonly string[]>;
}

const thisMachine: DiskRequestGround = { clock: systemClock, checkNew };

/** @throws OperatingError as MembershipChanger does; EROFS while the pool is read-only */
export async function handleDiskRequest(pool: Pool, request: DiskRequest, ground = thisMachine): Promise<DiskAnswer> {
  const { members, diskSet } = pool;
  if (members === undefined)
    throw new OperatingError('EROFS', 'the disks of a pool change only while it can be written', {
      hint: pool.readOnlyReason ?? 'It was mounted read-only.',
    });
  // Whoever replaces a disk has often just pulled it out: nothing shall be copied from there.
  await lookAtDisks(pool, ground.clock);
  if (request.verb === 'disk-add') return add(pool, members, request, ground);
  const found = findMember(diskSet.membership, request.disk, (number) => diskSet.disk(number)?.directory);
  switch (request.verb) {
    case 'disk-drain': {
      const member = await members.setDraining(found.number, request.on);
      if (member.role === 'data' && request.on) await startDrain(pool, ground);
      return answer(pool, member);
    }
    case 'disk-replace': {
      const warnings = await ground.checkNew(pool, request.directory, { zone: found.zone, replaces: found.number });
      const member = await members.replace(found.number, { directory: request.directory, zone: undefined }, request.force);
      await startJob(pool, 'heal');
      if (diskSet.membership.members.some(({ state }) => state === 'draining')) await startDrain(pool, ground);
      return answer(pool, member, warnings);
    }
    case 'disk-remove': {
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
  { directory, zone }: Extract<DiskRequest, { verb: 'disk-add' }>,
  ground: DiskRequestGround,
): Promise<DiskAnswer> {
  if (zone !== null) checkZone(zone);
  const warnings = await ground.checkNew(pool, directory, { zone: zone ?? undefined });
  const member = await members.add({ directory, zone: zone ?? undefined });
  // What found no place before finds one now.
  await startJob(pool, 'heal');
  return answer(pool, member, warnings);
}

/** Looks which disks are there now, since whoever asks for something has often just pulled one out, or put one back. */
export async function lookAtDisks({ diskSet }: Pick<Pool, 'diskSet'>, clock: Pick<Clock, 'sleep'> = systemClock): Promise<void> {
  await Promise.race([diskSet.probeNow(), clock.sleep(LOOK_LIMIT_MS)]);
}

function answer(pool: Pool, { number, id, role, state, voter, directory }: Member, warnings: readonly string[] = []): DiskAnswer {
  return { disk: { number, id, role, state, voter, path: pool.diskSet.disk(number)?.directory ?? directory }, gone: false, warnings };
}

/** @throws OperatingError what is wrong with the directory */
async function checkNew(pool: Pool, path: string, { zone, replaces }: Joining): Promise<string[]> {
  const candidate = await checkCandidate(path, 'data');
  const staying = pool.diskSet.members().filter(({ member }) => member.role === 'data' && member.number !== replaces);
  const others = await Promise.all(
    staying.map(async ({ member, disk }): Promise<PlacedDisk> => {
      const probe = disk && (await probeDisk(disk));
      const fileSystem = probe?.outcome === 'answered' ? probe.capacity.fileSystem : undefined;
      return { directory: disk?.directory ?? member.directory, fileSystem, zone: member.zone };
    }),
  );
  const shared = await sharedDeviceWarnings([...others, { ...candidate, zone }], { involving: candidate.directory });
  return [...fileSystemWarnings([candidate]), ...shared];
}

async function startDrain(pool: Pool, { clock }: DiskRequestGround): Promise<void> {
  // One that takes no writes comes in for it, to be copied from.
  await lookAtDisks(pool, clock);
  await startJob(pool, 'drain');
}

/** Starts a job if this daemon has that kind; one that is under way goes on. */
async function startJob(pool: Pool, kind: string): Promise<void> {
  try {
    await pool.jobs.start(kind);
  } catch (error) {
    // Heal and drain start by themselves as well, when there is something for them to do.
    if (!(error instanceof OperatingError)) throw error;
  }
}
