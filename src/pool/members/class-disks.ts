/** Decides whether the disks of a pool can hold its storage classes. These are pure functions. */
import type { DiskNumber } from '../../base/data/ids.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatCode } from '../../base/values/code.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import type { ClassRow } from '../../metadata/index/schema/class-rows.js';
import { checkCodeFitsDisks } from '../config/code.js';
import { spareOfNewBlobs } from './survival.js';

/** What a class needs of the disks. */
export type ClassNeed = Pick<ClassRow, 'name' | 'k' | 'm' | 'group'>;

/** The classes of a pool and the groups of its disks, as they are or as they would be after a change. */
export interface Grouping {
  all(): readonly ClassNeed[];
  groupOf(disk: DiskNumber): string;
}

/** Returns the group that a user has named, or an empty string for none. @throws OperatingError EINVAL */
export function parseGroup(text: string): string {
  if (['', 'all', 'none'].includes(text.toLowerCase())) return '';
  if (/^[A-Za-z0-9][\w.-]{0,31}$/.test(text)) return text;
  throw new OperatingError('EINVAL', `"${text}" is not a valid name for a group of disks`, {
    hint: 'Use at most 32 letters, digits, dots, dashes and underscores, such as hdd.',
  });
}

/** Returns true if the class may use the disk. */
export function usesDisk(grouping: Pick<Grouping, 'groupOf'>, { group }: ClassNeed, disk: DiskNumber): boolean {
  return group === '' || grouping.groupOf(disk) === group;
}

/** Returns the disks that take the new blobs of a class, online or not. */
export function disksOfClass(
  grouping: Pick<Grouping, 'groupOf'>,
  need: ClassNeed,
  members: readonly PoolMember[],
): PoolMember[] {
  return members.filter(
    ({ role, state, number }) => role === 'data' && state === 'active' && usesDisk(grouping, need, number),
  );
}

/** What remains of a class without some of its disks. */
export interface ClassRemainder {
  readonly need: ClassNeed;
  /** The disks that still take its new blobs. */
  readonly left: readonly PoolMember[];
  /** See `spareOfNewBlobs`. */
  readonly spare: number;
}

/** Returns what remains of each class that uses a disk, if only the disks that `isLeft` accepts take shards. */
export function remaindersWithout(
  grouping: Grouping,
  members: readonly PoolMember[],
  disk: DiskNumber,
  isLeft: (other: PoolMember) => boolean,
): ClassRemainder[] {
  const using = grouping.all().filter((need) => usesDisk(grouping, need, disk));
  return using.map((need) => {
    const targets = disksOfClass(grouping, need, members);
    const others = members.filter(
      ({ role, number }) => role === 'data' && number !== disk && usesDisk(grouping, need, number),
    );
    const left = others.filter(isLeft);
    return { need, left, spare: spareOfNewBlobs(targets, need, left) };
  });
}

/** Says that too few disks are left for the code of a class, as the end of a sentence. */
export function shortageText(grouping: Grouping, remainder: ClassRemainder): string {
  const { need } = remainder;
  return `${describeNeed(grouping, need)} needs ${plural(need.k + need.m, 'disk')}, and ${leftText(remainder)}`;
}

/** Says how many disks of a class are left, or that their zones cannot take a shard on each. */
export function leftText({ need, left, spare }: ClassRemainder): string {
  return left.length > need.k + spare
    ? 'those that would be left are in too few zones'
    : `${left.length} would be left`;
}

/** Names a class in a message. A pool that has no others does not have to know the name STANDARD. */
export function describeNeed(grouping: Grouping, need: ClassNeed): string {
  if (need.group === '' && grouping.all().length === 1) return `code ${formatCode(need)}`;
  return `the class ${need.name} (code ${formatCode(need)}${need.group === '' ? '' : `, group "${need.group}"`})`;
}

/**
 * Checks the definition of a storage class against the disks that it may use.
 * @throws OperatingError EINVAL unless the disks can hold every shard of the class, with at most m in any zone
 */
export function checkDefinition(grouping: Grouping, need: ClassNeed, members: readonly PoolMember[]): void {
  const disks = disksOfClass(grouping, need, members);
  const { k, m, group } = need;
  if (disks.length < k + m) {
    throw new OperatingError(
      'EINVAL',
      `code ${formatCode(need)} needs ${plural(k + m, 'disk')}, and ${group === '' ? 'the pool' : `the group "${group}"`} has ${disks.length}`,
      {
        hint: `Choose a smaller code, or ${group === '' ? 'add disks' : 'put disks into the group with "ostraka disk group"'}.`,
      },
    );
  }
  checkCodeFitsDisks(
    need,
    disks.map(({ zone }) => zone),
  );
}

/**
 * Refuses a change that takes disks from a class and leaves it too few for its code.
 * @throws OperatingError EINVAL
 */
export function refuseShortage(
  grouping: Grouping,
  members: readonly PoolMember[],
  after: { readonly members?: readonly PoolMember[]; readonly groupOf?: Grouping['groupOf'] },
  /** The disk that is to go. It counts as taken even if it takes no new blobs already. */
  leaving?: DiskNumber,
): void {
  const groupOf = after.groupOf ?? ((disk: DiskNumber): string => grouping.groupOf(disk));
  for (const need of grouping.all()) {
    const left = disksOfClass({ groupOf }, need, after.members ?? members);
    const spare = spareOfNewBlobs(left, need, left);
    const loses =
      leaving === undefined
        ? left.length < disksOfClass(grouping, need, members).length
        : usesDisk(grouping, need, leaving);
    if (!loses || spare >= need.m) continue;
    throw new OperatingError('EINVAL', shortageText(grouping, { need, left, spare }), {
      hint:
        need.group === ''
          ? 'Add a disk first, or replace this one: ostraka disk replace NAME OLD NEWDIR.'
          : 'Add a disk to the group first, replace this one, or redefine the class.',
    });
  }
}
