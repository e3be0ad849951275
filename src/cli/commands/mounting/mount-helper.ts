/**
 * The hidden verbs that mount(8) and umount(8) call through the scripts of `install-helper.ts`:
 *
 *   mount.ostraka NAME DIR [-fnsv] [-o OPTIONS] [-t TYPE] [-N NAMESPACE]
 *   umount.ostraka DIR [-flnrv] [-t TYPE] [-N NAMESPACE]
 *
 * Mounting returns when the mount is usable, and unmounting when everything is durable. Both exit with 32 on failure,
 * as mount(8) does. The mount of a cluster waits for its leaders, because at boot the hosts are still starting.
 *
 * umount(8) calls the helper only when it consults the mount table: when systemd stops a mount unit (`umount -c`), and
 * for fstab lines with user-space options (`x-…`, `_netdev`). Otherwise it gets the type "fuse" from statfs(2) and
 * unmounts by itself. The daemon then makes everything durable and exits.
 *
 * `mount -o remount` changes only the kernel's flags. A pool that was mounted read-only stays so until it is unmounted.
 */
import { basename, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { poolStatus } from '../../../admin/client/pool-status.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { isKnownMountOption, mountOptionWarnings, splitMountOptions } from '../../../pool/config/mount-options.js';
import { definedPools, readDefinition } from '../../../pool/config/pool-definition.js';
import { listMountsAtPath } from '../../../frontend/fuse/mount-table.js';
import { mayMount } from '../../../frontend/fuse/stale-mount.js';
import { command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { append } from '../../shared/parameters.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { findPoolsAtPath } from '../../shared/pool-arguments.js';
import { mountPool, namedSource } from './mount.js';
import { runProgram, readText } from './system.js';
import { unmountPool } from './unmount.js';
import { fstabLines } from '../../../pool/config/fstab.js';

/** mount(8): "mount failure". */
const EXIT_MOUNT_FAILED = 32;
/** Options that only concern mount(8), such as which users may mount. It passes the options that they imply. */
const MOUNT_ONLY_OPTION =
  /^(user|users|nouser|owner|group|nogroup|noowner|(user|uhelper|helper|comment|loop|offset)=.*|[xX]-.*)$/;
/** The options that the kernel can change on an existing mount. */
const REMOUNTABLE = /^(ro|rw|(no)?(exec|atime|suid|dev))$/;

async function asMountProgram({ output }: CommandContext, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    crashOnBug(error);
    output.error(error);
    process.exitCode = EXIT_MOUNT_FAILED;
  }
}

/** mount(8) turns the pool's name into a path if its working directory contains a file of that name. */
async function poolOf({ folders }: CommandContext, source: string): Promise<string> {
  if (!source.includes('/')) return source;
  const last = basename(source);
  const pools = await definedPools(folders);
  return pools.includes(last) ? last : source;
}

/**
 * Changes the kernel's mount flags. mount(8) also passes all other options, from fstab or the current mount, and these
 * are ignored.
 */
async function remount(
  { folders, output }: CommandContext,
  pool: string,
  directory: string,
  names: readonly string[],
): Promise<void> {
  const changed = names.filter((name) => REMOUNTABLE.test(name));
  const last = changed.filter((name) => name === 'ro' || name === 'rw').at(-1);
  const { state } = await poolStatus(folders, await readDefinition(folders, pool));
  if (last === 'rw' && state === 'read-only') {
    throw new OperatingError('EROFS', `pool "${pool}" was mounted read-only, or has no majority of voters`, {
      path: directory,
      hint: `"ostraka status ${pool}" shows the reason. Unmount the pool and mount it again.`,
    });
  }
  output.warnings(mountOptionWarnings(names.filter(isKnownMountOption), { root: mayMount(), byMount8: true }));
  // A remount clears every flag that is not listed.
  const mounts = await listMountsAtPath(directory);
  const flags = mounts.at(-1)?.flags.split(',');
  const kept = ['nosuid', 'nodev'].filter((flag) => flags === undefined || flags.includes(flag));
  const options = ['remount', ...kept, ...changed].join(',');
  await runProgram('mount', ['-i', '--options-mode', 'ignore', '-o', options, resolve(directory)]);
}

async function helpUnmount(context: CommandContext, directory: string, lazy: boolean): Promise<void> {
  const physical = await pathResolver();
  const { path } = await physical(directory);
  const [definition] = await findPoolsAtPath(context.folders, path);
  if (definition !== undefined) return unmountPool(context, definition, lazy);
  // The pool is another user's, or is defined elsewhere. Its daemon notices the unmount by itself.
  const flags = lazy ? ['-i', '-l'] : ['-i'];
  await runProgram('umount', [...flags, directory]);
  context.output.result({ pool: null, mountpoint: resolve(directory) });
}

const IGNORED = { '-n': 'ignored', '-v': 'ignored', '-t <TYPE>': 'ignored', '-N <NAMESPACE>': 'ignored' } as const;

export const mountHelper = command('mount-helper', 'the helper that mount(8) runs for the type ostraka', {
  takes: {
    '<NAME>': '',
    '<DIR>': '',
    '-o <OPT,...>': { about: 'mount options', collect: append, default: [] },
    '-f': 'check the arguments without mounting',
    '-s': 'ignore unknown options',
    ...IGNORED,
  },
  help: `
Example:
  mount -t ostraka photos /srv/photos`,
}).action(({ context, output }, { pool: source, dir, o: optionLists, f: onlyChecks, s: ignoresUnknown }) =>
  asMountProgram(context, async () => {
    const passed = splitMountOptions(optionLists).filter((name) => !MOUNT_ONLY_OPTION.test(name));
    const pool = await poolOf(context, source);
    const withheld = await withheldOptions(namedSource(context, pool), dir, passed);
    const names = [...passed, ...withheld];
    if (!onlyChecks && !names.includes('remount')) {
      const used = ignoresUnknown ? names.filter(isKnownMountOption) : names;
      await mountPool(context, pool, dir, [used.join(',')], 'background', { waitsForCluster: true });
      return;
    }
    if (!onlyChecks) await remount(context, pool, dir, names);
    output.result({ pool, mountpoint: resolve(dir) });
  }),
);

export const unmountHelper = command('unmount-helper', 'the helper that umount(8) runs for a pool', {
  takes: {
    '<DIR>': '',
    '-l': 'detach now, even if files are open',
    '-f': 'the same as -l',
    ...IGNORED,
    '-r': 'ignored',
  },
  help: `
Example:
  umount /srv/photos`,
}).action(({ context }, { dir, l: lazy = false, f: force = false }) =>
  asMountProgram(context, () => helpUnmount(context, dir, lazy || force)),
);

/**
 * Returns those of `suid` and `dev` that the calling mount(8) was given, and that no later option turned off again.
 * mount(8) regards them as the defaults, and removes them before it calls a helper. A pool is nosuid and nodev unless
 * root asks otherwise, so the helper looks where mount(8) found them: on its command line and in fstab(5).
 * @param passed the options that the helper received
 */
async function withheldOptions(pool: string, directory: string, passed: readonly string[]): Promise<string[]> {
  const commandLine = await readText(`/proc/${process.ppid}/cmdline`);
  const [program = '', ...args] = commandLine.split('\0').slice(0, -1);
  if (basename(program) !== 'mount') return [];
  const { values, positionals } = parseArgs({
    args,
    strict: false,
    options: {
      options: { type: 'string', short: 'o', multiple: true },
      'test-opts': { type: 'string', short: 'O' },
      types: { type: 'string', short: 't' },
      fstab: { type: 'string', short: 'T', default: '/etc/fstab' },
    },
  });
  const asked = splitMountOptions((values.options ?? []).map(String));
  // Given both a source and a directory, mount(8) does not read fstab.
  if (positionals.length < 2) {
    const listed = await fstabOptions(String(values.fstab), pool, directory);
    asked.push(...listed);
  }
  return ['suid', 'dev'].filter((name) => asked.includes(name) && !passed.includes(`no${name}`));
}

async function fstabOptions(file: string, pool: string, directory: string): Promise<readonly string[]> {
  const physical = await pathResolver();
  const { path } = await physical(directory);
  for (const { source, mountpoint, options } of fstabLines(await readText(file))) {
    if (source !== pool) continue;
    const listed = await physical(mountpoint);
    if (listed.path === path) return options;
  }
  return [];
}
