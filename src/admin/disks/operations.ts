/** The operations on disks. They change the membership, and start the jobs that must follow. */
import { isAbsolute } from 'node:path';
import * as v from 'valibot';
import { about, count, flag, texts, type Infer, text } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { JobOptions } from '../../engine/durability/jobs/job.js';
import { PRIORITIES, type Priority } from '../../engine/durability/jobs/priority.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import { resolvePlace } from '../../data/disk/places.js';
import { checkZone } from '../../pool/members/store-disks.js';
import { parseGroup } from '../../pool/members/class-disks.js';
import type { MembershipChanger, NewDisk } from '../../pool/members/membership-changer.js';
import { spacePreviewSchema } from '../../pool/offline/space-preview.js';
import type { Pool } from '../../pool/pool.js';
import type { OperationContext } from '../api/operation-context.js';
import { probeDisksNow, memberNamed, requireMembershipChanger } from '../api/members.js';
import { operation, type Parsed } from '../api/operation.js';
import { diskHardwareSchema } from '../monitoring/api/status-report.js';
import { parseSmartType } from '../monitoring/events/smart-types.js';
import { diskFields, outageAnswerSchema, changeOutage } from './outages.js';
import { previewNewDisk } from './preview.js';
import { refuseBareDirectories } from './bare-directories.js';

const diskAnswerSchema = v.object({
  disk: v.object({ ...diskFields, state: v.picklist(['active', 'draining', 'failed']) }),
  gone: about('For a removal: the disk has left the pool. Otherwise it leaves once no blob has a shard on it.', flag),
  warnings: texts,
});
/** The answer to a change of the pool's disks. */
export type DiskAnswer = Infer<typeof diskAnswerSchema>;

const disk = about("The disk's number, its path or a prefix of its id.", text);
const directory = about('An empty directory of the server, or the address of a store.', text);
const group = about('The group of disks, for storage classes.', v.optional(text));
const newDisk = { directory, zone: v.nullish(text, null), group };
const force = v.optional(flag, false);
const changing = { changes: true, route: 'stores', onStore: true } as const;

/**
 * The operator has often just unplugged the old disk, and a drain must not try to copy from it.
 * @throws OperatingError EROFS
 */
async function prepare(context: OperationContext): Promise<MembershipChanger> {
  const members = requireMembershipChanger(context.pool, 'the disks cannot be changed');
  await probeDisksNow(context);
  return members;
}

async function refuseBare({ isServer }: OperationContext, directory: string): Promise<void> {
  if (isServer && !isStoreAddress(directory)) await refuseBareDirectories([directory], 'The pool is unchanged.');
}

export const diskOperations = [
  operation({
    name: 'disk-add',
    summary: 'Add a disk or a witness',
    access: 'console-or-named',
    ...changing,
    request: {
      ...newDisk,
      witness: about('The directory holds a copy of the index, and no shards.', v.optional(flag)),
    },
    answer: diskAnswerSchema,
    audit: { fields: ['directory', 'zone', 'group', 'witness'] },
    async run(context, request) {
      const { pool } = context;
      const members = await prepare(context);
      const added: NewDisk = { ...newDiskOf(request), role: request.witness === true ? 'witness' : 'data' };
      if (added.role === 'witness' && (added.zone !== undefined || added.group !== '')) {
        throw new OperatingError('EINVAL', 'only a data disk can be in a zone or a group');
      }
      await refuseBare(context, added.directory);
      const warnings = await context.checkNewDisk(pool, added);
      const member = await joinAt(pool, added.directory, () => members.add(added));
      // Shards that had no disk to go to can now be rebuilt.
      await startJob(pool, 'heal');
      return answer(pool, member, warnings);
    },
  }),
  // The preview is not a field of disk-add, so that a daemon that does not know it cannot add the disk.
  operation({
    name: 'disk-preview',
    summary: 'Report the usable space that each sensible code would have with one more disk',
    access: 'console-or-named',
    changes: false,
    route: 'stores',
    onStore: true,
    request: newDisk,
    answer: spacePreviewSchema,
    run: ({ pool }, request) => previewNewDisk(pool, newDiskOf(request)),
  }),
  operation({
    name: 'disk-drain',
    summary: 'Start or cancel moving all shards off a disk',
    access: 'console',
    ...changing,
    request: {
      disk,
      on: v.optional(flag, true),
      priority: about('How far the drain gives way to users.', v.optional(v.picklist(PRIORITIES))),
    },
    answer: diskAnswerSchema,
    audit: { fields: ['disk', 'on', 'priority'] },
    async run(context, request) {
      const members = await prepare(context);
      const moved = request.on && isAbsolute(request.disk) ? await members.findAt(request.disk) : undefined;
      const { number } = moved ?? memberNamed(context.pool, request.disk);
      const member = await members.setDraining(number, request.on);
      if (member.role === 'data' && request.on) await startDrain(context, request.priority);
      return answer(context.pool, member);
    },
  }),
  operation({
    name: 'disk-replace',
    summary: 'Replace a disk, and report the new one',
    access: 'console-or-named',
    ...changing,
    request: { disk, directory, force, group },
    answer: diskAnswerSchema,
    audit: { fields: ['disk', 'directory', 'force', 'group'] },
    async run(context, request) {
      const { pool } = context;
      const members = await prepare(context);
      const { number, zone } = memberNamed(pool, request.disk);
      const newGroup = request.group === undefined ? undefined : parseGroup(request.group);
      const added = { directory: normalised(request.directory), zone: undefined, group: newGroup };
      await refuseBare(context, added.directory);
      const warnings = await context.checkNewDisk(pool, { ...added, zone }, number);
      const member = await joinAt(pool, added.directory, () => members.replace(number, added, request.force));
      await startJob(pool, 'heal');
      if (pool.diskSet.membership.members.some(({ state }) => state === 'draining')) await startDrain(context);
      return answer(pool, member, warnings);
    },
  }),
  operation({
    name: 'disk-remove',
    summary: 'Remove a disk permanently',
    access: 'console',
    ...changing,
    request: { disk, force },
    answer: diskAnswerSchema,
    audit: { fields: ['disk', 'force'] },
    async run(context, request) {
      const { pool } = context;
      const members = await prepare(context);
      const found = memberNamed(pool, request.disk);
      // A drain moves only the data that the index knows (I14).
      if (
        pool.namespace.gate.undecided &&
        !request.force &&
        found.role === 'data' &&
        pool.diskSet.disk(found.number) !== undefined
      ) {
        throw new OperatingError(
          'EBUSY',
          `disk ${found.number} may hold data that only the index from before the recovery knew`,
          { hint: 'Accept the recovery with "ostraka recover --discard-unknown" first, or add --force.' },
        );
      }

      const gone = await members.remove(found.number, request.force);
      if (!gone) await startJob(pool, 'heal');
      const member = pool.diskSet.membership.members.find(({ number }) => number === found.number) ?? found;
      return { ...answer(pool, member), gone };
    },
  }),
  operation({
    name: 'disk-clear',
    summary: 'Reset the error count of a disk, or of all disks',
    access: 'console',
    ...changing,
    request: { disk: v.optional(disk) },
    answer: v.object({ disks: v.array(v.object({ ...diskFields, cleared_errors: count })) }),
    audit: { fields: ['disk'] },
    async run({ pool }, request) {
      requireMembershipChanger(pool, 'the error counts cannot be cleared');
      const named = request.disk === undefined ? undefined : memberNamed(pool, request.disk);
      const chosen = pool.diskSet
        .members()
        .filter(({ member }) => named === undefined || member.number === named.number);
      const disks = chosen.map((each) => ({
        ...namesOf(pool, each.member),
        cleared_errors: pool.diskErrors.countOf(each),
      }));
      await pool.diskErrors.clear(chosen);
      return { disks };
    },
  }),
  operation({
    name: 'disk-smart-type',
    summary: "Set the device type with which smartctl reads a disk, and read the disk's SMART state",
    route: 'one',
    onStore: true,
    access: 'named',
    changes: true,
    request: { disk, type: about("`auto`, or smartctl's type of a USB bridge, such as `sat`.", text) },
    answer: v.object({ disk: v.object(diskFields), type: text, hardware: v.nullable(diskHardwareSchema) }),
    audit: { fields: ['disk', 'type'] },
    async run({ pool, events }, request) {
      const type = parseSmartType(request.type);
      requireMembershipChanger(pool, 'the device type cannot be set');
      const member = memberNamed(pool, request.disk);
      if (isStoreAddress(member.directory)) {
        throw new OperatingError('EINVAL', `disk ${member.number} is a store, and has no device`, {
          hint: 'In a cluster, name the host of the device, as in NAME@HOST.',
        });
      }
      const hardware = await events.setSmartType(member, type);
      return { disk: namesOf(pool, member), type: type ?? 'auto', hardware };
    },
  }),
  operation({
    name: 'index-place',
    summary: 'Move the voters to a group of disks',
    route: 'each',
    access: 'token',
    changes: true,
    request: { group: about('A group of disks, or an empty text for all disks.', text) },
    answer: v.object({ group: v.nullable(text), voters: texts }),
    audit: { fields: ['group'] },
    async run(context, request) {
      const { pool } = context;
      const name = parseGroup(request.group);
      if (pool.log.external !== undefined) {
        throw new OperatingError('ENOTSUP', 'a cluster keeps its index in etcd and on its nodes');
      }

      const members = await prepare(context);
      await members.placeIndex(name);
      // From now on, only a backup outlasts the loss of the whole group.
      const failure = await pool.backups.take().then(() => pool.services?.renewal.coverNow(), asOperatingError);
      if (failure !== undefined) {
        throw new OperatingError(
          failure.code,
          `the voters have moved, but the other disks lack an index backup: ${failure.message}`,
        );
      }
      const voters = members.membership.members.filter(({ voter }) => voter);
      return { group: name || null, voters: voters.map((member) => answer(pool, member).disk.path) };
    },
  }),
  operation({
    name: 'offline',
    summary: 'Take a disk offline for planned work, and close its files',
    access: 'console',
    ...changing,
    request: { disk },
    answer: outageAnswerSchema,
    audit: { fields: ['disk'], as: () => 'disk-offline' },
    run: (context, request) => changeOutage(context, request.disk, true),
  }),
  operation({
    name: 'online',
    summary: 'End the planned work on a disk, and try to open it',
    access: 'console',
    ...changing,
    request: { disk },
    answer: outageAnswerSchema,
    audit: { fields: ['disk'], as: () => 'disk-online' },
    run: (context, request) => changeOutage(context, request.disk, false),
  }),
];

function newDiskOf(request: Parsed<typeof newDisk>): { directory: string; zone: string | undefined; group: string } {
  if (request.zone !== null) checkZone(request.zone);
  return {
    directory: normalised(request.directory),
    zone: request.zone ?? undefined,
    group: parseGroup(request.group ?? ''),
  };
}

/** The console sends an address as it was typed. */
function normalised(place: string): string {
  return isStoreAddress(place) ? resolvePlace(place) : place;
}

/** A new disk may be mounted in the place of one that was taken offline. */
function joinAt({ outages }: Pool, directory: string, join: () => Promise<PoolMember>): Promise<PoolMember> {
  return outages?.reusing(directory, join) ?? join();
}

function namesOf(pool: Pool, { number, id, role, voter, directory }: PoolMember): Omit<DiskAnswer['disk'], 'state'> {
  return { number, id, role, voter, path: pool.diskSet.disk(number)?.directory ?? directory };
}

function answer(pool: Pool, member: PoolMember, warnings: readonly string[] = []): DiskAnswer {
  return { disk: { ...namesOf(pool, member), state: member.state }, gone: false, warnings };
}

async function startDrain(context: OperationContext, priority?: Priority): Promise<void> {
  // The probe brings a read-only disk online, so that the drain can copy from it.
  await probeDisksNow(context);
  await startJob(context.pool, 'drain', priority && { priority });
}

/** Starts a job if this daemon has that kind. A run that is in progress continues. */
async function startJob(pool: Pool, kind: string, options?: JobOptions): Promise<void> {
  try {
    await pool.jobs.start(kind, options);
  } catch (error) {
    // The services also start heal and drain whenever there is work for them.
    if (!(error instanceof OperatingError)) throw error;
  }
}
