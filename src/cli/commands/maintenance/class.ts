/**
 * `ostraka class`: defines storage classes, gives them to files and directories, and controls the job that converts
 * their data.
 */
import type { FileReference } from '../../../admin/api/paths.js';
import type { PathClass } from '../../../admin/classes/operations.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatCode, parseCode } from '../../../base/values/code.js';
import { parseCompression } from '../../../base/values/compression.js';
import { formatBytes } from '../../../base/values/size.js';
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import type { ClassDescription } from '../../../admin/monitoring/api/class-report.js';
import { jobReport } from '../../../admin/monitoring/api/status-report.js';
import { noun, remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import type { Output } from '../../shared/output.js';
import { POOL, poolPath, onlyOne } from '../../shared/parameters.js';
import { withPath, ON_POOL } from '../../shared/path-on-pool.js';
import { printClassTable, classFields } from '../reports.js';
import {
  controlJob,
  type JobOf,
  jobRequest,
  lastRunText,
  paceHelp,
  PRIORITY,
  RATE,
  refuseFailed,
  requestJob,
  shouldWaitForJob,
  watchJob,
} from '../../shared/watch-job.js';
import { printSurvival } from './after-watch.js';

/** How often to poll while the daemon applies a class to a tree. */
const POLL_MS = 100;

export const storageClass = noun('class', 'give directories their own code, compression and disks', {
  help: `
A storage class is an erasure code, a compression setting and, optionally, a
group of disks. Every pool has the class STANDARD. New files and directories
inherit the class of their directory, and S3 clients choose one with the header
x-amz-storage-class. Existing data is converted while the pool stays in use.`,
  examples: ['define photos ARCHIVE --code 6+3 --compression zstd:9', 'set /srv/photos/2019 ARCHIVE'],
}).of([
  remoteCommand('define', 'create a storage class, or change one', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '<CLASS>': 'the name of the class: letters, digits, dashes and underscores, in any case',
      '--code <K+M>': {
        about: 'the number of data and parity shards',
        parse: (text: string) => formatCode(parseCode(text)),
      },
      '--compression <SETTING>': { about: 'off, zstd, or zstd:LEVEL', parse: parseCompression },
      '--disks <GROUP>': onlyOne('the group of disks that holds its data (see "ostraka disk group"), or all'),
      '--watch': 'show progress until existing data is converted',
    },
    help: `
A new class has the code of STANDARD, no compression and all disks, unless an
option says otherwise. For a class that exists, an option that is not given
stays unchanged, and the data of the class is converted.

Redefining STANDARD moves a pool that has grown to a wider code. Its compression
is the pool's setting "compression"; given here, it also applies to the existing
data. The index gains as much parity as the strongest class has.

If the pool is not mounted, the command opens it and waits for the conversion.`,
    examples: ['photos ARCHIVE --code 6+3 --disks hdd', 'photos STANDARD --code 8+2 --watch'],
  }).action(({ context, output, pool, open }, { class: name, code, compression, disks, watch }) =>
    open(async (client, { unmounted }) => {
      const change = await client.request({ verb: 'class-define', name, code, compression, disks });
      output.warnings(change.warnings);
      output.line(`The class ${change.name} ${change.created ? 'is defined' : 'now has'}: ${classText(change)}.`);
      if (change.created) output.line(`Use it with: ostraka class set PATH ${change.name}`);
      const converting = await followConversion(context, client, pool, change.converting && !change.created, {
        watch,
        unmounted,
      });
      output.result({ ...change, converting });
    }),
  ),
  remoteCommand('list', 'show the storage classes of a pool, and how many lost disks each survives', {
    clusterName: 'whole',
    takes: POOL,
    help: 'Classes that share disks also share their free space.',
  }).action((session) => {
    const show: Show = async ({ output, pool }, client) => {
      const report = await client.request({ verb: 'status' });
      const classes =
        report.classes ??
        refuse('EPROTO', 'the running daemon is too old to know storage classes', `Run "ostraka restart ${pool}".`);
      output.result(classes);
      printClassTable(output, classes);
      output.line();
      output.fields(classFields(report));
    };
    return forPartitions(session, { verb: 'status' }, show, { quiet: true });
  }),
  remoteCommand('set', 'give a file or a directory tree a storage class', {
    clusterName: 'whole',
    takes: {
      ...ON_POOL,
      '<PATH>': poolPath('a file or directory on a mounted pool or in POOL'),
      '<CLASS>': 'a defined class',
      '--watch': 'show progress until existing data is converted',
    },
    help: `
A directory passes the class on to everything below it, including older versions
and files that only snapshots have. The command waits until all of that has the
class. The data is then converted in the background.

A file keeps its class when it is renamed or linked.`,
    examples: ['/srv/photos/2019 ARCHIVE', '/srv/photos/2019/cover.jpg STANDARD --watch', 'photos /2019 ARCHIVE'],
  }).action(({ context }, { pool: named, path, class: name, watch }) => {
    const requestFor = (place: FileReference) => ({ verb: 'class-set', ...place, name }) as const;
    return withPath(context, named, path, requestFor, async ({ session, client, pool, place, unmounted }) => {
      const { output } = session;
      const begun = await client.request(requestFor(place));
      const found = await awaitApplied(output, client, place, begun);
      output.line(`${path} has the class ${found.class.name}: ${classText(found.class)}.`);
      const converting = await followConversion(session, client, pool, found.converting, { watch, unmounted });
      output.result({ path, class: found.class, converting });
    });
  }),
  remoteCommand('show|get', 'show the storage class of a file or directory', {
    clusterName: 'whole',
    takes: { ...ON_POOL, '<PATH>': poolPath('a file or directory on a mounted pool or in POOL') },
    help: '"ostraka where" shows how a file is stored now.',
    examples: ['/srv/photos/2019'],
  }).action(({ context }, { pool, path }) => {
    const requestFor = (place: FileReference) => ({ verb: 'class-show', ...place }) as const;
    return withPath(context, pool, path, requestFor, async ({ session: { output }, client, place, isDirectory }) => {
      const found = await client.request(requestFor(place));
      const converting = (isDirectory ?? found.is_directory) ? undefined : found.converting;
      output.line(
        `${path}: ${found.class.name} (${classText(found.class)})${converting ? '; it awaits conversion' : ''}`,
      );
      output.result({ path, class: found.class, converting });
    });
  }),
  remoteCommand('convert', 'rewrite the data that does not match its storage class', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '--watch': 'show progress until the conversion ends',
      ...RATE,
      ...PRIORITY,
      '--status': 'only show the current or last conversion',
      '--pause': 'pause the conversion',
      '--resume': 'resume a paused conversion',
      '--cancel': 'cancel the conversion; data that was converted stays so',
    },
    help: `
The conversion starts by itself after a change of class, and continues after an
unmount or a crash. This command also searches the whole pool for data that does
not match its class.

Contents, times, ETags and version ids do not change, and snapshots and copies
in one class still share their data. The job stops while a class lacks disks or
is nearly full, and is tried again later.

${paceHelp(10)}

A paused conversion stays paused until it is resumed. A cancelled one starts
again after a day, or with the next change made with "ostraka class".

If the pool is not mounted, the command opens it and waits for the end.`,
    examples: ['photos --watch', 'photos --rate 50M', 'photos --pause'],
  }).action(async (session, given) => {
    const [action = 'start', other] = (['status', 'pause', 'resume', 'cancel'] as const).filter(
      (control) => given[control],
    );
    if (other !== undefined) refuse('EINVAL', `--${action} and --${other} exclude each other`);
    // The search starts the job.
    const request = action === 'start' ? ({ verb: 'class-search' } as const) : jobRequest('convert', given);
    await forPartitions(session, request, async ({ context, output, pool }, client, opened) => {
      const before = await requestJob(client, 'convert', 'status');
      const wasActive = isJobActive(before.job);
      if (!wasActive && (given.pause ?? given.resume)) {
        refuse('ENOENT', 'no conversion is running', `Start one with: ostraka class convert ${pool}`);
      }
      if (action === 'start' && !wasActive) await client.request({ verb: 'class-search' });
      const watchesStatus = given.status === true && given.watch === true;
      const waits = watchesStatus || shouldWaitForJob(given, opened);
      await controlJob(output, client, 'convert', { ...given, waits }, (answer) => printConversion(output, answer));
      if (waits) await printSurvival(context, client);
    });
  }),
  remoteCommand('remove|delete', 'remove a storage class that nothing uses', {
    clusterName: 'whole',
    takes: { ...POOL, '<CLASS>': 'the class' },
    help: 'The command reads all inodes and blobs to find out whether the class is in use.',
    examples: ['photos ARCHIVE'],
  }).action(async ({ output, send }, { class: name }) => {
    await send({ verb: 'class-remove', name });
    output.line(`The class ${name.toUpperCase()} is removed.`);
    output.result({ name: name.toUpperCase(), removed: true });
  }),
]);

function classText({ code, compression, group }: ClassDescription): string {
  const disks = group === null ? 'all disks' : `disks of the group "${group}"`;
  return `code ${code}, compression ${compression}, ${disks}`;
}

/** Waits until the class has reached every file. The daemon continues if the command is interrupted. */
async function awaitApplied(
  output: Output,
  client: DaemonClient,
  place: FileReference,
  first: PathClass,
): Promise<PathClass> {
  let found = first;
  while (found.applying) {
    const { job } = await requestJob(client, 'convert', 'status');
    if (job.state === 'failed') {
      refuse('EIO', `the class has not reached all files: ${job.message ?? ''}`, 'The daemon keeps trying.');
    }
    if (found !== first) output.progress('class set', { details: [`${found.visited - first.visited} entries`] });
    await systemClock.sleep(POLL_MS);
    found = await client.request({ verb: 'class-show', ...place });
  }
  return found;
}

function printConversion(output: Output, { job }: JobOf<'convert'>): void {
  const { result } = job;
  if (isJobActive(job)) return;
  if (job.state === 'idle') {
    output.line('Nothing has been converted yet.');
  } else if (job.state !== 'done' || result === null) {
    output.line(`convert: ${lastRunText(jobReport(job))}`);
  } else if (result.bytes === 0) {
    output.line('All data matches its class.');
  } else {
    output.line(
      `All data matches its class; ${formatBytes(result.bytes)} of ${plural(result.files, 'file')} were converted.`,
    );
  }
}

interface Waiting {
  readonly watch: boolean | undefined;
  readonly unmounted: boolean;
}

/**
 * Follows up a change of the classes, and returns true if data still waits to be converted. It never waits for a paused
 * conversion.
 */
export async function followConversion(
  context: CommandContext,
  client: DaemonClient,
  pool: string,
  converts: boolean,
  how: Waiting,
): Promise<boolean> {
  if (!converts) {
    if (how.watch) await printSurvival(context, client);
    return false;
  }
  const { output } = context;
  const waits = how.watch ?? how.unmounted;
  const { job } = await requestJob(client, 'convert', 'status');
  const isPaused = job.state === 'paused';
  if (isPaused) {
    output.line(`The conversion of existing data is paused. Resume it with: ostraka class convert ${pool} --resume`);
  } else if (!waits) {
    output.line(`Existing data is converted in the background. Watch it with: ostraka class convert ${pool} --watch`);
  } else {
    const answer = await watchJob(output, client, 'convert');
    refuseFailed(answer);
    printConversion(output, answer);
    await printSurvival(context, client);
  }
  return isPaused || !waits;
}
