/**
 * `ostraka sync`: returns when all earlier writes are durable. sync(2) does not wait for every mount and reports no
 * error, so the command calls fsync through the mount on each file that is open for writing. The daemon cannot do that,
 * because it would wait for itself. The command then asks the daemon to make everything durable, which fails if writes
 * were lost since the last such request.
 */
import { Buffer } from 'node:buffer';
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { saveNodeMounts } from '../../../admin/client/node-mount-client.js';
import { refuseOpenPool } from '../../../admin/client/pool-status.js';
import { systemClock } from '../../../base/async/clock.js';
import { OperatingError, asOperatingError } from '../../../base/errors.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';
import { plural } from '../../../base/plural.js';
import { decodeName } from '../../../base/printable.js';
import { nodeNotRunning, type ClusterSettings } from '../../../pool/config/cluster-settings.js';
import type { Folders } from '../../../pool/config/folders.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import { command, type CommandSession } from '../../shared/command.js';
import { inEachPartition } from '../../shared/each-partition.js';
import type { Output } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { ticking } from '../../shared/progress.js';
import { withDaemon } from '../../shared/with-pool.js';

const FSYNCS_IN_FLIGHT = 4;
const PROGRESS_INTERVAL_MS = 1000;

export const sync = command('sync', 'wait until everything written so far is durable on the disks', {
  clusterName: 'whole',
  takes: POOL,
}).action((session) => inEachPartition(session, syncPool));

async function syncPool({ folders, output, pool }: CommandSession): Promise<void> {
  const definition = await readDefinition(folders, pool);
  await withDaemon(folders, definition, async (client) => {
    if (client === undefined) {
      if (definition.cluster !== undefined) return saveMounts(folders, pool, definition.cluster);
      await refuseOpenPool(definition);
      // The hint makes no promise about a killed daemon: its last changes become durable at the next mount.
      throw new OperatingError('ENOTCONN', `pool "${pool}" is not mounted, and nothing was synced`, {
        hint: 'Everything written before "ostraka unmount" returned is already durable.',
      });
    }
    const { mountpoint, paths } = await client.request({ verb: 'writers' });
    const [first, ...others] = mountpoint === null ? [] : await fsyncAll(output, mountpoint, paths);
    // The failure of a file says more, because it has a path.
    await client.request({ verb: 'sync' }).catch(first === undefined ? undefined : ignoreReportedElsewhere);
    for (const { path = '', message } of others) output.warning(`${path}: ${message}`);
    if (first !== undefined) throw first;
  });
  output.line(`Everything written to pool "${pool}" so far is durable.`);
  output.result({ pool: definition.name, durable: true });
}

/** A mount outlives its node. What it has saved is durable, because a leader answers only then. */
async function saveMounts(folders: Folders, pool: string, cluster: ClusterSettings): Promise<void> {
  const isMounted = await saveNodeMounts(folders, cluster.name, cluster.partition);
  if (!isMounted) throw nodeNotRunning(pool, cluster);
}

/**
 * Syncs all the files, even if some fail, and resolves with the failures.
 * @param paths relative to the mount point, with one character for each byte
 */
async function fsyncAll(output: Output, mountpoint: string, paths: readonly string[]): Promise<OperatingError[]> {
  const failures: OperatingError[] = [];
  // The workers share this iterator, so each path goes to one of them.
  const remaining = paths.values();
  const progress = new JobCounters(systemClock);
  progress.totalItems = paths.length;
  const work = async (): Promise<void> => {
    for (const path of remaining) {
      const name = Buffer.concat([Buffer.from(mountpoint + '/'), Buffer.from(path, 'latin1')]);
      await fsyncFile(name).catch((error: unknown) => {
        failures.push(asOperatingError(error));
      });
      progress.advance(0, 1);
    }
  };
  const workers = Array.from({ length: FSYNCS_IN_FLIGHT }, work);
  await ticking(PROGRESS_INTERVAL_MS, Promise.all(workers), () => {
    const { doneItems: done, secondsLeft } = progress;
    output.progress('sync', {
      fraction: done / paths.length,
      secondsLeft,
      details: [`${done} of ${plural(paths.length, 'file')}`],
    });
  });
  return failures;
}

async function fsyncFile(name: Buffer): Promise<void> {
  const path = decodeName(name);
  let file: FileHandle;
  try {
    file = await open(name, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (error) {
    const { code, message } = asOperatingError(error);
    // The file was unlinked or renamed in the meantime. This name no longer needs its content, and the daemon's sync
    // covers the rename.
    if (code === 'ENOENT' || code === 'ELOOP') return;
    throw new OperatingError(code, `the latest writes to a file that is still open may not be durable: ${message}`, {
      path,
      hint: 'All other writes are durable. Close this file, or let this user read it, and sync again.',
    });
  }
  try {
    await file.sync();
  } catch (error) {
    throw asOperatingError(error, { path, hint: 'Unsaved changes to this file were lost. Write it again.' });
  } finally {
    await file.close();
  }
}
