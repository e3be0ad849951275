/** `ostraka disk`: lists, adds, drains, replaces and removes the disks of a pool, whether it is mounted or not. */
import type { Command } from 'commander';
import { poolStatus } from '../../admin/client/pool-status.js';
import type { DiskAnswer } from '../../admin/disks/operations.js';
import type { ControlRequest } from '../../admin/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { asOperatingError } from '../../base/errors.js';
import { formatBytes } from '../../base/values/size.js';
import { readDefinition } from '../../config/pool-definition.js';
import { resolvePlace } from '../../disk/places.js';
import type { DiskReport, StatusReport } from '../../monitoring/api/status-report.js';
import type { Context } from '../shared/context.js';
import { formatLevel, type Output } from '../shared/output.js';
import { refuseFailed, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';
import { addGroupVerb } from './disk-group.js';
import { addOutageVerbs } from './disk-outage.js';
import { removeRebuiltDisks } from './rebuilt-disks.js';

const DISK_ARGUMENT = "the disk's path, number, or a prefix of its id";

export function addDisk(program: Command, context: Context): void {
  const disk = program.command('disk').description('list, add, replace and remove the disks of a pool, or take one offline');
  disk.addHelpText('after', '\nExample:\n  ostraka disk list photos\n  ostraka disk replace photos /mnt/c /mnt/g --watch\n');
  addList(disk, context);
  addAdd(disk, context);
  addDrain(disk, context);
  addReplace(disk, context);
  addRemove(disk, context);
  addGroupVerb(disk, context, DISK_ARGUMENT);
  addOutageVerbs(disk, context, DISK_ARGUMENT);
}

function addList(disk: Command, { folders, output }: Context): void {
  disk
    .command('list')
    .description('show the disks of a pool')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
States:
  online    in use
  suspect   in use, but slow or failing at times; reads avoid it
  offline   missing or not working; used again automatically when it returns,
            unless it was taken offline with "disk offline"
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
system knows them. An offline disk is shown as it was last seen.

Example:
  ostraka disk list photos
`,
    )
    .action(async (name: string, options: { json?: boolean }) => {
      const report = await poolStatus(folders, await readDefinition(folders, name));
      if (options.json === true) output.json(report.disks);
      else print(output, report);
    });
}

function print(output: Output, { disks, voters }: StatusReport): void {
  const { colours } = output;
  const hasGroups = disks.some(({ group }) => group);
  output.table(
    [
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
      ...(hasGroups ? ['GROUP'] : []),
    ],
    disks.map((disk) => {
      const voter = voters.find(({ path }) => path === disk.path);
      const space = (bytes: number): string => (disk.present && !disk.path.startsWith('etcd://') ? formatBytes(bytes) : '-');
      const known = (bytes: number | null): string => (bytes === null ? '-' : formatBytes(bytes));
      return [
        String(disk.number),
        disk.role === 'witness' ? `${disk.path} (witness)` : disk.path,
        disk.state === 'online' ? colours.green(disk.state) : colours.red(disk.state),
        !disk.voter ? '-' : voter === undefined || voter.state === 'unknown' ? 'yes' : voter.state,
        space(disk.size_bytes),
        space(disk.used_bytes),
        known(disk.shard_bytes),
        disk.role === 'data' && disk.shard_bytes !== null ? space(disk.reserve_bytes) : '-',
        known(disk.other_bytes),
        space(disk.free_bytes),
        formatLevel(disk.level),
        disk.errors === 0 ? '0' : colours.red(String(disk.errors)),
        disk.zone ?? '-',
        disk.id.slice(0, 8),
        ...(hasGroups ? [disk.group ?? '-'] : []),
      ];
    }),
    [0, 4, 5, 6, 7, 8, 9, 10, 11],
  );
  const devices = disks.flatMap(({ number, hardware }) =>
    hardware && (hardware.model ?? hardware.serial ?? hardware.smart) ? [{ number, ...hardware }] : [],
  );
  if (devices.length > 0) {
    output.line();
    output.table(
      ['NUMBER', 'DEVICE', 'MODEL', 'SERIAL', 'SMART'],
      devices.map(({ number, device, model, serial, smart }) => [
        String(number),
        device,
        model ?? '-',
        serial ?? '-',
        smart === 'failing' ? colours.red(smart) : (smart ?? '-'),
      ]),
      [0],
    );
  }
  for (const { path, reason } of disks) if (reason !== null) output.paragraph(`${path}: ${reason}`);
}

function addAdd(disk: Command, context: Context): void {
  const { output } = context;
  disk
    .command('add')
    .description('add a disk of any size to a pool')
    .argument('<NAME>', 'the pool')
    .argument('<DIR>', 'an empty directory on the new disk, or the address of an S3 store')
    .option('--zone <LABEL>', "the disk's zone; disks in a zone can fail together, so a zone gets at most M shards of a blob")
    .option('--group <GROUP>', "the disk's group, for storage classes")
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
The disk receives new data at once. To move some of the existing data to it, run
"ostraka rebalance".

Example:
  ostraka disk add photos /mnt/g
  ostraka disk add photos 's3://shards/photos?endpoint=https://s3.example.com'
`,
    )
    .action(async (name: string, directory: string, options: { zone?: string; group?: string; json?: boolean }) => {
      const answer = await ask(context, name, 'disk add', {
        verb: 'disk-add',
        directory: resolvePlace(directory),
        zone: options.zone ?? null,
        group: options.group,
      });
      if (options.json === true) output.json(answer);
      else {
        const votes = answer.disk.voter ? ', and is a voter' : '';
        output.line(`${answer.disk.path} is now disk ${answer.disk.number} of pool "${name}"${votes}.`);
        output.line(`It receives new data. To move some of the existing data to it, run: ostraka rebalance ${name}`);
      }
    });
}

function addDrain(disk: Command, context: Context): void {
  const { output } = context;
  disk
    .command('drain')
    .description('move all shards off a disk, so that it can be removed')
    .argument('<NAME>', 'the pool')
    .argument('<DISK>', DISK_ARGUMENT)
    .option('--cancel', 'stop draining and use the disk again')
    .option('--watch', 'show progress until the disk is empty')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
The disk receives no new data. Each shard is copied to another disk before it is
freed, so redundancy is never reduced. Shards that cannot be read are rebuilt
from the other disks.

While the pool is in use, the drain runs 1 % of the time. It continues after an
unmount or a crash. "ostraka status" shows its progress, and when the disk can
be removed.

If the pool is not mounted, the command opens it and waits until the disk is
empty.

Example:
  ostraka disk drain photos /mnt/b --watch
  ostraka disk remove photos /mnt/b
`,
    )
    .action(async (name: string, which: string, options: { cancel?: boolean; watch?: boolean; json?: boolean }) => {
      const on = options.cancel !== true;
      const { answer, watched } = await withPool(context, name, 'disk drain', async (client, { unmounted }) => {
        const answer = await send(context, client, { verb: 'disk-drain', disk: which, on });
        // Without a mount, the job runs only while this command keeps the pool open.
        const watched = options.watch === true || unmounted;
        if (on && watched && answer.disk.role !== 'witness') refuseFailed(await watchJob(client, 'drain'));
        return { answer, watched };
      });
      const { path, number, role } = answer.disk;
      if (options.json === true) output.json(answer);
      else if (!on) output.line(`Disk ${number} (${path}) is in use again.`);
      else if (role === 'witness')
        output.line(`Disk ${number} (${path}) is a witness: it holds no data. Remove it with: ostraka disk remove ${name} ${number}`);
      else if (watched) output.line(emptyText(name, answer.disk));
      else output.line(`Disk ${number} (${path}) is being drained. Watch it with: ostraka disk drain ${name} ${number} --watch`);
    });
}

interface ReplaceOptions {
  readonly group?: string;
  readonly force?: boolean;
  readonly watch?: boolean;
  readonly json?: boolean;
}

function addReplace(disk: Command, context: Context): void {
  const { output } = context;
  disk
    .command('replace')
    .description('replace a dead or old disk with a new one')
    .argument('<NAME>', 'the pool')
    .argument('<OLD>', DISK_ARGUMENT)
    .argument('<NEWDIR>', 'where the new disk is mounted, or the address of an S3 store; it must be empty')
    .option('--group <GROUP>', "the new disk's group, for storage classes (default: that of the old disk)")
    .option('--force', 'declare the old disk failed even if that loses files')
    .option('--watch', 'show progress until all data is rebuilt or moved')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
If the old disk is offline, it is declared failed and its shards are rebuilt
from the other disks. If it can still be read, it is drained, and must stay
connected until it is empty. If it was a voter, its vote passes to a disk that
has none, which need not be the new one.

Example:
  ostraka disk replace photos /mnt/c /mnt/g --watch
`,
    )
    .action(async (name: string, old: string, directory: string, options: ReplaceOptions) => {
      const { answer, leaving, watched, removed } = await withPool(context, name, 'disk replace', async (client, { unmounted }) => {
        const request = { verb: 'disk-replace', disk: old, directory: resolvePlace(directory), force: options.force === true } as const;
        const answer = await send(context, client, { ...request, group: options.group });
        const leaving = await drainingDisks(client);
        // Without a mount, the job runs only while this command keeps the pool open.
        const watched = options.watch === true || unmounted;
        if (watched) {
          const healed = await watchJob(client, 'heal');
          // Wait for the drain even if heal failed: until it ends, the old disk may hold the only copy of some data.
          if (leaving.length > 0) refuseFailed(await watchJob(client, 'drain'));
          refuseFailed(healed);
        }
        return { answer, leaving, watched, removed: watched ? await removeRebuiltDisks(client, output) : [] };
      });
      if (options.json === true) {
        output.json(answer);
        return;
      }
      output.line(`${answer.disk.path} is now disk ${answer.disk.number} of pool "${name}", and replaces ${old}.`);
      for (const disk of leaving)
        output.line(
          watched
            ? emptyText(name, disk)
            : `Leave disk ${disk.number} (${disk.path}) connected until it is empty. Watch it with: ostraka disk drain ${name} ${disk.number} --watch`,
        );
      for (const line of removed) output.line(line);
      if (leaving.length > 0) return;
      if (watched) output.line('The rebuild is complete, and all blobs are intact.');
      else output.line(`The missing shards are being rebuilt. Watch the progress with: ostraka heal ${name} --watch`);
    });
}

function addRemove(disk: Command, context: Context): void {
  const { output } = context;
  disk
    .command('remove')
    .description('permanently remove a drained or dead disk from a pool')
    .argument('<NAME>', 'the pool')
    .argument('<DISK>', DISK_ARGUMENT)
    .option('--force', 'declare a dead disk failed, and rebuild its shards from the other disks')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Nothing on the disk is deleted, but it no longer belongs to the pool. To use its
directory again, empty it first.

Example:
  ostraka disk remove photos /mnt/b
  ostraka disk remove photos 3 --force
`,
    )
    .action(async (name: string, which: string, options: { force?: boolean; json?: boolean }) => {
      const request = { verb: 'disk-remove', disk: which, force: options.force === true } as const;
      const answer = await withPool(context, name, 'disk remove', async (client, { unmounted }) => {
        const answer = await send(context, client, request);
        if (answer.gone || !unmounted) return answer;
        // Without a mount, the job runs only while this command keeps the pool open.
        refuseFailed(await watchJob(client, 'heal'));
        // A second request removes the disk at once, unless the daemon has already removed it.
        return send(context, client, request).catch((error: unknown) => {
          if (asOperatingError(error).code !== 'ENOENT') throw error;
          return { ...answer, gone: true };
        });
      });
      const { number, path } = answer.disk;
      if (options.json === true) output.json(answer);
      else if (answer.gone) output.line(`Disk ${number} (${path}) is no longer a disk of pool "${name}" and can be unplugged.`);
      else
        output.line(
          `Disk ${number} (${path}) is declared failed. It leaves the pool when its shards are rebuilt. Watch the progress with: ostraka heal ${name} --watch`,
        );
    });
}

/** Disks that still work, and whose data is being moved to the others. */
async function drainingDisks(client: ControlClient): Promise<DiskReport[]> {
  const { disks } = (await client.request({ verb: 'status' })) as StatusReport;
  return disks.filter(({ role, state }) => role === 'data' && state === 'draining');
}

function emptyText(name: string, { number, path }: Pick<DiskReport, 'number' | 'path'>): string {
  return `Disk ${number} (${path}) is empty. Remove it with: ostraka disk remove ${name} ${number}`;
}

async function ask(
  context: Context,
  name: string,
  verb: string,
  request: ControlRequest<'disk-add' | 'disk-drain' | 'disk-replace' | 'disk-remove'>,
): Promise<DiskAnswer> {
  return withPool(context, name, verb, (client) => send(context, client, request));
}

async function send({ output }: Context, client: ControlClient, request: ControlRequest): Promise<DiskAnswer> {
  const answer = (await client.request(request)) as DiskAnswer;
  for (const warning of answer.warnings) output.warning(warning);
  return answer;
}
