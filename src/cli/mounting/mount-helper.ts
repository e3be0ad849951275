/**
 * The hidden verbs that mount(8) and umount(8) call through the scripts of `install-helper.ts`:
 *
 *   mount.ostraka NAME DIR [-fnsv] [-o OPTIONS] [-t TYPE] [-N NAMESPACE]
 *   umount.ostraka DIR [-flnrv] [-t TYPE] [-N NAMESPACE]
 *
 * Mounting returns when the mount is usable, and unmounting when everything is durable. Both exit with 32 on failure, as mount(8) does.
 *
 * umount(8) calls the helper only when it consults the mount table: when systemd stops a mount unit (`umount -c`), and for fstab lines with
 * user-space options (`x-…`, `_netdev`). Otherwise it gets the type "fuse" from statfs(2) and unmounts by itself. The daemon notices that,
 * makes everything durable and exits.
 *
 * `mount -o remount` changes only the kernel's flags. A pool that was mounted read-only stays so until it is unmounted.
 */
import { basename, resolve } from 'node:path';
import type { Command } from 'commander';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import { isKnownMountOption, mountOptionWarnings, splitMountOptions } from '../../config/mount-options.js';
import { definedPools, readDefinition } from '../../config/pool-definition.js';
import { poolStatus } from '../../admin/client/pool-status.js';
import { mountsAt } from '../../frontend/fuse/mount-table.js';
import { mayMount } from '../../frontend/fuse/stale-mount.js';
import type { Context } from '../shared/context.js';
import { pathResolver } from '../shared/physical-path.js';
import { poolsAt } from '../shared/pool-arguments.js';
import { mountPool } from './mount.js';
import { runProgram } from '../shared/run-program.js';
import { unmountPool } from './unmount.js';
import { withheldOptions } from './withheld-options.js';

/** mount(8): "mount failure". */
const EXIT_MOUNT_FAILED = 32;

/** Options that only concern mount(8), such as which users may mount. It passes the options that they imply. */
const MOUNT_ONLY_OPTION = /^(user|users|nouser|owner|group|nogroup|noowner|(user|uhelper|helper|comment|loop|offset)=.*|[xX]-.*)$/;

/** The options that the kernel can change on an existing mount. */
const REMOUNTABLE = /^(ro|rw|(no)?(exec|atime|suid|dev))$/;

interface MountArguments {
  readonly o: string[];
  /** Do everything but mount. */
  readonly f?: boolean;
  /** Ignore unknown options. */
  readonly s?: boolean;
}

interface UnmountArguments {
  readonly l?: boolean;
  readonly f?: boolean;
}

export function addMountHelper(program: Command, context: Context): void {
  program
    .command('mount-helper', { hidden: true })
    .description('the helper that mount(8) runs for the type ostraka')
    .argument('<NAME>')
    .argument('<DIR>')
    .option('-o <OPT,...>', 'mount options', (value: string, before: string[]) => [...before, value], [])
    .option('-f', 'check the arguments without mounting')
    .option('-s', 'ignore unknown options')
    .option('-n', 'ignored')
    .option('-v', 'ignored')
    .option('-t <TYPE>', 'ignored')
    .option('-N <NAMESPACE>', 'ignored')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  mount -t ostraka photos /srv/photos\n')
    .action((source: string, directory: string, options: MountArguments) =>
      asMountProgram(context, () => helpMount(context, source, directory, options)),
    );
}

export function addUnmountHelper(program: Command, context: Context): void {
  program
    .command('unmount-helper', { hidden: true })
    .description('the helper that umount(8) runs for the type fuse.ostraka')
    .argument('<DIR>')
    .option('-l', 'detach now, even if files are open')
    .option('-f', 'the same as -l')
    .option('-n', 'ignored')
    .option('-r', 'ignored')
    .option('-v', 'ignored')
    .option('-t <TYPE>', 'ignored')
    .option('-N <NAMESPACE>', 'ignored')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  umount /srv/photos\n')
    .action((directory: string, options: UnmountArguments) =>
      asMountProgram(context, () => helpUnmount(context, directory, options.l === true || options.f === true)),
    );
}

async function asMountProgram({ output }: Context, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    crashOnBug(error);
    output.error(error);
    process.exitCode = EXIT_MOUNT_FAILED;
  }
}

async function helpMount(context: Context, source: string, directory: string, { o, f, s }: MountArguments): Promise<void> {
  const passed = splitMountOptions(o).filter((name) => !MOUNT_ONLY_OPTION.test(name));
  const pool = await poolOf(context, source);
  const names = [...passed, ...(await withheldOptions(pool, directory, passed))];
  if (names.includes('remount')) {
    if (f !== true) await remount(context, pool, directory, names);
    context.output.result({ pool, mountpoint: resolve(directory) });
    return;
  }
  const options = s === true ? names.filter(isKnownMountOption) : names;
  if (f === true) context.output.result({ pool, mountpoint: resolve(directory) });
  else await mountPool(context, pool, directory, [options.join(',')], 'background');
}

/** mount(8) turns the pool's name into a path if its working directory contains a file of that name. */
async function poolOf({ folders }: Context, source: string): Promise<string> {
  const last = basename(source);
  return source.includes('/') && (await definedPools(folders)).includes(last) ? last : source;
}

/** Changes the kernel's mount flags. mount(8) also passes all other options, from fstab or the current mount, and these are ignored. */
async function remount({ folders, output }: Context, pool: string, directory: string, names: readonly string[]): Promise<void> {
  const changed = names.filter((name) => REMOUNTABLE.test(name));
  const last = changed.filter((name) => name === 'ro' || name === 'rw').at(-1);
  const { state } = await poolStatus(folders, await readDefinition(folders, pool));
  if (last === 'rw' && state === 'read-only')
    throw new OperatingError('EROFS', `pool "${pool}" was mounted read-only, or has no majority of voters`, {
      path: directory,
      hint: `"ostraka status ${pool}" shows the reason. Unmount the pool and mount it again.`,
    });
  for (const warning of mountOptionWarnings(names.filter(isKnownMountOption), { root: mayMount(), byMount8: true }))
    output.warning(warning);
  // A remount clears every flag that is not listed.
  const flags = (await mountsAt(directory)).at(-1)?.flags.split(',');
  const kept = ['nosuid', 'nodev'].filter((flag) => flags?.includes(flag) !== false);
  await runProgram('mount', ['-i', '--options-mode', 'ignore', '-o', ['remount', ...kept, ...changed].join(','), resolve(directory)]);
}

async function helpUnmount(context: Context, directory: string, lazy: boolean): Promise<void> {
  const [definition] = await poolsAt(context.folders, (await (await pathResolver())(directory)).path);
  if (definition !== undefined) return unmountPool(context, definition, lazy);
  // The pool is another user's, or is defined elsewhere. Its daemon notices the unmount by itself.
  await runProgram('umount', ['-i', ...(lazy ? ['-l'] : []), directory]);
  context.output.result({ pool: null, mountpoint: resolve(directory) });
}
