/**
 * Lists the verbs and builds the `ostraka` command from them. The help, the man pages and shell completion all come
 * from this tree.
 */
import { Command } from 'commander';
import { packageVersion } from '../base/package-root.js';
import type { Declared } from './shared/command.js';
import type { Context } from './shared/context.js';
import { exitCodeHelp } from './shared/exit-codes.js';
import { columnsOf } from './shared/terminal.js';

type Verb = readonly [summary: string, load: (context: Context) => Promise<Declared>];

/**
 * The verbs under the headings of the help. They load on demand, because loading all takes longer than most of them
 * run.
 */
const GROUPS: Readonly<Record<string, Readonly<Record<string, Verb>>>> = {
  'Common commands:': {
    setup: [
      'set up a protected file server, step by step',
      async () => (await import('./commands/starting/setup.js')).setup,
    ],
    server: [
      'run an S3 server on some directories',
      async () => (await import('./commands/starting/server.js')).server,
    ],
    doctor: [
      'show what could still lose your files',
      async () => (await import('./commands/monitoring/doctor.js')).doctor,
    ],
    init: ['create a pool from empty directories', async () => (await import('./commands/pools/init.js')).init],
    mount: ['mount a pool', async () => (await import('./commands/mounting/mount.js')).mount],
    serve: ['run a pool without a mount, for S3', async () => (await import('./commands/mounting/mount.js')).serve],
    unmount: [
      'unmount or stop a pool (also: umount, stop)',
      async () => (await import('./commands/mounting/unmount.js')).unmount,
    ],
    status: ['show disks, health and space', async () => (await import('./commands/monitoring/status.js')).status],
    list: ['show the known pools', async () => (await import('./commands/monitoring/status.js')).list],
    settings: ["show or change a pool's settings", async () => (await import('./commands/pools/settings.js')).settings],
  },
  'Files:': {
    snapshot: [
      'keep, compare and restore earlier states',
      async () => (await import('./commands/pools/snapshot.js')).snapshot,
    ],
    quota: ['limit a tree, a bucket or a user', async () => (await import('./commands/pools/quota.js')).quota],
    lock: ['protect files from any change until a time', async () => (await import('./commands/pools/lock.js')).lock],
    class: [
      'give files their own code and disks',
      async () => (await import('./commands/maintenance/class.js')).storageClass,
    ],
    dedup: ['store equal data once', async () => (await import('./commands/maintenance/dedup.js')).dedup],
    compact: [
      'free the space of overwritten data now',
      async () => (await import('./commands/maintenance/compact.js')).compact,
    ],
    where: ['show which disks a file is on', async () => (await import('./commands/pools/where.js')).where],
    sync: ['wait until everything written is durable', async () => (await import('./commands/pools/sync.js')).sync],
  },
  'Copies:': {
    backup: [
      'keep a copy on another machine or in S3',
      async () => (await import('./commands/backups/backup.js')).backup,
    ],
    send: ['write a snapshot as a stream', async () => (await import('./commands/backups/streams.js')).send],
    receive: [
      'apply a stream to a read-only copy',
      async () => (await import('./commands/backups/streams.js')).receive,
    ],
  },
  'Disks:': {
    disk: ['list, add, replace and remove disks', async () => (await import('./commands/maintenance/disk.js')).disk],
    scrub: [
      'verify everything, and repair any damage',
      async () => (await import('./commands/maintenance/jobs.js')).scrub,
    ],
    heal: ['rebuild missing or damaged shards', async () => (await import('./commands/maintenance/jobs.js')).heal],
    rebalance: [
      'make the disks about equally full',
      async () => (await import('./commands/maintenance/jobs.js')).rebalance,
    ],
  },
  'S3:': {
    s3: ['turn the S3 API on or off', async () => (await import('./commands/s3/servers.js')).s3],
    bucket: ['manage buckets', async () => (await import('./commands/s3/bucket.js')).bucket],
    versions: [
      'list or restore the versions of a file',
      async () => (await import('./commands/s3/versions.js')).versions,
    ],
    lifecycle: ['expire or move objects by rules', async () => (await import('./commands/s3/lifecycle.js')).lifecycle],
    website: ['serve buckets as static websites', async () => (await import('./commands/s3/website.js')).website],
    notification: [
      'report the changes of a bucket',
      async () => (await import('./commands/targets/rules.js')).notification,
    ],
    replication: [
      'copy a bucket to another S3 server',
      async () => (await import('./commands/targets/rules.js')).replication,
    ],
    target: ['define where those two send to', async () => (await import('./commands/targets/target.js')).target],
    upload: [
      'list and abort unfinished multipart uploads',
      async () => (await import('./commands/s3/upload.js')).upload,
    ],
    migrate: [
      'copy buckets from MinIO or another S3 server',
      async () => (await import('./commands/s3/migrate.js')).migrate,
    ],
    share: ['print a temporary URL for a file', async () => (await import('./commands/s3/share.js')).share],
  },
  'Access:': {
    user: ['manage S3 users', async () => (await import('./commands/s3/accounts.js')).user],
    key: ['manage access keys', async () => (await import('./commands/s3/accounts.js')).key],
    group: ['manage groups of users', async () => (await import('./commands/s3/accounts.js')).group],
    role: ['manage the roles that users can assume', async () => (await import('./commands/s3/accounts.js')).role],
    policy: ['store, attach and test policies', async () => (await import('./commands/s3/policy.js')).policy],
    sso: ['manage single sign-on with OpenID Connect', async () => (await import('./commands/s3/sso.js')).sso],
    token: ['manage the tokens of the admin API', async () => (await import('./commands/s3/token.js')).token],
    encryption: [
      'manage the keys of an encrypted pool',
      async () => (await import('./commands/pools/encryption.js')).encryption,
    ],
  },
  'Monitoring:': {
    console: [
      'serve the web console, metrics and admin API',
      async () => (await import('./commands/s3/servers.js')).webConsole,
    ],
    iostat: [
      'show the reads and writes of pools and disks',
      async () => (await import('./commands/monitoring/iostat.js')).iostat,
    ],
    tasks: ['list the background tasks of a pool', async () => (await import('./commands/monitoring/tasks.js')).tasks],
    events: ['show what has happened to a pool', async () => (await import('./commands/monitoring/events.js')).events],
    alert: [
      'report trouble by mail, webhook or command',
      async () => (await import('./commands/monitoring/alert.js')).alert,
    ],
    audit: ['search the audit log', async () => (await import('./commands/monitoring/audit.js')).audit],
  },
  'Repair:': {
    check: [
      'check the consistency of a pool, like fsck',
      async () => (await import('./commands/maintenance/check.js')).check,
    ],
    lost: ['list, put back or give up lost data', async () => (await import('./commands/maintenance/lost.js')).lost],
    recover: [
      'recover from the loss of voters or of etcd',
      async () => (await import('./commands/maintenance/recover.js')).recover,
    ],
    index: [
      'export, import or back up the index',
      async () => (await import('./commands/maintenance/index-command.js')).index,
    ],
  },
  'Machines:': {
    import: [
      'register an existing pool on this machine',
      async () => (await import('./commands/pools/init.js')).register,
    ],
    destroy: ['delete a pool and all files in it', async () => (await import('./commands/pools/destroy.js')).destroy],
    restart: [
      'replace the daemon, and keep the mount',
      async () => (await import('./commands/mounting/unmount.js')).restart,
    ],
    cluster: ['run a pool on several machines', async () => (await import('./commands/cluster/cluster.js')).cluster],
    systemd: ['run a pool as a service', async () => (await import('./commands/mounting/systemd.js')).systemd],
    'install-helper': [
      'let mount(8) mount pools',
      async () => (await import('./commands/mounting/install-helper.js')).installHelper,
    ],
    completion: [
      'print the completion script for a shell',
      async (context) => (await import('./completion/completion.js')).completion(() => buildProgram(context)),
    ],
    // The help omits a verb without a summary.
    'mount-helper': ['', async () => (await import('./commands/mounting/mount-helper.js')).mountHelper],
    'unmount-helper': ['', async () => (await import('./commands/mounting/mount-helper.js')).unmountHelper],
    'server-health': ['', async () => (await import('./commands/starting/server.js')).serverHealth],
    'cluster-host': ['', async () => (await import('./commands/cluster/host-service.js')).clusterHost],
    demo: ['', async () => (await import('./commands/mounting/demo.js')).demo],
    'demo-cluster': ['', async () => (await import('./commands/cluster/demo.js')).clusterDemo],
  },
};

const HELP_COLUMNS = 80;
/** commander wraps a description only if it has this much room. */
const DESCRIPTION_COLUMNS_MIN = 20;

const HELP = `
"ostraka --endpoint URL COMMAND" administers another machine through its console
address, with the token in OSTRAKA_TOKEN. A command that can do this lists the
option in its help.

Example:
  ostraka setup
  ostraka status photos
  ostraka doctor photos
`;

const subcommandTerm = (command: Command): string =>
  `${[command.name(), ...command.aliases()].join('|')} ${command.usage()}`;

/**
 * Builds the command with only the requested verb, or with all verbs if `verb` names none, as for `--help` or a typing
 * error.
 */
export async function buildProgram(context: Context, verb?: string): Promise<Command> {
  const command = new Command('ostraka')
    .description('Combines several ordinary disks into one file system that survives disk failures.')
    .version(await packageVersion())
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      outputError: (text) => context.output.usageError(text),
      getOutHelpWidth: () => Math.min(HELP_COLUMNS, columnsOf(process.stdout, process.env)),
      getErrHelpWidth: () => Math.min(HELP_COLUMNS, columnsOf(process.stderr, process.env)),
    })
    .configureHelp({ minWidthToWrap: DESCRIPTION_COLUMNS_MIN, subcommandTerm })
    .addHelpText('after', () => HELP + exitCodeHelp());
  if (verb === '--version') return command;
  const isKnown = Object.values(GROUPS).some((verbs) => Object.hasOwn(verbs, verb ?? ''));
  for (const [heading, verbs] of Object.entries(GROUPS)) {
    command.commandsGroup(heading);
    for (const [name, [summary, load]] of Object.entries(verbs)) {
      if (!isKnown || name === verb) (await load(context))(command, context, summary === '').summary(summary);
    }
  }
  return command.helpCommand(true).configureHelp({ ...command.configureHelp(), subcommandTerm: (each) => each.name() });
}

/**
 * Runs a command line. commander does not get a leading `--endpoint`, because it would then take that of `share` too.
 */
export async function runCommand(context: Context, line: readonly string[]): Promise<void> {
  const [first = '', ...rest] = line;
  const endpoint = first === '--endpoint' ? (rest.shift() ?? '') : /^--endpoint=(.*)$/s.exec(first)?.[1];
  const words = endpoint === undefined ? line : rest;
  const program = await buildProgram({ ...context, endpoint }, words[0]);
  const reorder =
    words[0] === 'encryption' ? (await import('./commands/pools/encryption.js')).withCommandFirst : undefined;
  await program.parseAsync((await reorder?.(program, context.folders, words)) ?? words, { from: 'user' });
}
