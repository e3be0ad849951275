/** `ostraka disk offline` and `disk online`: take a disk out of use for planned work, and bring it back. */
import type { Command } from 'commander';
import type { OutageAnswer } from '../../admin/disks/outages.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { OperatingError } from '../../base/errors.js';
import { readDefinition } from '../../config/pool-definition.js';
import { findMember } from '../../pool/members/membership-changer.js';
import { PlannedOutages } from '../../pool/members/planned-outages.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { progressView } from '../shared/progress.js';
import { requestJob, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';

const PROGRESS_MS = 500;

const OFFLINE_HELP = `
Ostraka closes all its files on the disk, so that the disk's file system can be
unmounted. The disk stays offline on this machine until "ostraka disk online",
also after a remount or a reboot. Its shards are not rebuilt elsewhere, and the
pool is degraded meanwhile.

The command refuses if any data could not be read without the disk, or if the
pool could no longer be written.

Example:
  ostraka disk offline photos /mnt/c
  umount /mnt/c
`;

const ONLINE_HELP = `
Heal then rebuilds the shards that the disk has missed. If the pool is not
mounted, the command opens it and waits for that.

Example:
  mount /mnt/c
  ostraka disk online photos /mnt/c --watch
`;

/** @param diskArgument the description of the DISK argument */
export function addOutageVerbs(disk: Command, context: Context, diskArgument: string): void {
  disk
    .command('offline')
    .description('stop using a disk, for planned work on it')
    .argument('<NAME>', 'the pool')
    .argument('<DISK>', diskArgument)
    .option('--json', 'print JSON')
    .addHelpText('after', OFFLINE_HELP)
    .action((name: string, which: string) => offline(context, name, which));
  disk
    .command('online')
    .description('use a disk again that was taken offline')
    .argument('<NAME>', 'the pool')
    .argument('<DISK>', diskArgument)
    .option('--watch', 'show progress until heal has finished')
    .option('--json', 'print JSON')
    .addHelpText('after', ONLINE_HELP)
    .action((name: string, which: string, options: { watch?: boolean }) => online(context, name, which, options.watch === true));
}

async function offline(context: Context, name: string, disk: string): Promise<void> {
  const { output } = context;
  const answer = await withPool(context, name, 'disk offline', async (client) => {
    const view = progressView();
    const message = 'syncing, and checking that every blob can be read without the disk';
    const timer = setInterval(() => {
      view.show({ label: 'offline', fraction: undefined, secondsLeft: null, details: [], message });
    }, PROGRESS_MS);
    try {
      return (await client.request({ verb: 'offline', disk })) as OutageAnswer;
    } finally {
      clearInterval(timer);
      view.end();
    }
  });
  const { number, path } = answer.disk;
  for (const warning of answer.warnings) output.warning(warning);
  output.result({ disk: answer.disk, changed: answer.changed, warnings: answer.warnings });
  output.line(`Disk ${number} (${path}) ${answer.changed ? 'is' : 'was already'} offline.`);
  output.line(`Bring it back with: ostraka disk online ${name} ${number}`);
}

/** A closed pool may not open without the disk, so the command itself ends the outage. Resolves with whether it did. */
async function endOutageIfClosed(context: Context, name: string, disk: string): Promise<boolean> {
  const { folders } = context;
  const definition = await readDefinition(folders, name);
  const client = await reachDaemon(folders, definition);
  client?.close();
  if (client !== undefined) return false;
  const outages = await PlannedOutages.load(folders, definition);
  const { id } = findMember(definition, disk, () => undefined);
  const wasOffline = outages.has(id);
  await outages.remove(id);
  if (wasOffline) await beginAction(context, name, 'disk-online', { disk, local: true })('ok');
  return wasOffline;
}

async function online(context: Context, name: string, disk: string, watch: boolean): Promise<void> {
  const { output } = context;
  const ended = await endOutageIfClosed(context, name, disk);
  const { answer, heal } = await withPool(context, name, 'disk online', async (client, { unmounted }) => {
    const answer = (await client.request({ verb: 'online', disk })) as OutageAnswer;
    // Without a mount, heal runs only while this command keeps the pool open.
    if (!answer.disk.present || !answer.heals || !(watch || unmounted)) return { answer, heal: undefined };
    await requestJob(client, 'heal', 'start');
    return { answer, heal: (await watchJob(client, 'heal')).job };
  });
  const { number, path, present, reason } = answer.disk;
  if (!present)
    throw new OperatingError('ENODEV', `disk ${number} cannot be used yet: ${reason ?? 'it cannot be found'}`, {
      hint: 'Connect it and mount its file system. The pool then uses it automatically.',
    });
  const changed = answer.changed || ended;
  output.result({ disk: answer.disk, changed, healed: heal === undefined ? null : heal.state === 'done' });
  output.line(`Disk ${number} (${path}) ${changed ? 'is' : 'was already'} online.`);
  // Another disk that is still offline keeps heal from finishing, which is no failure of this command.
  if (heal?.state === 'done') output.line('Heal has finished, and every blob has all its shards.');
  else if (heal !== undefined) output.warning(`heal has not finished: ${heal.message ?? heal.state}`);
  else if (!answer.heals) output.line('Heal will rebuild what the disk has missed once the pool is writable.');
  else if (changed) output.line(`Heal rebuilds what it has missed. Watch it with: ostraka heal ${name} --watch`);
}
