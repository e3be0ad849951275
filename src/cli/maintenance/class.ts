/** `ostraka class`: defines, lists and removes storage classes, and gives them to files and directories. */
import type { Command } from 'commander';
import type { ClassChange, PathClass } from '../../admin/classes/operations.js';
import { requestStatus } from '../../admin/client/pool-status.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { formatCode, parseCode } from '../../base/values/code.js';
import { parseCompression } from '../../base/values/compression.js';
import type { ClassDescription } from '../../monitoring/api/class-report.js';
import type { Context } from '../shared/context.js';
import { withPath } from '../shared/path-on-pool.js';
import { progressView } from '../shared/progress.js';
import { requestJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';
import { addConvert, followConversion } from './class-convert.js';
import { classFields, printClassTable } from './class-status.js';

/** How often to poll while the daemon applies a class to a tree. */
const POLL_MS = 100;

const ABOUT = `
A storage class is an erasure code, a compression setting and, optionally, a
group of disks. Every pool has the class STANDARD. New files and directories
inherit the class of their directory, and S3 clients choose one with the header
x-amz-storage-class. Existing data is converted while the pool stays in use.

Example:
  ostraka class define photos ARCHIVE --code 6+3 --compression zstd:9
  ostraka class set /srv/photos/2019 ARCHIVE
`;

const DEFINE_HELP = `
A new class has the code of STANDARD, no compression and all disks, unless an
option says otherwise. For a class that exists, an option that is not given
stays unchanged, and the data of the class is converted.

Redefining STANDARD moves a pool that has grown to a wider code. Its compression
is the pool's setting "compression"; given here, it also applies to the existing
data.

If the pool is not mounted, the command opens it and waits for the conversion.

Example:
  ostraka class define photos ARCHIVE --code 6+3 --disks hdd
  ostraka class define photos STANDARD --code 8+2 --watch
`;

const SET_HELP = `
A directory passes the class on to everything below it, including older versions
and files that only snapshots have. The command waits until all of that has the
class. The data is then converted in the background.

A file keeps its class when it is renamed or linked.

Example:
  ostraka class set /srv/photos/2019 ARCHIVE
  ostraka class set /srv/photos/2019/cover.jpg STANDARD --watch
`;

export function addClass(program: Command, context: Context): void {
  const parent = program.command('class').description('give directories their own code, compression and disks');
  parent.addHelpText('after', ABOUT);
  addDefine(parent, context);
  addList(parent, context);
  addSet(parent, context);
  addShow(parent, context);
  addConvert(parent, context);
  addRemove(parent, context);
}

function classText({ code, compression, group }: ClassDescription): string {
  return `code ${code}, compression ${compression}, ${group === null ? 'all disks' : `disks of the group "${group}"`}`;
}

interface DefineOptions {
  readonly code?: string;
  readonly compression?: string;
  readonly disks?: string;
  readonly watch?: boolean;
}

function addDefine(parent: Command, context: Context): void {
  const { output } = context;
  parent
    .command('define')
    .description('create a storage class, or change one')
    .argument('<NAME>', 'the pool')
    .argument('<CLASS>', 'the name of the class: letters, digits, dashes and underscores, in any case')
    .option('--code <K+M>', 'the number of data and parity shards')
    .option('--compression <SETTING>', 'off, zstd, or zstd:LEVEL')
    .option('--disks <GROUP>', 'the group of disks that holds its data (see "ostraka disk group"), or all')
    .option('--watch', 'show progress until existing data is converted')
    .option('--json', 'print JSON')
    .addHelpText('after', DEFINE_HELP)
    .action(async (pool: string, name: string, options: DefineOptions) => {
      const code = options.code === undefined ? undefined : formatCode(parseCode(options.code));
      const compression = options.compression === undefined ? undefined : parseCompression(options.compression);
      await withPool(context, pool, 'class define', async (client, { unmounted }) => {
        const change = (await client.request({ verb: 'class-define', name, code, compression, disks: options.disks })) as ClassChange;
        for (const warning of change.warnings) output.warning(warning);
        output.line(`The class ${change.name} ${change.created ? 'is defined' : 'now has'}: ${classText(change)}.`);
        if (change.created) output.line(`Use it with: ostraka class set PATH ${change.name}`);
        const follows = change.converting && !change.created;
        output.result({
          ...change,
          converting: follows && (await followConversion(output, client, pool, options.watch === true || unmounted)),
        });
      });
    });
}

function addList(parent: Command, context: Context): void {
  const { output } = context;
  parent
    .command('list')
    .description('show the storage classes of a pool, and how many lost disks each survives')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nClasses that share disks also share their free space.\n\nExample:\n  ostraka class list photos\n')
    .action(async (pool: string, options: { json?: boolean }) => {
      const report = await withPool(context, pool, 'class list', requestStatus, { quiet: true });
      const { classes } = report;
      if (!classes)
        throw new OperatingError('EPROTO', 'the running daemon is too old to know storage classes', {
          hint: `Run "ostraka restart ${pool}".`,
        });
      if (options.json === true) return output.json(classes);
      printClassTable(output, classes);
      output.line();
      for (const [label, text] of classFields(report)) output.field(label, text);
    });
}

function addSet(parent: Command, { folders, output }: Context): void {
  parent
    .command('set')
    .description('give a file or a directory tree a storage class')
    .argument('<PATH>', 'a file or directory on a mounted pool')
    .argument('<CLASS>', 'a defined class')
    .option('--watch', 'show progress until existing data is converted')
    .option('--json', 'print JSON')
    .addHelpText('after', SET_HELP)
    .action(async (path: string, name: string, options: { watch?: boolean }) => {
      await withPath(folders, path, async (client, { pool, ino }) => {
        const found = await applied(client, ino, (await client.request({ verb: 'class-set', ino, name })) as PathClass);
        output.line(`${path} has the class ${found.class.name}: ${classText(found.class)}.`);
        const converting = found.converting && (await followConversion(output, client, pool, options.watch === true));
        output.result({ path, class: found.class, converting });
      });
    });
}

/** Waits until the class has reached every file. The daemon continues if the command is interrupted. */
async function applied(client: ControlClient, ino: number, first: PathClass): Promise<PathClass> {
  const view = progressView();
  try {
    for (let found = first, polls = 0; ; polls++) {
      if (!found.applying) return found;
      const { job } = await requestJob(client, 'convert', 'status');
      if (job.state === 'failed')
        throw new OperatingError('EIO', `the class has not reached all files: ${job.message ?? ''}`, { hint: 'The daemon keeps trying.' });
      const details = [`${found.visited - first.visited} entries`];
      if (polls > 0) view.show({ label: 'class set', state: undefined, fraction: undefined, secondsLeft: null, details, message: null });
      await systemClock.sleep(POLL_MS);
      found = (await client.request({ verb: 'class-show', ino })) as PathClass;
    }
  } finally {
    view.end();
  }
}

function addShow(parent: Command, { folders, output }: Context): void {
  parent
    .command('show')
    .alias('get')
    .description('show the storage class of a file or directory')
    .argument('<PATH>', 'a file or directory on a mounted pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\n"ostraka where" shows how a file is stored now.\n\nExample:\n  ostraka class show /srv/photos/2019\n')
    .action(async (path: string) => {
      await withPath(folders, path, async (client, { ino, isDirectory }) => {
        const found = (await client.request({ verb: 'class-show', ino })) as PathClass;
        const converting = found.converting && !isDirectory;
        output.line(`${path}: ${found.class.name} (${classText(found.class)})${converting ? '; it awaits conversion' : ''}`);
        output.result({ path, class: found.class, ...(!isDirectory && { converting }) });
      });
    });
}

function addRemove(parent: Command, context: Context): void {
  parent
    .command('remove')
    .alias('delete')
    .description('remove a storage class that nothing uses')
    .argument('<NAME>', 'the pool')
    .argument('<CLASS>', 'the class')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      '\nThe command reads all inodes and blobs to find out whether the class is in use.\n\nExample:\n  ostraka class remove photos ARCHIVE\n',
    )
    .action(async (pool: string, name: string) => {
      await withPool(context, pool, 'class remove', (client) => client.request({ verb: 'class-remove', name }));
      context.output.line(`The class ${name.toUpperCase()} is removed.`);
      context.output.result({ name: name.toUpperCase(), removed: true });
    });
}
