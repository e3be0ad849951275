/** `ostraka disk group`, and the option `--group` of `ostraka init`: they put disks into the groups that storage classes use. */
import type { Command } from 'commander';
import type { GroupChange } from '../../admin/classes/operations.js';
import { OperatingError } from '../../base/errors.js';
import { resolvePlace } from '../../disk/places.js';
import { parseGroup } from '../../pool/members/class-disks.js';
import type { Context } from '../shared/context.js';
import { withPool } from '../shared/with-pool.js';
import { followConversion } from './class-convert.js';

const HELP = `
A storage class can be confined to a group with "ostraka class define --disks".
A class without a group uses all disks, whatever their groups. A disk is in at
most one group, and cannot leave it if a class would have too few disks. Data
that a disk holds for its former group is converted.

Example:
  ostraka disk group photos hdd /mnt/a /mnt/b 5
  ostraka disk group photos none /mnt/b
`;

export function addGroupVerb(disk: Command, context: Context, diskArgument: string): void {
  const { output } = context;
  disk
    .command('group')
    .description('put disks into a group, for storage classes')
    .argument('<NAME>', 'the pool')
    .argument('<GROUP>', 'the name of the group, such as hdd or ssd, or none')
    .argument('<DISK...>', diskArgument)
    .option('--watch', 'show progress until existing data is converted')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (pool: string, group: string, disks: string[], options: { watch?: boolean }) => {
      parseGroup(group);
      await withPool(context, pool, 'disk group', async (client, { unmounted }) => {
        const change = (await client.request({ verb: 'class-group', group, disks })) as GroupChange;
        const which = change.disks.length === 1 ? `Disk ${change.disks.join()} is` : `Disks ${change.disks.join(', ')} are`;
        output.line(`${which} in ${change.group === null ? 'no group' : `the group "${change.group}"`}.`);
        const converting = change.converting && (await followConversion(output, client, pool, options.watch === true || unmounted));
        output.result({ ...change, converting });
      });
    });
}

/**
 * Parses the values DIR=GROUP of `init`, and returns the numbers that the disks of each group will have.
 * @param disks the values of `--disk`
 * @throws OperatingError EINVAL
 */
export function parseGroupAssignments(given: readonly string[], disks: readonly string[]): Map<string, string[]> {
  const groups = new Map<string, string[]>();
  for (const text of given) {
    const at = text.lastIndexOf('=');
    if (at < 0) throw new OperatingError('EINVAL', `"${text}" is not a valid group assignment`, { hint: 'Give DIR=GROUP.' });
    const [path, group] = [resolvePlace(text.slice(0, at)), parseGroup(text.slice(at + 1))];
    const number = disks.findIndex((disk) => resolvePlace(disk) === path) + 1;
    if (number === 0)
      throw new OperatingError('EINVAL', 'a group is given for a directory that is not a disk of this pool', {
        path,
        hint: 'Give the directory as it is given with --disk.',
      });
    if (group !== '') groups.set(group, [...(groups.get(group) ?? []), String(number)]);
  }
  return groups;
}

/** Stores the groups of a new pool in its index. */
export async function assignGroups(context: Context, pool: string, groups: ReadonlyMap<string, string[]>): Promise<void> {
  if (groups.size === 0) return;
  await withPool(
    context,
    pool,
    'init',
    async (client) => {
      for (const [group, disks] of groups) await client.request({ verb: 'class-group', group, disks });
    },
    { showsProgress: false },
  );
}
