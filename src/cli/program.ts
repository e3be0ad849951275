/** Lists the verbs and builds the `ostraka` command from them. The help, the man pages and shell completion all come from this tree. */
import { Command } from 'commander';
import { packageVersion } from '../base/package-root.js';
import { addKeyOption } from './keys/key-option.js';
import type { Context } from './shared/context.js';
import { exitCodeHelp } from './shared/exit-codes.js';
import { columnsOf } from './shared/terminal.js';

type Add = (program: Command, context: Context) => void;

/** The verbs, in the order in which the help lists them. They load on demand, because loading all takes longer than most of them run. */
const verbs = new Map<string, () => Promise<Add>>([
  ['init', async () => (await import('./pools/init.js')).addInit],
  ['mount', async () => (await import('./mounting/mount.js')).addMount],
  ['serve', async () => (await import('./mounting/serve.js')).addServe],
  ['unmount', async () => (await import('./mounting/unmount.js')).addUnmount],
  ['restart', async () => (await import('./mounting/restart.js')).addRestart],
  ['status', async () => (await import('./pools/status.js')).addStatus],
  ['list', async () => (await import('./pools/list.js')).addList],
  ['import', async () => (await import('./pools/import.js')).addImport],
  ['destroy', async () => (await import('./pools/destroy.js')).addDestroy],
  ['iostat', async () => (await import('./pools/iostat.js')).addIostat],
  ['events', async () => (await import('./alerts/events.js')).addEvents],
  ['alert', async () => (await import('./alerts/alert.js')).addAlert],
  ['sync', async () => (await import('./pools/sync.js')).addSync],
  ['where', async () => (await import('./pools/where.js')).addWhere],
  ['disk', async () => (await import('./maintenance/disk.js')).addDisk],
  ['heal', async () => (await import('./maintenance/heal.js')).addHeal],
  ['scrub', async () => (await import('./maintenance/scrub.js')).addScrub],
  ['rebalance', async () => (await import('./maintenance/rebalance.js')).addRebalance],
  ['class', async () => (await import('./maintenance/class.js')).addClass],
  ['quota', async () => (await import('./pools/quota.js')).addQuota],
  ['snapshot', async () => (await import('./pools/snapshot.js')).addSnapshot],
  ['lock', async () => (await import('./pools/lock.js')).addLock],
  ['s3', async () => (await import('./s3/s3.js')).addS3],
  ['console', async () => (await import('./console/console.js')).addConsole],
  ['token', async () => (await import('./s3/token.js')).addToken],
  ['cluster', async () => (await import('./cluster/cluster.js')).addCluster],
  ['user', async () => (await import('./s3/user.js')).addUser],
  ['group', async () => (await import('./s3/group.js')).addGroup],
  ['role', async () => (await import('./s3/role.js')).addRole],
  ['policy', async () => (await import('./s3/policy.js')).addPolicy],
  ['key', async () => (await import('./s3/key.js')).addKey],
  ['bucket', async () => (await import('./s3/bucket.js')).addBucket],
  ['versions', async () => (await import('./s3/versions.js')).addVersions],
  ['lifecycle', async () => (await import('./lifecycle/lifecycle.js')).addLifecycle],
  ['upload', async () => (await import('./lifecycle/upload.js')).addUpload],
  ['share', async () => (await import('./s3/share.js')).addShare],
  ['audit', async () => (await import('./s3/audit.js')).addAudit],
  ['settings', async () => (await import('./pools/settings.js')).addSettings],
  ['encryption', async () => (await import('./maintenance/encryption.js')).addEncryption],
  ['check', async () => (await import('./maintenance/check.js')).addCheck],
  ['lost', async () => (await import('./maintenance/lost.js')).addLost],
  ['recover', async () => (await import('./cluster/recover.js')).addClusterRecover],
  ['index', async () => (await import('./maintenance/index-command.js')).addIndex],
  ['systemd', async () => (await import('./mounting/systemd.js')).addSystemd],
  ['install-helper', async () => (await import('./mounting/install-helper.js')).addInstallHelper],
  [
    'completion',
    async () => {
      const { addCompletion } = await import('./completion/completion.js');
      return (program, context) => addCompletion(program, context, () => buildProgram(context));
    },
  ],
  ['mount-helper', async () => (await import('./mounting/mount-helper.js')).addMountHelper],
  ['unmount-helper', async () => (await import('./mounting/mount-helper.js')).addUnmountHelper],
  ['demo', async () => (await import('./mounting/demo.js')).addDemo],
  ['demo-cluster', async () => (await import('./cluster/demo.js')).addClusterDemo],
]);

const HELP_COLUMNS = 80;
/** commander wraps a description only if it has this much room. */
const DESCRIPTION_COLUMNS_MIN = 20;

const EXAMPLE = `
Example:
  ostraka init photos --disk /mnt/a /mnt/b /mnt/c
  ostraka mount photos /srv/photos
  ostraka status photos
`;

/** Builds the command with only the requested verb, or with all verbs if `verb` names none, as for `--help` or a typing error. */
export async function buildProgram(context: Context, verb?: string): Promise<Command> {
  const command = new Command('ostraka')
    .description('Combines several ordinary disks into one file system that survives disk failures.')
    .version(await packageVersion())
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      outputError: (text) => {
        context.output.usageError(text);
      },
      getOutHelpWidth: () => Math.min(HELP_COLUMNS, columnsOf(process.stdout, process.env)),
      getErrHelpWidth: () => Math.min(HELP_COLUMNS, columnsOf(process.stderr, process.env)),
    })
    .configureHelp({ minWidthToWrap: DESCRIPTION_COLUMNS_MIN })
    .hook('preAction', (_program, chosen) => {
      context.output.wantsJson = chosen.opts().json === true;
    })
    .addHelpText('after', () => EXAMPLE + exitCodeHelp());
  const asked = verbs.get(verb ?? '');
  if (verb === '--version') return command;
  for (const load of asked === undefined ? verbs.values() : [asked]) (await load())(command, context);
  addKeyOption(command, context);
  return command;
}
