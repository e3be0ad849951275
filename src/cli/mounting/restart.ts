/**
 * `ostraka restart`: replaces the daemon of a mounted or served pool with the installed version. The mount and its open files normally
 * survive. If the new daemon cannot take the mount over, it mounts the pool again.
 */
import type { Command } from 'commander';
import { systemClock } from '../../base/async/clock.js';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import { shellWord } from '../../base/printable.js';
import { ControlClient, reachDaemon } from '../../admin/socket/control-client.js';
import { daemonPaths } from '../../config/folders.js';
import { daemonCommand } from '../../process/launch.js';
import { readDefinition } from '../../config/pool-definition.js';
import { runs } from '../../admin/client/pool-status.js';
import type { StatusReport } from '../../monitoring/api/status-report.js';
import { mountTable } from '../../frontend/fuse/mount-table.js';
import { MOUNT_TYPE } from '../../frontend/fuse/stale-mount.js';
import type { Context } from '../shared/context.js';

const POLL_MS = 50;
/** A restart that takes longer than this gets a progress note. */
const NOTE_AFTER_MS = 5000;

/** Returns whether the daemon at this socket has finished starting. */
async function serves(socket: string): Promise<boolean> {
  const client = await ControlClient.connect(socket);
  try {
    if (client === undefined) return false;
    const { front_end: frontEnd, mountpoint, work, s3, cluster } = (await client.request({ verb: 'status' })) as StatusReport;
    const s3Starts = s3?.endpoint === null && s3.error === null;
    // The mount of a node is a process of its own, so the node reports no front end for it.
    return (frontEnd !== null || ((mountpoint === null || cluster !== undefined) && work === null)) && !s3Starts;
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  } finally {
    client?.close();
  }
}

/** Asks the daemon to replace itself, and resolves with its pid once it has closed the connection. */
async function replace(client: ControlClient): Promise<{ readonly pid: number; readonly served?: boolean }> {
  try {
    const answer = await client.request({ verb: 'restart', command: daemonCommand() });
    await client.ended();
    return answer as { pid: number };
  } finally {
    client.close();
  }
}

/** Returns the kernel's ids of the mounts of a pool. */
async function mountIds(pool: string): Promise<string[]> {
  return (await mountTable()).filter(({ type, source }) => type === MOUNT_TYPE && source === pool).map(({ id }) => id);
}

export function addRestart(program: Command, { folders, output }: Context): void {
  program
    .command('restart')
    .description('replace the daemon of a running pool with the installed version, keeping the mount and open files')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Programs that use the pool wait for a second or two. If the new daemon cannot
take over the mount, it mounts the pool again, and programs must reopen their
files. S3 clients lose their connections, and retry.

Example:
  ostraka restart photos
`,
    )
    .action(async (name: string) => {
      const definition = await readDefinition(folders, name);
      const { socket, log } = await daemonPaths(folders, definition);
      const client = await reachDaemon(folders, definition);
      if (client === undefined)
        throw new OperatingError('ENOTCONN', `pool "${name}" is not mounted`, {
          hint: `"ostraka mount ${name} ${shellWord(definition.lastMountpoint ?? 'MOUNTPOINT')}" starts the installed version.`,
        });
      const startMs = systemClock.monotonicMs();
      const mountsBefore = await mountIds(name);
      const { pid, served } = await replace(client);
      const again = served === true ? `serve ${name}` : `mount ${name} ${shellWord(definition.lastMountpoint ?? 'MOUNTPOINT')}`;
      let noted = false;
      for (;;) {
        if (await serves(socket)) break;
        if (!(await runs(pid)))
          throw new OperatingError(
            'EIO',
            `the new daemon of pool "${name}" exited, and the pool is no longer ${served === true ? 'served' : 'mounted'}`,
            {
              path: log,
              hint: `See the log for the cause. All data is durable. Start the pool again: ostraka ${again}`,
            },
          );
        if (!noted && systemClock.monotonicMs() - startMs > NOTE_AFTER_MS) {
          noted = true;
          output.note('The new daemon is starting…');
        }
        await systemClock.sleep(POLL_MS);
      }
      const seconds = Math.round(systemClock.monotonicMs() - startMs) / 1000;
      // The kernel may reuse the id of an old mount, but not while a program still has a file open there.
      const remounted = mountsBefore.length > 0 && !(await mountIds(name)).some((id) => mountsBefore.includes(id));
      if (remounted)
        output.warning(`the pool had to be mounted again, so programs must reopen their files. See the daemon's log for the cause.`);
      output.line(`Restarted the daemon of pool "${name}" in ${seconds.toFixed(1)} s.`);
      output.result({ pool: name, seconds, remounted });
    });
}
