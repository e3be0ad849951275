/**
 * `ostraka disk`: lists, adds, drains, replaces and removes the disks of a pool, groups them, and takes them offline
 * for planned work.
 */
import type { DiskAnswer } from '../../../admin/disks/operations.js';
import { OperatingError } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { plural } from '../../../base/plural.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { resolvePlace } from '../../../data/disk/places.js';
import { smartFindings, smartState } from '../../../admin/monitoring/api/smart-text.js';
import type { DiskReport, StatusReport } from '../../../admin/monitoring/api/status-report.js';
import { parseGroup } from '../../../pool/members/class-disks.js';
import { findMember } from '../../../pool/members/membership-changer.js';
import { PlannedOutages } from '../../../pool/members/planned-outages.js';
import { recordSuccess } from '../../shared/audited.js';
import { noun, remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { fetchPoolStatus } from '../../shared/health.js';
import type { Output } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { serverPath } from '../../shared/path-on-pool.js';
import { ticking } from '../../shared/progress.js';
import { diskCells } from '../reports.js';
import { formatSize, formatLevel, present } from '../../shared/values.js';
import { paceHelp, PRIORITY, requestJob, watchJob, refuseFailed, shouldWaitForJob } from '../../shared/watch-job.js';
import { withDaemon } from '../../shared/with-pool.js';
import { warnOfUnawaitedDisk } from '../mounting/service-control.js';
import { DRY_RUN_HELP, printSpacePreview } from '../space-preview.js';
import { finishInOtherPartitions, printSurvival, awaitEmpty, type Named } from './after-watch.js';
import { followConversion } from './class.js';
import { removeRebuiltDisks } from './jobs.js';

const DISK_ARGUMENT = "the disk's path, number, or a prefix of its id";
const DISK = { ...POOL, '<DISK>': DISK_ARGUMENT } as const;
const PROGRESS_MS = 500;

export const disk = noun('disk', 'list, add, replace and remove the disks of a pool, or take one offline', {
  help: 'In a cluster, the name CLUSTER@HOST stands for the disks of that host.',
  examples: ['list photos', 'replace photos /mnt/c /mnt/g --watch', 'add big@h2 /mnt/d'],
}).of([
  remoteCommand('list', 'show the disks of a pool', {
    takes: POOL,
    help: `
States:
  online    in use
  suspect   in use, but slow or failing at times; reads avoid it
  offline   missing or not working; used again automatically when it returns,
            unless it was taken offline with "disk offline"; otherwise it is
            rebuilt on the other disks after the time "rebuild-after"
  failed    declared dead by "disk replace" or "disk remove --force"
  draining  its shards are being moved to the other disks
  healing   it has joined or returned, and some blobs still lack shards

Space on the disk's file system:
  SHARDS    this pool's data that is in use
  RESERVE   space kept allocated for use when the disk is full
  OTHER     the rest of USED: the log, replica and backups of the index, space
            that is about to be freed, and other programs' files
  LEVEL     SHARDS as a share of SHARDS plus FREE; "ostraka rebalance" evens it
            out

A second table has each disk's model, serial number and SMART state, if the
system knows them. An offline disk keeps its last device and its bad readings.`,
  }).action(async ({ context, output, pool }) => {
    const report = await fetchPoolStatus(context, pool);
    output.result(report.disks);
    print(output, report);
  }),
  remoteCommand('add', 'add a disk of any size to a pool', {
    takes: {
      ...POOL,
      '<DIR>': 'an empty directory on the new disk, or the address of an S3 store',
      '--zone <LABEL>': "the disk's zone; disks in a zone can fail together, so a zone gets at most M shards of a blob",
      '--group <GROUP>': "the disk's group, for storage classes",
      '--witness': {
        about: 'add a small directory that stores the index but no shards',
        conflicts: ['zone', 'group', 'dryRun'],
      },
      '--dry-run': DRY_RUN_HELP,
    },
    help: `
The disk receives new data at once. To move some of the existing data to it, run
"ostraka rebalance". A pool takes witnesses until it has 2M+1 voters.`,
    examples: ['photos /mnt/g', "photos 's3://shards/photos?endpoint=https://s3.example.com'"],
  }).action(async ({ context, output, pool, send }, { dir, zone = null, group, witness, dryRun }) => {
    const directory = serverPlace(context, dir);
    if (dryRun) {
      const preview = await send({ verb: 'disk-preview', directory, zone, group });
      return printSpacePreview(output, pool, preview);
    }
    const answer = await send({ verb: 'disk-add', directory, zone, group, ...(witness && { witness }) });
    output.warnings(answer.warnings);
    const { disk: added } = answer;
    await warnOfUnawaitedDisk(context, pool, added.path);
    output.result(answer);
    const name = `${witness ? 'witness' : 'disk'} ${added.number}`;
    output.line(`${added.path} is now ${name} of pool "${pool}"${added.voter ? ', and is a voter' : ''}.`);
    if (witness) return;
    output.line(`It receives new data. To move some of the existing data to it, run: ostraka rebalance ${pool}`);
  }),
  remoteCommand('drain', 'move all shards off a disk, so that it can be removed', {
    takes: {
      ...DISK,
      '--cancel': { about: 'stop draining and use the disk again', conflicts: ['priority'] },
      '--watch': 'show progress until the disk is empty',
      ...PRIORITY,
    },
    help: `
The disk receives no new data. Each shard is copied to another disk before it is
freed, so redundancy is never reduced. Shards that cannot be read are rebuilt
from the other disks. If a disk that is offline or failed works again, you may
mount it anywhere and give that path.

${paceHelp(50)}

The drain continues after an unmount or a crash. "ostraka status" shows its
progress, and when the disk can be removed.

If the pool is not mounted, the command opens it and waits until the disk is
empty.

Examples:
  ostraka disk drain photos /mnt/b --watch
  ostraka disk drain photos /mnt/b --priority high
  ostraka disk remove photos /mnt/b`,
  }).action(({ context, output, pool, open }, { disk: which, cancel, watch, priority }) =>
    open(async (client, opened) => {
      const answer = await client.request({ verb: 'disk-drain', disk: which, on: !cancel, priority });
      output.warnings(answer.warnings);
      const { number, role } = answer.disk;
      const name = diskText(answer.disk);
      if (cancel) {
        output.line(`${name} is in use again.`);
      } else if (role === 'witness') {
        output.line(`${name} is a witness: it holds no data. Remove it with: ostraka disk remove ${pool} ${number}`);
      } else if (shouldWaitForJob({ watch }, opened)) {
        await awaitEmpty(context, client, [answer.disk]);
        await printSurvival(context, client);
        if (answer.disk.voter) {
          output.line(`${name} is still a voter, so leave it connected until you have removed it.`);
        }
        output.line(emptyText(pool, answer.disk));
      } else {
        output.line(`${name} is being drained. Watch it with: ostraka disk drain ${pool} ${number} --watch`);
      }
      output.result(answer);
    }),
  ),
  remoteCommand('replace', 'replace a dead or old disk with a new one', {
    takes: {
      ...POOL,
      '<OLD>': DISK_ARGUMENT,
      '<NEWDIR>': 'where the new disk is mounted, or the address of an S3 store; it must be empty',
      '--group <GROUP>': "the new disk's group, for storage classes (default: that of the old disk)",
      '--force': 'declare the old disk failed even if that loses files',
      '--watch': 'show progress until all data is rebuilt or moved',
    },
    help: `
If the old disk is offline, it is declared failed and its shards are rebuilt
from the other disks. If it can still be read, it is drained, and must stay
connected until it is empty. If it was a voter, its vote passes to a disk that
has none, which need not be the new one.`,
    examples: ['photos /mnt/c /mnt/g --watch'],
  }).action(({ context, output, pool, remote, open }, { old, newdir, group, force = false, watch }) =>
    open(async (client, opened) => {
      // A token that may not read the status must fail before the change, and not after it.
      if (remote) await client.request({ verb: 'status' });
      const directory = serverPlace(context, newdir);
      const answer = await client.request({ verb: 'disk-replace', disk: old, directory, force, group });
      output.warnings(answer.warnings);
      await warnOfUnawaitedDisk(context, pool, answer.disk.path);

      const status = await client.request({ verb: 'status' });
      const leaving = status.disks.filter(({ role, state }) => role === 'data' && state === 'draining');
      const waits = shouldWaitForJob({ watch }, opened);
      if (waits) {
        const healed = await watchJob(output, client, 'heal');
        // Wait for the drain even if heal failed: until it ends, the old disk may hold the only copy of some data.
        if (leaving.length > 0) await awaitEmpty(context, client, leaving);
        refuseFailed(healed);
        await finishInOtherPartitions(context, status, 'heal');
      }

      const removed = waits ? await removeRebuiltDisks(context, client) : [];
      output.result(answer);
      output.line(`${answer.disk.path} is now disk ${answer.disk.number} of pool "${pool}", and replaces ${old}.`);
      for (const { number, path } of leaving) {
        const wait =
          `Leave disk ${number} (${path}) connected until it is empty. ` +
          `Watch it with: ostraka disk drain ${pool} ${number} --watch`;
        output.line(waits ? emptyText(pool, { number, path }) : wait);
      }
      output.lines(removed);
      if (waits) await printSurvival(context, client);
      if (leaving.length > 0) return;
      if (waits) output.line('The rebuild is complete, and all blobs are intact.');
      else output.line(`The missing shards are being rebuilt. Watch the progress with: ostraka heal ${pool} --watch`);
    }),
  ),
  remoteCommand('remove', 'permanently remove a drained or dead disk from a pool', {
    takes: { ...DISK, '--force': 'declare a dead disk failed, and rebuild its shards from the other disks' },
    help: `
Nothing on the disk is deleted, but it no longer belongs to the pool. To use its
directory again, empty it first.`,
    examples: ['photos /mnt/b', 'photos 3 --force'],
  }).action(async ({ output, pool, open }, { disk: which, force = false }) => {
    const answer = await open(async (client, { unmounted }) => {
      const remove = async (): Promise<DiskAnswer> => {
        const removal = await client.request({ verb: 'disk-remove', disk: which, force });
        output.warnings(removal.warnings);
        return removal;
      };
      const first = await remove();
      if (first.gone || !unmounted) return first;
      // Without a mount, the job runs only while this command keeps the pool open.
      refuseFailed(await watchJob(output, client, 'heal'));
      // A second request removes the disk at once, unless the daemon has already removed it.
      const second = await remove().catch(ignoreCodes('ENOENT'));
      return second ?? { ...first, gone: true };
    });
    const later = 'It leaves the pool when its shards are rebuilt.';
    const advice = `Watch the progress with: ostraka heal ${pool} --watch`;
    output.result(answer);
    if (answer.gone) {
      output.line(`${diskText(answer.disk)} is no longer a disk of pool "${pool}" and can be unplugged.`);
    } else {
      output.line(`${diskText(answer.disk)} is declared failed. ${later} ${advice}`);
    }
  }),
  remoteCommand('clear', 'reset the error count of a disk, or of all disks', {
    takes: { ...POOL, '[DISK]': `${DISK_ARGUMENT} (default: all disks)` },
    help: `
The column ERRORS of "ostraka disk list" counts a disk's failed calls and bad
checksums, also across remounts. Clear it when you have removed the cause, such
as a loose cable. The command repairs nothing.`,
    examples: ['photos /mnt/c', 'photos'],
  }).action(async ({ output, open }, { disk: which }) => {
    const answer = await open((client) => client.request({ verb: 'disk-clear', disk: which }));
    const cleared = answer.disks.filter(({ cleared_errors: errors }) => errors > 0);
    output.result(answer);
    for (const each of cleared) {
      output.line(`${diskText(each)} had ${plural(each.cleared_errors, 'error')}. Its count is now 0.`);
    }
    if (cleared.length === 0) output.line('There were no errors to clear.');
  }),
  remoteCommand('smart-type', 'tell smartctl which USB bridge a disk is behind', {
    takes: { ...DISK, '<TYPE>': 'a type of "smartctl --device", or auto to let smartctl choose' },
    help: `
smartctl cannot read a disk behind a USB bridge that it does not know. Most
enclosures for SATA disks need sat. Those for NVMe need sntasmedia, sntjmicron
or sntrealtek, according to their chip.

The command reads the disk at once, and shows the result. The type stays with
the disk, whichever name its device gets. Set it to auto before you connect the
disk in another way.`,
    examples: ['photos /mnt/c sat', 'photos /mnt/c auto'],
  }).action(async ({ output, open }, { disk: which, type }) => {
    const answer = await open((client) => client.request({ verb: 'disk-smart-type', disk: which, type }));
    const { hardware } = answer;
    output.result(answer);
    output.line(`${diskText(answer.disk)} has the device type ${answer.type}.`);
    output.line(`SMART: ${smartCell(output, hardware)}`);
    if (hardware?.smart_error !== undefined) output.warning(`SMART cannot be read: ${hardware.smart_error}`);
  }),
  remoteCommand('group', 'put disks into a group, for storage classes', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '<GROUP>': 'the name of the group, such as hdd or ssd, or none',
      '<DISK...>': DISK_ARGUMENT,
      '--watch': 'show progress until existing data is converted',
    },
    help: `
A storage class can be confined to a group with "ostraka class define --disks".
A class without a group uses all disks, whatever their groups. A disk is in at
most one group, and cannot leave it if a class would have too few disks. Data
that a disk holds for its former group is converted.`,
    examples: ['photos hdd /mnt/a /mnt/b 5', 'photos none /mnt/b'],
  }).action(async ({ context, output, pool, open }, { group, disk: disks, watch }) => {
    parseGroup(group);
    await open(async (client, { unmounted }) => {
      const change = await client.request({ verb: 'class-group', group, disks });
      const which =
        change.disks.length === 1 ? `Disk ${change.disks.join()} is` : `Disks ${change.disks.join(', ')} are`;
      const groupText = change.group === null ? 'no group' : `the group "${change.group}"`;
      output.line(`${which} in ${groupText}.`);
      const converting = await followConversion(context, client, pool, change.converting, { watch, unmounted });
      output.result({ ...change, converting });
    });
  }),
  remoteCommand('offline', 'stop using a disk, for planned work on it', {
    takes: DISK,
    help: `
Ostraka closes all its files on the disk, so that the disk's file system can be
unmounted. The disk stays offline on this machine until "ostraka disk online",
also after a remount or a reboot. Its shards are not rebuilt elsewhere, and the
pool is degraded meanwhile.

The command refuses if any data could not be read without the disk, or if the
pool could no longer be written.

Example:
  ostraka disk offline photos /mnt/c
  umount /mnt/c`,
  }).action(async ({ output, pool, open }, given) => {
    const tick = (): void =>
      output.progress('offline', { message: 'syncing, and checking that every blob can be read without the disk' });
    const answer = await open((client) =>
      ticking(PROGRESS_MS, client.request({ verb: 'offline', disk: given.disk }), tick),
    );
    const { disk: found, changed, warnings } = answer;
    output.warnings(warnings);
    output.result({ disk: found, changed, warnings });
    output.line(`${diskText(found)} ${changed ? 'is' : 'was already'} offline.`);
    output.line(`Bring it back with: ostraka disk online ${pool} ${found.number}`);
  }),
  remoteCommand('online', 'use a disk again that was taken offline', {
    takes: { ...DISK, '--watch': 'show progress until heal has finished' },
    help: `
Heal then rebuilds the shards that the disk has missed. If the pool is not
mounted, the command opens it and waits for that.

Example:
  mount /mnt/c
  ostraka disk online photos /mnt/c --watch`,
  }).action(async ({ context, output, pool, remote, open }, { disk: which, watch }) => {
    const ended = !remote && (await endOutageIfClosed(context, pool, which));
    const { answer, heal } = await open(async (client, opened) => {
      const answer = await client.request({ verb: 'online', disk: which });
      if (!answer.disk.present || !answer.heals || !shouldWaitForJob({ watch }, opened)) {
        return { answer, heal: undefined };
      }
      await requestJob(client, 'heal', 'start');
      const { job } = await watchJob(output, client, 'heal');
      await printSurvival(context, client);
      return { answer, heal: job };
    });
    if (!answer.disk.present) {
      throw new OperatingError(
        'ENODEV',
        `disk ${answer.disk.number} cannot be used yet: ${answer.disk.reason ?? 'it cannot be found'}`,
        {
          hint: 'Connect it and mount its file system. The pool then uses it automatically.',
        },
      );
    }

    const changed = answer.changed || ended;
    output.result({ disk: answer.disk, changed, healed: heal === undefined ? null : heal.state === 'done' });
    output.line(`${diskText(answer.disk)} ${changed ? 'is' : 'was already'} online.`);
    // Another disk that is still offline keeps heal from finishing, which is no failure of this command.
    if (heal?.state === 'done') output.line('Heal has finished, and every blob has all its shards.');
    else if (heal !== undefined) output.warning(`heal has not finished: ${heal.message ?? heal.state}`);
    else if (!answer.heals) output.line('Heal will rebuild what the disk has missed once the pool is writable.');
    else if (changed) output.line(`Heal rebuilds what it has missed. Watch it with: ostraka heal ${pool} --watch`);
  }),
]);

const diskText = ({ number, path }: Named): string => `Disk ${number} (${path})`;
const emptyText = (pool: string, named: Named): string =>
  `${diskText(named)} is empty. Remove it with: ostraka disk remove ${pool} ${named.number}`;

/** Returns a directory or the address of a store in the form that the daemon needs. */
function serverPlace(context: CommandContext, text: string): string {
  if (!isStoreAddress(text)) return serverPath(context, text);
  return context.remote ? text : resolvePlace(text);
}

/** A closed pool may not open without the disk, so the command itself ends the outage. Resolves with whether it did. */
async function endOutageIfClosed(context: CommandContext, name: string, disk: string): Promise<boolean> {
  const { folders } = context;
  const definition = await readDefinition(folders, name);
  if (await withDaemon(folders, definition, (client) => client !== undefined)) return false;
  const outages = await PlannedOutages.load(folders, definition);
  const { id } = findMember(definition, disk, () => undefined);
  const wasOffline = outages.has(id);
  await outages.remove(id);
  if (wasOffline) await recordSuccess(context, name, 'disk-online', { disk, local: true });
  return wasOffline;
}

function print(output: Output, { disks, voters }: StatusReport): void {
  const hasGroups = disks.some(({ group }) => group);
  const rows = disks.map((each) => {
    const { number, role, zone, id, group, shard_bytes: shards } = each;
    const { path, state, errors, hasSpace } = diskCells(output, each);
    const voter = voters.find((other) => other.path === each.path);
    const voterState = voter === undefined || voter.state === 'unknown' ? 'yes' : voter.state;
    const reserve = role === 'data' && shards !== null ? each.reserve_bytes : null;
    const spaceCell = (bytes: number | null): string => formatSize(hasSpace ? bytes : null);
    const row = [
      number,
      path,
      state,
      each.voter ? voterState : '-',
      each.size_unknown === true && hasSpace ? 'unknown' : spaceCell(each.size_bytes),
      spaceCell(each.used_bytes),
      formatSize(shards),
      spaceCell(reserve),
      formatSize(each.other_bytes),
      spaceCell(each.size_unknown === true ? null : each.free_bytes),
      formatLevel(each.level),
      errors,
      zone,
      id.slice(0, 8),
    ];
    return hasGroups ? [...row, group] : row;
  });
  const head = [
    'NUMBER',
    'DISK',
    'STATE',
    'VOTER',
    'SIZE',
    'USED',
    'SHARDS',
    'RESERVE',
    'OTHER',
    'FREE',
    'LEVEL',
    'ERRORS',
    'ZONE',
    'ID',
  ];
  output.table(present(...head, hasGroups && 'GROUP'), rows, [0, 4, 5, 6, 7, 8, 9, 10, 11]);
  printDevices(output, disks);
  for (const { path, reason } of disks) {
    if (reason !== null) output.paragraph(`${path}: ${reason}`);
  }
}

function smartCell(output: Output, hardware: DiskReport['hardware']): string {
  const smart = smartState(hardware) ?? 'unknown';
  if (smart === 'unknown' || smart === 'passed') return smart;
  return output.colours.red([smart, ...smartFindings(hardware)].join(', '));
}

function printDevices(output: Output, disks: readonly DiskReport[]): void {
  const rows = disks.flatMap(({ number, hardware }) => {
    const { device, model, serial, smart_type: type } = hardware ?? {};
    const isDescribed = model ?? serial ?? smartState(hardware) ?? hardware?.smart_error;
    const name = type === undefined ? device : `${device} (${type})`;
    return isDescribed ? [[number, name, model, serial, smartCell(output, hardware)]] : [];
  });
  if (rows.length === 0) return;
  output.line();
  output.table(['NUMBER', 'DEVICE', 'MODEL', 'SERIAL', 'SMART'], rows, [0]);
  for (const each of disks) {
    const error = each.hardware?.smart_error;
    if (each.present && error !== undefined) output.paragraph(`${each.path}: SMART cannot be read: ${error}`);
  }
}
