/** `ostraka restart`: the daemon of a mounted pool is replaced by the one that is installed now; the mount stays, and so does all that is open there. */
import type { Command } from 'commander';
import { systemClock } from '../../base/async/clock.js';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import { ControlClient, reachDaemon } from '../../daemon/client/control-client.js';
import { daemonPaths } from '../../daemon/config/folders.js';
import { daemonCommand } from '../../daemon/client/launch.js';
import { readDefinition } from '../../daemon/config/pool-definition.js';
import { runs } from '../../daemon/client/pool-status.js';
import type { StatusReport } from '../../daemon/control/status-report.js';
import type { Context } from '../shared/context.js';

const LOOK_MS = 50;
/** Longer than it usually takes. */
const NOTE_AFTER_MS = 5000;

/** Does the daemon of this socket serve a mount? */
async function serves(socket: string): Promise<boolean> {
  const client = await ControlClient.connect(socket);
  try {
    if (client === undefined) return false;
    return ((await client.request({ verb: 'status' })) as StatusReport).front_end !== null;
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  } finally {
    client?.close();
  }
}

/** Resolves when the daemon of this socket has begun to become the next one, and with its pid. */
async function replace(client: ControlClient): Promise<{ readonly pid: number }> {
  try {
    const answer = await client.request({ verb: 'restart', command: daemonCommand() });
    await client.ended();
    return answer as { pid: number };
  } finally {
    client.close();
  }
}

export function addRestart(program: Command, { folders, output }: Context): void {
  program
    .command('restart')
    .description('replace the daemon of a mounted pool by the installed version; the mount and open files stay')
    .argument('<NAME>', 'the pool')
    .addHelpText(
      'after',
      '\nPrograms that use the pool wait meanwhile, a second or two.\n\nExample:\n  npm run setup && ostraka restart photos\n',
    )
    .action(async (name: string) => {
      const definition = await readDefinition(folders, name);
      const { socket, log } = await daemonPaths(folders, definition);
      const client = await reachDaemon(folders, definition);
      if (client === undefined)
        throw new OperatingError('ENOTCONN', `pool "${name}" is not mounted`, {
          hint: `"ostraka mount ${name} ${definition.lastMountpoint ?? 'MOUNTPOINT'}" starts the installed version.`,
        });
      const startMs = systemClock.monotonicMs();
      const { pid } = await replace(client);
      let noted = false;
      for (;;) {
        if (await serves(socket)) break;
        if (!(await runs(pid)))
          throw new OperatingError('EIO', `the new daemon of pool "${name}" has ended, and the mount with it`, {
            path: log,
            hint: `The log says why. Everything is durable; mount the pool again: ostraka mount ${name} ${definition.lastMountpoint ?? 'MOUNTPOINT'}`,
          });
        if (!noted && systemClock.monotonicMs() - startMs > NOTE_AFTER_MS) {
          noted = true;
          output.note('The new daemon is starting…');
        }
        await systemClock.sleep(LOOK_MS);
      }
      const seconds = ((systemClock.monotonicMs() - startMs) / 1000).toFixed(1);
      output.line(`The daemon of pool "${name}" is a new one, after ${seconds} s. The mount stayed.`);
    });
}
