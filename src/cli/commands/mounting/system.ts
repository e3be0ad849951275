/** Helpers for the commands that install Ostraka on a machine or run the machine's programs. */
import { spawn } from 'node:child_process';
import { chmod, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { entryPath } from '../../../base/entry-points.js';
import { OperatingError, asOperatingError, orElse } from '../../../base/errors.js';
import { launchers } from '../../../base/packaged-layout.js';
import type { PhysicalPath } from '../../../frontend/fuse/physical-path.js';
import { fstabLines } from '../../../pool/config/fstab.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** How much of a failed program's standard error is kept for the message. */
const STDERR_CHARACTERS_MAX = 2000;

/**
 * Runs a program without a shell, and resolves if it exits with 0.
 * Its error output is shown only if it fails, and its standard output never.
 * @throws OperatingError EIO with the program's error output; ENOENT if the program does not exist
 */
export function runProgram(program: string, args: readonly string[], hint?: string): Promise<void> {
  return new Promise((done, reject) => {
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    let stderr = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr = (stderr + text).slice(-STDERR_CHARACTERS_MAX);
    });
    child.on('error', (error) => reject(asOperatingError(error, { path: program })));
    child.on('close', (code, signal) => {
      const cause = stderr.trim().replace(/\s*\n\s*/g, ' ') || `it exited with ${code ?? signal ?? '?'}`;
      if (code === 0) done();
      else reject(new OperatingError('EIO', `${program} ${args.join(' ')}: ${cause}`, { hint }));
    });
  });
}

/** Returns the words that run this installation of `ostraka`. */
export function ownCommand(): string[] {
  return launchers === undefined ? [process.execPath, entryPath('ostraka')] : [launchers.command];
}

export async function replaceFile(path: string, text: string, mode: number): Promise<void> {
  const temporary = `${path}.${process.pid}.new`;
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(temporary, text);
    await chmod(temporary, mode);
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true }).catch(ignoreInCleanup);
    throw asOperatingError(error, { path });
  }
}

/** Reads a text file. A file that cannot be read counts as empty. */
export const readText = (path: string): Promise<string> => readFile(path, 'utf8').catch(orElse(''));

/** Parses fstab(5) into a map from mount point to options. */
export function fstabEntries(text: string): Map<string, readonly string[]> {
  return new Map(fstabLines(text).map(({ mountpoint, options }) => [mountpoint, options]));
}

/**
 * Returns the mount points that the disks depend on: every one on the path of a disk, or of a symbolic link that leads
 * to a disk. A directory other than the root counts as a mount point if it is mounted or listed in fstab.
 *
 * If a disk's path has no mount point, its own directory is returned, because another program may mount something
 * there.
 */
export function listRequiredMounts(
  disks: readonly PhysicalPath[],
  mounted: ReadonlySet<string>,
  fstab: ReadonlyMap<string, unknown>,
): string[] {
  const mountsAbove = (path: string): string[] => {
    if (path === '/') return [];
    const above = mountsAbove(dirname(path));
    return mounted.has(path) || fstab.has(path) ? [...above, path] : above;
  };
  const found = disks.flatMap(({ path, links }) => {
    const own = mountsAbove(path);
    const ofLinks = links.flatMap((link) => mountsAbove(dirname(link)));
    return own.length === 0 ? [...ofLinks, path] : [...ofLinks, ...own];
  });
  return [...new Set(found)];
}
