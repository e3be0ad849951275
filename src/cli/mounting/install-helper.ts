/**
 * `ostraka install-helper`: writes the programs that mount(8) and umount(8) run for the file system type "ostraka", which the kernel shows
 * as "fuse.ostraka". They are short shell scripts that call the hidden verbs of `mount-helper.ts`.
 */
import { chmod, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { DEBIAN_COMMAND, isDebianPackage } from '../../base/debian-layout.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import type { Context } from '../shared/context.js';
import { shellWord } from '../shared/shell-word.js';

/** The directory in which mount(8) searches for helpers. */
export const HELPER_FOLDER = '/sbin';

const MARK = '# Written by Ostraka';

/** Marks the helpers of the Debian package. They belong to dpkg, so this command neither replaces nor removes them. */
export const PACKAGE_MARK = '# Part of the Debian package ostraka.';

/** File → verb. */
export const HELPERS: Readonly<Record<string, string>> = {
  'mount.ostraka': 'mount-helper',
  'mount.fuse.ostraka': 'mount-helper',
  'umount.ostraka': 'unmount-helper',
  'umount.fuse.ostraka': 'unmount-helper',
};

export function addInstallHelper(program: Command, { output }: Context): void {
  program
    .command('install-helper')
    .description('install the helpers that mount(8), umount(8) and /etc/fstab need ("ostraka systemd install" does this too)')
    .option('--dir <DIR>', 'the directory for the helpers', HELPER_FOLDER)
    .option('--remove', 'remove the helpers')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka install-helper\n  mount -t ostraka photos /srv/photos\n  umount /srv/photos\n')
    .action(async (options: { dir: string; remove?: boolean }) => {
      const folder = resolve(options.dir);
      if ((await ownerOf(join(folder, 'mount.ostraka'))) === 'package')
        output.note(`The helpers in ${folder} belong to the Debian package, and stay as they are.`);
      const removed = options.remove === true ? await removeHelpers(folder) : [];
      const written = options.remove === true ? [] : await installHelpers(folder);
      for (const path of removed) output.line(`removed ${path}`);
      for (const path of written) output.line(`wrote ${path}`);
      output.result({ written, removed });
    });
}

/** Returns the words that run this installation of `ostraka`. */
export function ownCommand(): string[] {
  return isDebianPackage ? [DEBIAN_COMMAND] : [process.execPath, fileURLToPath(new URL('../main.js', import.meta.url))];
}

/**
 * Writes the helpers, except those of the Debian package, and returns their paths.
 * @throws OperatingError EEXIST if a file that Ostraka did not write is in the way
 */
export async function installHelpers(folder: string): Promise<string[]> {
  const paths: string[] = [];
  for (const [name, verb] of Object.entries(HELPERS)) {
    const path = join(folder, name);
    const owner = await ownerOf(path);
    if (owner === 'package') continue;
    if (owner === 'other')
      throw new OperatingError('EEXIST', 'this file was not written by Ostraka', {
        path,
        hint: 'Remove it, or choose another directory with --dir.',
      });
    const what = verb === 'mount-helper' ? 'mount(8) and fstab(5)' : 'umount(8)';
    const text = `#!/bin/sh\n${MARK}: the helper for ${what}. "ostraka install-helper --remove" removes it.\nexec ${ownCommand().map(shellWord).join(' ')} ${verb} "$@"\n`;
    const temporary = `${path}.${process.pid}.new`;
    try {
      await mkdir(folder, { recursive: true });
      await writeFile(temporary, text);
      await chmod(temporary, 0o755);
      await rename(temporary, path);
    } catch (error) {
      await rm(temporary, { force: true }).catch(ignoreFailure);
      throw asOperatingError(error, { path });
    }
    paths.push(path);
  }
  return paths;
}

/** Returns what wrote the file, or undefined if it does not exist. */
async function ownerOf(path: string): Promise<'command' | 'package' | 'other' | undefined> {
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw asOperatingError(error, { path });
  });
  if (text === undefined) return undefined;
  if (text.includes(PACKAGE_MARK)) return 'package';
  return text.includes(MARK) ? 'command' : 'other';
}

async function removeHelpers(folder: string): Promise<string[]> {
  const removed: string[] = [];
  for (const name of Object.keys(HELPERS)) {
    const path = join(folder, name);
    if ((await ownerOf(path)) !== 'command') continue;
    await rm(path);
    removed.push(path);
  }
  return removed;
}
