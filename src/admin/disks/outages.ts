/**
 * Takes a disk offline for planned work, and brings it back. pool/members/planned-outages.ts keeps the disks offline.
 */
import { readdir, readlink, realpath } from 'node:fs/promises';
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { systemClock } from '../../base/async/clock.js';
import { flag, about, text, texts, type Infer } from '../../base/data/schemas.js';
import { OperatingError, orElse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { parseCode } from '../../base/values/code.js';
import { takesWrites, type SetMember } from '../../data/disk/disk-set.js';
import { diskReportSchema } from '../monitoring/api/status-report.js';
import { reportPool } from '../monitoring/status/pool-report.js';
import { leftText, remaindersWithout } from '../../pool/members/class-disks.js';
import { blobsThatNeed } from '../../pool/members/disk-use.js';
import { takenOffline, type PlannedOutages } from '../../pool/members/planned-outages.js';
import type { Pool } from '../../pool/pool.js';
import { votersNeeded } from '../../metadata/quorum/change-membership.js';
import type { OperationContext } from '../api/operation-context.js';
import { memberNamed, probeDisksNow, requireMembershipChanger } from '../api/members.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * How long to wait for the calls in flight on a disk to end, and for its files to be closed. A stalled call fails
 * within this time.
 */
const CLOSE_LIMIT_MS = 35_000;
const CLOSE_POLL_MS = 20;

/** The fields that identify a disk in an answer. */
export const diskFields = v.pick(diskReportSchema, ['number', 'id', 'role', 'voter', 'path']).entries;

/** The answer to a request that takes a disk offline or brings it back. */
export const outageAnswerSchema = v.object({
  disk: v.object({
    ...diskFields,
    present: flag,
    taken_offline: flag,
    reason: about('Why it is not present.', v.nullable(text)),
  }),
  changed: about('False if the disk was in that state already.', flag),
  heals: about('Whether this daemon can run heal, which a read-only one cannot.', flag),
  warnings: texts,
});
export type OutageAnswer = Infer<typeof outageAnswerSchema>;

/**
 * Takes a disk offline, or brings it back.
 * @throws OperatingError EBUSY if the pool needs the disk; EROFS if it is to go offline while the pool is read-only
 */
export async function changeOutage(context: OperationContext, name: string, offline: boolean): Promise<OutageAnswer> {
  const { pool } = context;
  const { diskSet } = pool;
  if (pool.log.external !== undefined) {
    throw new OperatingError('ENOTSUP', 'the stores of a cluster are not taken offline or online by a command', {
      hint:
        'Stop or start the store itself. The cluster works without it. ' +
        'One that was declared failed needs "ostraka disk drain".',
    });
  }

  const outages = must(pool.outages, 'a pool that takes requests is on a real machine');
  const { number, id, role, voter, directory } = memberNamed(pool, name);
  const before = { path: diskSet.disk(number)?.directory ?? directory, offline: outages.has(id) };
  const warnings = offline ? await takeOffline(context, outages, number) : [];
  // The background services start heal when the disk has returned.
  if (!offline) await outages.remove(id).then(() => probeDisksNow(context));

  const { disk, reason } = memberNumbered(pool, number);
  const state = { present: disk !== undefined, taken_offline: outages.has(id), reason: reason?.message ?? null };
  return {
    disk: { number, id, role, voter, path: disk?.directory ?? before.path, ...state },
    changed: before.offline !== outages.has(id),
    heals: pool.services !== undefined,
    warnings,
  };
}

function memberNumbered({ diskSet }: Pool, number: number): SetMember {
  const found = diskSet.members().find(({ member }) => member.number === number);
  if (found === undefined) throw new OperatingError('ENOENT', `disk ${number} has just left the pool`);
  return found;
}

async function takeOffline(context: OperationContext, outages: PlannedOutages, number: number): Promise<string[]> {
  const { pool } = context;
  const { diskSet } = pool;
  if (outages.has(memberNumbered(pool, number).member.id)) return [];
  const members = requireMembershipChanger(
    pool,
    'a disk cannot be taken offline',
    'It was mounted read-only. Unmount it first.',
  );
  await probeDisksNow(context);

  const open = diskSet.disk(number)?.directory;
  const realPath = open === undefined ? undefined : await realpath(open).catch(ignoreAsUnknown);
  await members.exclusively(async () => {
    refuseNeededForWrites(pool, number);
    await refuseNeededForReads(pool, number);
    // A voter may have fallen behind while the blobs were counted.
    refuseNeededForWrites(pool, number);
    const { member, disk } = memberNumbered(pool, number);
    const directory = disk?.directory ?? member.directory;
    await outages.add(member.id, directory);
    diskSet.reportFailure(number, takenOffline(directory));
  });
  // The probe ends an attempt to open the disk that was already running.
  await probeDisksNow(context);

  const closed = realPath === undefined || (await becomesUnused(realPath));
  const warnings = await exposureWarnings(pool);
  if (!closed) {
    warnings.unshift(
      `disk ${number} does not answer, so some of its files are still open. Its file system may be busy until it does.`,
    );
  }
  return warnings;
}

/** Names the classes with parity that survive no further loss, according to the status. */
async function exposureWarnings(pool: Pool): Promise<string[]> {
  const { classes } = await reportPool({
    pool,
    name: pool.diskSet.membership.poolName,
    mountpoint: undefined,
    readOnly: false,
  });
  const exposed = (classes ?? []).filter(({ code, survives_now: survives }) => survives === 0 && parseCode(code).m > 0);
  const where = (name: string): string => (pool.namespace.classes.defined.areUsed ? ` in the class ${name}` : '');
  return exposed.map(({ name }) => `no redundancy is left${where(name)} until a disk is back online.`);
}

/** The writable data disks, apart from this one. */
function otherDisks({ diskSet }: Pool, number: number): SetMember[] {
  return diskSet
    .members()
    .filter(
      (each) =>
        each.member.number !== number &&
        each.member.role === 'data' &&
        each.member.state !== 'failed' &&
        takesWrites(each),
    );
}

function needed(number: number, why: string): OperatingError {
  return new OperatingError('EBUSY', `disk ${number} cannot be taken offline: ${why}`, {
    hint:
      'Bring back the other disks and let heal finish ("ostraka status" shows both), ' +
      'or unmount the pool for the work.',
  });
}

function refuseNeededForWrites(pool: Pool, number: number): void {
  const { membership } = pool.diskSet;
  const { role, state, voter } = memberNumbered(pool, number).member;
  if (state === 'failed') throw new OperatingError('EINVAL', `disk ${number} was declared failed, and is not in use`);
  // The drain would continue by rebuilding the disk's shards from the others.
  if (state === 'draining') {
    throw new OperatingError('EBUSY', `disk ${number} cannot be taken offline: it is being drained`, {
      hint: 'Remove it once it is empty, or stop the drain with "ostraka disk drain --cancel".',
    });
  }

  const { defined } = pool.namespace.classes;
  const others = otherDisks(pool, number).map(({ member }) => member.number);
  const remainders =
    role === 'data'
      ? remaindersWithout(defined, membership.members, number, (each) => others.includes(each.number))
      : [];
  const short = remainders.find(({ spare }) => spare < 0);
  if (short !== undefined) {
    const title = defined.areUsed ? `the class ${short.need.name}` : 'the pool';
    throw needed(number, `${title} needs ${plural(short.need.k, 'disk')} to read and write, and ${leftText(short)}`);
  }

  const majority = votersNeeded(membership);
  const voters = pool.log
    .voters()
    .filter((each) => each.number !== number && (each.state === 'online' || each.state === 'damaged')).length;
  if (voter && voters < majority) {
    throw needed(number, `a change needs ${plural(majority, 'up-to-date voter')}, and ${voters} would be left`);
  }
}

async function refuseNeededForReads(pool: Pool, number: number): Promise<void> {
  const { diskSet, namespace, index } = pool;
  const others = otherDisks(pool, number).map(({ disk }) => disk);
  // After the sync, the index lists every shard that the disk has received.
  await namespace.syncAll();
  if (memberNumbered(pool, number).member.role !== 'data') return;
  const blobs = await blobsThatNeed(index, systemClock, diskSet, number);
  if (blobs > 0) throw needed(number, `${plural(blobs, 'blob')} could not be read without it`);
  // The count misses blobs that were written in the meantime. Those have enough shards elsewhere if the other disks
  // stayed online.
  const stillOnline = otherDisks(pool, number).map(({ disk }) => disk);
  if (others.some((disk) => !stillOnline.includes(disk))) throw needed(number, 'another disk has just gone offline');
}

/**
 * Waits until this process has no descriptor at or below a directory, and resolves with false if it gives up. The
 * disk's threads and those of SQLite each close their files in the background, and only the kernel knows of them all.
 */
async function becomesUnused(directory: string): Promise<boolean> {
  const prefix = directory.replace(/\/?$/, '/');
  const endMs = systemClock.monotonicMs() + CLOSE_LIMIT_MS;
  while (systemClock.monotonicMs() < endMs) {
    const descriptors = await readdir('/proc/self/fd').catch(ignoreAsUnknown);
    // A failed listing does not show that the files are closed.
    let isUsed = descriptors === undefined;
    for (const descriptor of descriptors ?? []) {
      const target = await readlink(`/proc/self/fd/${descriptor}`).catch(orElse(''));
      isUsed = `${target}/`.startsWith(prefix);
      if (isUsed) break;
    }
    if (!isUsed) return true;
    await systemClock.sleep(CLOSE_POLL_MS);
  }
  return false;
}
