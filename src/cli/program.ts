/**
 * Lists the verbs and builds the `ostraka` command from them. The help, the man pages and shell completion all come
 * from this tree.
 */
import { Command, Help } from 'commander';
import { packageVersion } from '../base/package-root.js';
import type { Declared } from './shared/command.js';
import type { CommandContext } from './shared/context.js';
import { exitCodeHelp } from './shared/exit-codes.js';
import { terminalColumns } from './shared/terminal.js';

interface Verb {
  readonly summary: string;
  readonly load: (context: CommandContext) => Promise<Declared>;
}

const COMMON = 'Common commands:';
const HELP_ALL = '--help-all';

/**
 * The verbs under the headings of the help. They load on demand, because loading all takes longer than most of them
 * run.
 */
const GROUPS: Readonly<Record<string, Readonly<Record<string, Verb>>>> = {
  [COMMON]: {
    setup: {
      summary: 'set up a protected file server, step by step',
      load: () => import('./commands/starting/setup.js').then(({ setup }) => setup),
    },
    server: {
      summary: 'run an S3 server on some directories',
      load: () => import('./commands/starting/server.js').then(({ server }) => server),
    },
    init: {
      summary: 'create a pool from empty directories',
      load: () => import('./commands/pools/init.js').then(({ init }) => init),
    },
    mount: {
      summary: 'mount a pool',
      load: () => import('./commands/mounting/mount.js').then(({ mount }) => mount),
    },
    unmount: {
      summary: 'unmount or stop a pool (also: umount, stop)',
      load: () => import('./commands/mounting/unmount.js').then(({ unmount }) => unmount),
    },
    status: {
      summary: 'show disks, health and space',
      load: () => import('./commands/monitoring/status.js').then(({ status }) => status),
    },
    doctor: {
      summary: 'show what could still lose your files',
      load: () => import('./commands/monitoring/doctor.js').then(({ doctor }) => doctor),
    },
    snapshot: {
      summary: 'keep, compare and restore earlier states',
      load: () => import('./commands/pools/snapshot.js').then(({ snapshot }) => snapshot),
    },
    backup: {
      summary: 'keep a copy on another machine or in S3',
      load: () => import('./commands/backups/backup.js').then(({ backup }) => backup),
    },
    disk: {
      summary: 'list, add, replace and remove disks',
      load: () => import('./commands/maintenance/disk.js').then(({ disk }) => disk),
    },
    du: {
      summary: 'show which folders and history take space',
      load: () => import('./commands/pools/du.js').then(({ du }) => du),
    },
    s3: {
      summary: 'turn the S3 API on or off',
      load: () => import('./commands/s3/servers.js').then(({ s3 }) => s3),
    },
    bucket: {
      summary: 'manage buckets',
      load: () => import('./commands/s3/bucket.js').then(({ bucket }) => bucket),
    },
    key: {
      summary: 'manage access keys',
      load: () => import('./commands/s3/accounts.js').then(({ key }) => key),
    },
    console: {
      summary: 'serve the web console, metrics and admin API',
      load: () => import('./commands/s3/servers.js').then(({ webConsole }) => webConsole),
    },
  },
  'Files:': {
    quota: {
      summary: 'limit a tree, a bucket or a user',
      load: () => import('./commands/pools/quota.js').then(({ quota }) => quota),
    },
    lock: {
      summary: 'protect files from any change until a time',
      load: () => import('./commands/pools/lock.js').then(({ lock }) => lock),
    },
    class: {
      summary: 'give files their own code and disks',
      load: () => import('./commands/maintenance/class.js').then(({ storageClass }) => storageClass),
    },
    dedup: {
      summary: 'store equal data once',
      load: () => import('./commands/maintenance/dedup.js').then(({ dedup }) => dedup),
    },
    compact: {
      summary: 'free the space of overwritten data now',
      load: () => import('./commands/maintenance/compact.js').then(({ compact }) => compact),
    },
    where: {
      summary: 'show which disks a file is on',
      load: () => import('./commands/pools/where.js').then(({ where }) => where),
    },
    sync: {
      summary: 'wait until everything written is durable',
      load: () => import('./commands/pools/sync.js').then(({ sync }) => sync),
    },
  },
  'Streams:': {
    send: {
      summary: 'write a snapshot as a stream',
      load: () => import('./commands/backups/streams.js').then(({ send }) => send),
    },
    receive: {
      summary: 'apply a stream to a read-only copy',
      load: () => import('./commands/backups/streams.js').then(({ receive }) => receive),
    },
  },
  'Upkeep:': {
    scrub: {
      summary: 'verify everything, and repair any damage',
      load: () => import('./commands/maintenance/jobs.js').then(({ scrub }) => scrub),
    },
    heal: {
      summary: 'rebuild missing or damaged shards',
      load: () => import('./commands/maintenance/jobs.js').then(({ heal }) => heal),
    },
    rebalance: {
      summary: 'make the disks about equally full',
      load: () => import('./commands/maintenance/jobs.js').then(({ rebalance }) => rebalance),
    },
  },
  'S3:': {
    apply: {
      summary: 'set up buckets and users from a YAML file',
      load: () => import('./commands/apply/apply.js').then(({ apply }) => apply),
    },
    config: {
      summary: 'write that file for an existing pool',
      load: () => import('./commands/apply/config-export.js').then(({ config }) => config),
    },
    versions: {
      summary: 'list or restore the versions of a file',
      load: () => import('./commands/s3/versions.js').then(({ versions }) => versions),
    },
    lifecycle: {
      summary: 'expire or move objects by rules',
      load: () => import('./commands/s3/lifecycle.js').then(({ lifecycle }) => lifecycle),
    },
    website: {
      summary: 'serve buckets as static websites',
      load: () => import('./commands/s3/website.js').then(({ website }) => website),
    },
    notification: {
      summary: 'report the changes of a bucket',
      load: () => import('./commands/targets/rules.js').then(({ notification }) => notification),
    },
    replication: {
      summary: 'copy a bucket to another S3 server',
      load: () => import('./commands/targets/rules.js').then(({ replication }) => replication),
    },
    target: {
      summary: 'define where those two send to',
      load: () => import('./commands/targets/target.js').then(({ target }) => target),
    },
    upload: {
      summary: 'list and abort unfinished multipart uploads',
      load: () => import('./commands/s3/upload.js').then(({ upload }) => upload),
    },
    migrate: {
      summary: 'copy buckets from MinIO or another S3 server',
      load: () => import('./commands/s3/migrate.js').then(({ migrate }) => migrate),
    },
    share: {
      summary: 'print a temporary URL for a file',
      load: () => import('./commands/s3/share.js').then(({ share }) => share),
    },
  },
  'Access:': {
    user: {
      summary: 'manage S3 users',
      load: () => import('./commands/s3/accounts.js').then(({ user }) => user),
    },
    group: {
      summary: 'manage groups of users',
      load: () => import('./commands/s3/accounts.js').then(({ group }) => group),
    },
    role: {
      summary: 'manage the roles that users can assume',
      load: () => import('./commands/s3/accounts.js').then(({ role }) => role),
    },
    policy: {
      summary: 'store, attach and test policies',
      load: () => import('./commands/s3/policy.js').then(({ policy }) => policy),
    },
    sso: {
      summary: 'manage single sign-on with OpenID Connect',
      load: () => import('./commands/s3/sso.js').then(({ sso }) => sso),
    },
    token: {
      summary: 'manage the tokens of the admin API',
      load: () => import('./commands/s3/token.js').then(({ token }) => token),
    },
    encryption: {
      summary: 'manage the keys of an encrypted pool',
      load: () => import('./commands/pools/encryption.js').then(({ encryption }) => encryption),
    },
  },
  'Monitoring:': {
    iostat: {
      summary: 'show the reads and writes of pools and disks',
      load: () => import('./commands/monitoring/iostat.js').then(({ iostat }) => iostat),
    },
    tasks: {
      summary: 'list the background tasks of a pool',
      load: () => import('./commands/monitoring/tasks.js').then(({ tasks }) => tasks),
    },
    events: {
      summary: 'show what has happened to a pool',
      load: () => import('./commands/monitoring/events.js').then(({ events }) => events),
    },
    alert: {
      summary: 'report trouble by mail, webhook or command',
      load: () => import('./commands/monitoring/alert.js').then(({ alert }) => alert),
    },
    audit: {
      summary: 'search the audit log',
      load: () => import('./commands/monitoring/audit.js').then(({ audit }) => audit),
    },
  },
  'Repair:': {
    check: {
      summary: 'check the consistency of a pool, like fsck',
      load: () => import('./commands/maintenance/check.js').then(({ check }) => check),
    },
    lost: {
      summary: 'list, put back or give up lost data',
      load: () => import('./commands/maintenance/lost.js').then(({ lost }) => lost),
    },
    recover: {
      summary: 'recover from the loss of voters or of etcd',
      load: () => import('./commands/maintenance/recover.js').then(({ recover }) => recover),
    },
    index: {
      summary: 'export, import or back up the index',
      load: () => import('./commands/maintenance/index-command.js').then(({ index }) => index),
    },
  },
  'Pools and machines:': {
    serve: {
      summary: 'run a pool without a mount, for S3',
      load: () => import('./commands/mounting/mount.js').then(({ serve }) => serve),
    },
    list: {
      summary: 'show the known pools',
      load: () => import('./commands/monitoring/status.js').then(({ list }) => list),
    },
    settings: {
      summary: "show or change a pool's settings",
      load: () => import('./commands/pools/settings.js').then(({ settings }) => settings),
    },
    import: {
      summary: 'register an existing pool on this machine',
      load: () => import('./commands/pools/init.js').then(({ register }) => register),
    },
    destroy: {
      summary: 'delete a pool and all files in it',
      load: () => import('./commands/pools/destroy.js').then(({ destroy }) => destroy),
    },
    restart: {
      summary: 'replace the daemon, and keep the mount',
      load: () => import('./commands/mounting/unmount.js').then(({ restart }) => restart),
    },
    cluster: {
      summary: 'run a pool on several machines',
      load: () => import('./commands/cluster/cluster.js').then(({ cluster }) => cluster),
    },
    systemd: {
      summary: 'run a pool as a service',
      load: () => import('./commands/mounting/systemd.js').then(({ systemd }) => systemd),
    },
    'install-helper': {
      summary: 'let mount(8) mount pools',
      load: () => import('./commands/mounting/install-helper.js').then(({ installHelper }) => installHelper),
    },
    completion: {
      summary: 'print the completion script for a shell',
      load: async (context) => {
        const { completion } = await import('./completion/completion.js');
        return completion(() => buildProgram(context));
      },
    },
    // The help omits a verb without a summary.
    'mount-helper': {
      summary: '',
      load: () => import('./commands/mounting/mount-helper.js').then(({ mountHelper }) => mountHelper),
    },
    'unmount-helper': {
      summary: '',
      load: () => import('./commands/mounting/mount-helper.js').then(({ unmountHelper }) => unmountHelper),
    },
    'server-health': {
      summary: '',
      load: () => import('./commands/starting/server.js').then(({ serverHealth }) => serverHealth),
    },
    'cluster-host': {
      summary: '',
      load: () => import('./commands/cluster/host-service.js').then(({ clusterHost }) => clusterHost),
    },
    demo: {
      summary: '',
      load: () => import('./commands/mounting/demo.js').then(({ demo }) => demo),
    },
    'demo-cluster': {
      summary: '',
      load: () => import('./commands/cluster/demo.js').then(({ clusterDemo }) => clusterDemo),
    },
  },
};

const HELP_COLUMNS = 80;
/** commander wraps a description only if it has this much room. */
const DESCRIPTION_COLUMNS_MIN = 20;

const HELP = `
"ostraka --help-all" lists all commands, and "ostraka COMMAND --help"
explains one.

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
export async function buildProgram(context: CommandContext, verb?: string): Promise<Command> {
  const command = new Command('ostraka')
    .description('Combines several ordinary disks into one file system that survives disk failures.')
    .version(await packageVersion())
    .option(HELP_ALL, 'display help with all commands')
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      outputError: (text) => context.output.usageError(text),
      getOutHelpWidth: () => Math.min(HELP_COLUMNS, terminalColumns(process.stdout, process.env)),
      getErrHelpWidth: () => Math.min(HELP_COLUMNS, terminalColumns(process.stderr, process.env)),
    })
    .configureHelp({ minWidthToWrap: DESCRIPTION_COLUMNS_MIN, subcommandTerm })
    .addHelpText('after', () => HELP + exitCodeHelp());
  if (verb === '--version') return command;

  const isKnown = Object.values(GROUPS).some((verbs) => Object.hasOwn(verbs, verb ?? ''));
  for (const [heading, verbs] of Object.entries(GROUPS)) {
    command.commandsGroup(heading);
    for (const [name, { summary, load }] of Object.entries(verbs)) {
      if (isKnown && name !== verb) continue;
      const addVerb = await load(context);
      const isHidden = summary === '';
      addVerb(command, context, isHidden).summary(summary);
    }
  }
  return command.helpCommand(true).configureHelp({ ...command.configureHelp(), subcommandTerm: (each) => each.name() });
}

/** Leaves all but the commands of daily work out of the program's own help. */
function showOnlyCommon(program: Command): void {
  const formatHelp = (command: Command, helper: Help): string => {
    const common = command.commands.filter((each) => each.helpGroup() === COMMON);
    return Help.prototype.formatHelp.call(helper, command, Object.assign(helper, { visibleCommands: () => common }));
  };
  program.configureHelp({ ...program.configureHelp(), formatHelp });
}

/** commander does not get a leading `--endpoint`, because it would then take that of `share` too. */
function splitEndpoint(line: readonly string[]): { endpoint: string | undefined; words: readonly string[] } {
  const [first = '', second = ''] = line;
  if (first === '--endpoint') return { endpoint: second, words: line.slice(2) };
  if (first.startsWith('--endpoint=')) return { endpoint: first.slice('--endpoint='.length), words: line.slice(1) };
  return { endpoint: undefined, words: line };
}

export async function runCommand(context: CommandContext, line: readonly string[]): Promise<void> {
  const { endpoint, words } = splitEndpoint(line);
  const program = await buildProgram({ ...context, endpoint }, words[0]);
  program.on(`option:${HELP_ALL.slice(2)}`, () => program.help());
  if (words[0] !== HELP_ALL) showOnlyCommon(program);
  await program.parseAsync(words, { from: 'user' });
}
