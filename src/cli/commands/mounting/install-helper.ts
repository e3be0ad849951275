/**
 * `ostraka install-helper`: writes the programs that mount(8) and umount(8) run for the file system type "ostraka",
 * which the kernel shows as "fuse.ostraka" or "fuseblk.ostraka". They are short shell scripts that call the hidden
 * verbs of `mount-helper.ts`.
 */
import { readFile, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { command } from '../../shared/command.js';
import { shellWord } from '../../shared/shell-word.js';
import { ownCommand, replaceFile } from './system.js';

/** The directory in which mount(8) searches for helpers. */
export const HELPER_FOLDER = '/sbin';

const MARK = '# Written by Ostraka';

/** Marks the helpers of the Debian package. They belong to dpkg, so this command neither replaces nor removes them. */
export const PACKAGE_MARK = '# Part of the Debian package ostraka.';

/** The verb that each helper runs, by the name of its file. */
export const HELPERS: Readonly<Record<string, string>> = {
  'mount.ostraka': 'mount-helper',
  'mount.fuse.ostraka': 'mount-helper',
  'mount.fuseblk.ostraka': 'mount-helper',
  'umount.ostraka': 'unmount-helper',
  'umount.fuse.ostraka': 'unmount-helper',
  'umount.fuseblk.ostraka': 'unmount-helper',
};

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
    if (owner === 'other') {
      throw new OperatingError('EEXIST', 'this file was not written by Ostraka', {
        path,
        hint: 'Remove it, or choose another directory with --dir.',
      });
    }
    const what = verb === 'mount-helper' ? 'mount(8) and fstab(5)' : 'umount(8)';
    const ostraka = ownCommand().map(shellWord).join(' ');
    const comment = `${MARK}: the helper for ${what}. "ostraka install-helper --remove" removes it.`;
    const text = `#!/bin/sh\n${comment}\nexec ${ostraka} ${verb} "$@"\n`;
    await replaceFile(path, text, 0o755);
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

export const installHelper = command(
  'install-helper',
  'install the helpers that mount(8), umount(8) and /etc/fstab need ("ostraka systemd install" does this too)',
  {
    takes: {
      '--dir <DIR>': { about: 'the directory for the helpers', default: HELPER_FOLDER },
      '--remove': 'remove the helpers',
    },
    help: `
Example:
  ostraka install-helper
  mount -t ostraka photos /srv/photos
  umount /srv/photos`,
  },
).action(async ({ output }, { dir, remove }) => {
  const folder = resolve(dir);
  if ((await ownerOf(join(folder, 'mount.ostraka'))) === 'package') {
    output.note(`The helpers in ${folder} belong to the Debian package, and stay as they are.`);
  }
  const removed = remove ? await removeHelpers(folder) : [];
  const written = remove ? [] : await installHelpers(folder);
  output.lines([...removed.map((path) => `removed ${path}`), ...written.map((path) => `wrote ${path}`)]);
  output.result({ written, removed });
});
