/**
 * `ostraka scrub`, `heal` and `rebalance`: start, watch and control the jobs that keep the shards of a pool intact and
 * evenly spread.
 */
import { InvalidArgumentError } from 'commander';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, isErrno, orElse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatDuration, parseDuration } from '../../../base/values/duration.js';
import { formatBytes } from '../../../base/values/size.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import type { FullScrubResult } from '../../../engine/durability/metadata/full-scrub.js';
import { isWaitingMount } from '../../../frontend/fuse/stale-mount.js';
import type { DiskReport } from '../../../admin/monitoring/api/status-report.js';
import { remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { forPartitions } from '../../shared/each-partition.js';
import { printHealth, requestHealth } from '../../shared/health.js';
import { type Output, typedPaths } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { countText } from '../reports.js';
import { formatSince, formatLevel } from '../../shared/values.js';
import {
  controlJob,
  type Controls,
  type JobOf,
  jobRequest,
  paceHelp,
  PRIORITY,
  RATE,
  shouldWaitForJob,
} from '../../shared/watch-job.js';
import { withDaemon } from '../../shared/with-pool.js';
import { printSurvival } from './after-watch.js';
import { printMetadata } from './check.js';

/** The next daemon may have to copy the whole index first. */
const NEXT_DAEMON_LIMIT_MS = 600_000;
const NEXT_DAEMON_POLL_MS = 250;

function convertSeconds(text: string): number {
  const seconds = Math.floor((parseDuration(text) ?? 0) / 1000);
  if (seconds < 1) throw new InvalidArgumentError('Give a time of at least a second, such as 12h or 7d.');
  return seconds;
}

export const scrub = remoteCommand('scrub', 'read and verify everything on the disks, and repair any damage', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--watch': 'show progress until the scrub ends',
    ...RATE,
    ...PRIORITY,
    '--within <TIME>': {
      about: 'speed up as needed to end within this time (default: the setting scrub-interval, or 30d)',
      convert: convertSeconds,
      conflicts: ['pause', 'resume', 'cancel', 'status'],
    },
    '--pause': 'pause the scrub',
    '--resume': 'resume a paused scrub',
    '--cancel': 'cancel the scrub; the next one starts from the beginning',
    '--status': 'show the progress and the last runs without starting a scrub',
    '--if-leader': {
      about: "in a cluster: do nothing unless this machine leads the pool's partition",
      clusterName: 'first',
    },
    '--if-due': { about: 'do nothing unless a scrub is due by the setting scrub-interval', clusterName: 'refused' },
  },
  help: `
Scrub first verifies and repairs the pool's metadata on every disk: the
replicas, logs and backups of the index, the superblocks and the lineage
records.

It then reads every record in disk order, verifies its checksums, and compares
the disks with the index. A record that the index lists but the disk lacks is
missing. A record that the index does not list is left over. Damaged and missing
records are rebuilt from the other disks. A damaged record is kept in "damaged/"
on its disk for inspection. Nothing is deleted on suspicion.

Each record is also compared with its digest in the index. If a blob has no
digests, scrub compares its parity with its data, rewrites the shards that it
can identify as wrong, and stores the digests. If it cannot identify them, it
lists the files and fails until they are restored or deleted.

${paceHelp(1)}

It speeds up as needed to end in time, unless its priority is low. Heal, drain
and rebalance go before a scrub. After an unmount or a crash, it continues at
the next mount.

On a mounted pool, the command starts the scrub and returns, unless --watch is
given. If the pool is not mounted, the command opens it and waits until the
scrub ends. If a scrub is already running, the command starts no second one, and
--rate, --priority and --within change its pace.

Examples:
  ostraka scrub photos                   start a scrub, or show its progress
  ostraka scrub photos --watch           also wait, with a progress bar
  ostraka scrub photos --rate 200M       read at most 200 MiB/s in total
  ostraka scrub photos --priority high   do not give way to users
  ostraka scrub photos --pause           pause until --resume, across unmounts
  ostraka scrub photos --status --json   show the progress and the last runs`,
}).action(async (session, { ifLeader, ifDue, within, ...given }) => {
  const schedule = ifDue ? await session.send({ verb: 'scrub-schedule' }) : undefined;
  if (schedule?.is_due === false) {
    session.output.line(`No scrub of pool "${session.pool}" is due.`);
    return session.output.result({ job: null });
  }
  const options = within === undefined ? undefined : { within };
  let watching = false;
  const attempt = (controls: Controls): Promise<void> =>
    forPartitions(
      session,
      jobRequest('scrub', { ...controls, options }),
      async ({ context, output, pool }, client, opened) => {
        if (ifLeader && !watching) {
          const { cluster } = await client.request({ verb: 'status' });
          if (cluster !== undefined && cluster.leader !== cluster.node) {
            output.line(`Another node leads pool "${pool}", so nothing was done.`);
            return output.result({ job: null, leader: cluster.leader });
          }
        }

        const waits = watching || shouldWaitForJob(controls, opened);
        const onAccepted = (): void => {
          watching = waits;
        };
        const controlling = { ...controls, options, waits, follows: controls.watch, onAccepted };
        await controlJob(output, client, 'scrub', controlling, async (answer) => {
          const showsNames = !(await hidesNames(context, pool));
          printScrub(output, answer, showsNames);
          output.line();
          if (waits) await printSurvival(context, client);
          return printHealth(output, await requestHealth(client));
        });
      },
    );
  await attempt(given).catch(async (error: unknown) => {
    // A scrub that finds the working replica damaged has the daemon replaced, and the next daemon continues the scrub.
    if (!watching || session.remote || !isErrno(error, 'ECONNRESET')) throw error;
    const wasReplaced = await nextDaemon(session, session.pool);
    if (!wasReplaced) throw error;
    session.output.note('The daemon was replaced. The scrub continues.');
    await attempt({ status: true });
  });
});

/** Waits while the pool's mount waits for its next daemon. Resolves true if one answers. */
async function nextDaemon({ folders }: CommandContext, name: string): Promise<boolean> {
  const definition = await readDefinition(folders, name);
  const { lastMountpoint } = definition;
  const endMs = systemClock.monotonicMs() + NEXT_DAEMON_LIMIT_MS;
  let waiting = true;
  while (waiting && systemClock.monotonicMs() < endMs) {
    await systemClock.sleep(NEXT_DAEMON_POLL_MS);
    waiting = lastMountpoint !== null && (await isWaitingMount(lastMountpoint, name).catch(orElse(false)));
    if (await withDaemon(folders, definition, (client) => client !== undefined)) return true;
  }
  return false;
}

/**
 * The output of the scheduled scrub goes to the systemd journal, which must not hold the names in an encrypted pool
 * (I13).
 */
async function hidesNames({ folders, remote }: CommandContext, name: string): Promise<boolean> {
  if (process.env.JOURNAL_STREAM === undefined || process.stdout.isTTY) return false;
  if (remote !== undefined) return true;
  const { encryption } = await readDefinition(folders, name);
  return encryption !== undefined;
}

function printScrub(output: Output, { job, history }: JobOf<'scrub'>, showsNames: boolean): void {
  if (job.state === 'idle') {
    output.line('This pool has never been scrubbed.');
  } else if (!isJobActive(job) && job.result !== null) {
    printResult(output, job.result, job.state === 'done', showsNames);
  } else if (job.state === 'failed') {
    output.line(`The last scrub failed: ${job.message ?? ''}`);
  } else if (!isJobActive(job)) {
    output.line('The last scrub was cancelled.');
  }
  if (history.length === 0) return;

  const rows = history.map(({ startedAt, finishedAt, doneBytes, doneItems, message, outcome, result }) => {
    const counts = [result?.badRecords, result?.missingRecords, result?.repairedRecords, result?.unreferencedRecords];
    return [
      formatSince(finishedAt),
      formatDuration(finishedAt - startedAt),
      formatBytes(doneBytes),
      doneItems,
      ...counts,
      message ?? outcome,
    ];
  });
  output.line();
  output.table(
    ['FINISHED', 'TOOK', 'READ', 'RECORDS', 'BAD', 'MISSING', 'REPAIRED', 'LEFT OVER', 'OUTCOME'],
    rows,
    [2, 3, 4, 5, 6, 7],
    8,
  );
}

/** @param clean the scrub read everything and left no damage */
function printResult(output: Output, found: FullScrubResult, clean: boolean, showsNames: boolean): void {
  const { colours } = output;
  if (found.metadata !== undefined) printMetadata(output, found.metadata, ['damaged', 'unverified', 'repaired']);
  output.line(
    `${plural(found.disks, 'disk')} read: ${formatBytes(found.bytes)} in ` +
      `${plural(found.records, 'record')} of ${plural(found.segments, 'segment')}, every frame verified.`,
  );
  const damaged = found.badRecords + found.missingRecords;
  if (damaged === 0) {
    output.line(
      clean ? colours.green('No record is damaged or missing.') : 'The records that were read match their checksums.',
    );
  } else {
    const text =
      `${plural(found.badRecords, 'record was', 'records were')} damaged and ${found.missingRecords} missing; ` +
      `${plural(found.repairedRecords, 'is', 'are')} repaired.`;
    output.line(found.repairedRecords >= damaged ? colours.yellow(text) : colours.red(text));
  }
  // The result of a scrub by an earlier version has no such fields.
  if (found.comparedBlobs > 0) {
    output.line(
      `Parity was compared with data in ${plural(found.comparedBlobs, 'blob')} without digests; ` +
        `${plural(found.wrongShards, 'shard was', 'shards were')} identified as wrong.`,
    );
  }
  if (found.inconsistentBlobs > 0) {
    output.line(
      colours.red(
        `In ${plural(found.inconsistentBlobs, 'blob')} parity and data disagree beyond repair. ` +
          'These files may have wrong content:',
      ),
    );
    const paths = showsNames ? typedPaths(found.inconsistentFiles) : ['(not shown, because the pool is encrypted)'];
    for (const path of paths) output.line(`  ${path}`);
    output.line('"ostraka check" lists all such files. Reading the affected parts fails with EIO.');
    output.line(
      'Restore the files from a backup, or delete them. To copy them as they are, mount the pool with "-o salvage".',
    );
  }
  if (found.unreferencedRecords > 0) {
    output.line(
      `${plural(found.unreferencedRecords, 'record belongs', 'records belong')} to no file. ` +
        'The space is freed once the daemon has confirmed that.',
    );
  }
  if (found.strayBytes > 0) {
    output.line(
      `${formatBytes(found.strayBytes)} could not be parsed as records: damaged data, or writes torn by a power cut.`,
    );
  }
  for (const { disk, reason } of found.skippedDisks) output.line(colours.red(`Disk ${disk} was skipped: ${reason}`));
}

export const heal = remoteCommand('heal', 'rebuild missing or damaged shards, and confirm that all blobs are intact', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--watch': 'show progress until the heal ends',
    ...PRIORITY,
    '--cancel': 'cancel the running heal; it starts again when a disk returns',
  },
  help: `
Rebuilds missing or damaged shards from the other shards of their blobs,
starting with the most endangered blobs. A mounted pool does this automatically
as soon as the disks allow. This command starts it now and reports its progress.

At the end, heal counts all blobs. It succeeds only if every shard is in its
place on a disk that is online. Otherwise it reports what is missing and exits
with an error. "ostraka status" shows when the blobs were last counted.

${paceHelp(50)}
Blobs with no redundancy left are always rebuilt at full speed.

If the pool is not mounted, the command opens it and waits until heal ends.`,
  examples: ['photos --watch', 'photos --priority high'],
}).action((session, given) =>
  forPartitions(session, jobRequest('heal', given), ({ context, output }, client, opened) => {
    const waits = shouldWaitForJob(given, opened);
    return controlJob(output, client, 'heal', { ...given, waits }, async ({ job }) => {
      if (waits && job.state === 'done') output.lines(await removeRebuiltDisks(context, client));
      if (job.state === 'cancelled') output.line('The heal was cancelled.');
      // While a heal runs, `result` is that of the previous one.
      if (!isJobActive(job) && job.result !== null) output.line(countText(job.result));
      if (waits) await printSurvival(context, client);
      return printHealth(output, await requestHealth(client));
    });
  }),
);

/**
 * Removes the failed disks that a heal has emptied, and returns a sentence about each. The daemon does that too, but
 * only at its next periodic attempt. A command on another machine leaves it to the daemon, because its token need not
 * allow it.
 */
export async function removeRebuiltDisks({ output, remote }: CommandContext, client: DaemonClient): Promise<string[]> {
  if (remote) return [];
  const { disks } = await client.request({ verb: 'status' });
  const removed: string[] = [];
  for (const disk of disks) {
    if (disk.state !== 'failed') continue;
    const isGone = await remove(client, output, disk);
    if (isGone) {
      removed.push(`Disk ${disk.number} (${disk.path}) has left the pool, because all of its shards are rebuilt.`);
    }
  }
  return removed;
}

async function remove(client: DaemonClient, output: Output, { number }: DiskReport): Promise<boolean> {
  try {
    const { gone } = await client.request({ verb: 'disk-remove', disk: String(number), force: false });
    return gone;
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    // ENOENT means that the daemon has removed the disk in the meantime.
    if (code !== 'ENOENT') output.warning(`disk ${number} cannot leave the pool yet: ${message}`);
    return code === 'ENOENT';
  }
}

export const rebalance = remoteCommand('rebalance', 'move data until the disks are about equally full', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--watch': 'show progress until the rebalance ends',
    ...RATE,
    ...PRIORITY,
    '--pause': 'pause the rebalance',
    '--resume': 'resume a paused rebalance',
    '--cancel': 'cancel the rebalance; data that was moved stays where it is',
  },
  help: `
New data always favours the emptier disks. This command also moves existing data
from fuller to emptier disks, until their fill levels differ by less than 5
percentage points. Run it after "ostraka disk add", for example.

Zones are respected, and redundancy is never reduced. The code and the zones may
limit what can move, as when there are only as many disks as shards. The command
then moves what it can and reports the levels.

${paceHelp(1)}

Heal and drain go before it. It continues after an unmount or a crash. If the
pool is not mounted, the command opens it and waits until the rebalance ends.`,
  examples: ['photos --watch', 'photos --rate 50M', 'photos --cancel'],
}).action((session, given) =>
  forPartitions(session, jobRequest('rebalance', given), async ({ context, output }, client, opened) => {
    await controlJob(output, client, 'rebalance', { ...given, waits: shouldWaitForJob(given, opened) }, ({ job }) => {
      if (job.state === 'cancelled') output.line('The rebalance was cancelled.');
      if (isJobActive(job) || job.result === null) return;
      const { even, movedBytes, movedShards, levels } = job.result;
      const state = even ? 'The disks are balanced' : 'The disks are as balanced as the code and the zones allow';
      output.line(`${state}; ${formatBytes(movedBytes)} in ${plural(movedShards, 'shard was', 'shards were')} moved.`);
      const rows = levels.map(({ disk, before, after }) => [disk, formatLevel(before), formatLevel(after)]);
      output.table(['DISK', 'BEFORE', 'NOW'], rows, [0, 1, 2]);
    });
    if (shouldWaitForJob(given, opened)) await printSurvival(context, client);
  }),
);
