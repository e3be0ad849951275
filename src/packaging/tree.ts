/** The directory tree from which a package is built, and the programs that work on it. */
import { execFile } from 'node:child_process';
import { chmod, copyFile, mkdir, readdir, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { gzipSync } from 'node:zlib';
import { OperatingError } from '../base/errors.js';

/** A folder in which the files of a package are assembled. Paths are those of the installed package. */
export class PackageTree {
  constructor(readonly root: string) {}

  async write(path: string, content: string | Uint8Array, mode = 0o644): Promise<void> {
    const target = await this.#prepare(path);
    await writeFile(target, content);
    await chmod(target, mode);
  }

  writeCompressed(path: string, text: string): Promise<void> {
    return this.write(`${path}.gz`, gzipSync(text, { level: 9 }));
  }

  async copy(from: string, path: string, mode = 0o644): Promise<void> {
    const target = await this.#prepare(path);
    await copyFile(from, target);
    await chmod(target, mode);
  }

  async copyFolder(from: string, path: string): Promise<void> {
    for (const file of await filesBelow(from)) await this.copy(join(from, file), join(path, file));
  }

  /** Adds hard links to the files of a folder on the same file system. */
  async shareFolder(from: string, path: string): Promise<void> {
    await runTool('cp', ['-al', from, await this.#prepare(path)]);
  }

  async link(path: string, to: string): Promise<void> {
    await symlink(to, await this.#prepare(path));
  }

  async #prepare(path: string): Promise<string> {
    const target = join(this.root, path);
    await mkdir(dirname(target), { recursive: true });
    return target;
  }
}

/** Lists the regular files below a folder, relative to it. */
export async function filesBelow(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(folder, join(entry.parentPath, entry.name)))
    .sort();
}

/** Gives a file its name only when it is complete, and returns that path. */
export async function publish(path: string, write: (temporary: string) => Promise<unknown>): Promise<string> {
  const temporary = `${path}.new`;
  try {
    await write(temporary);
    await rename(temporary, path);
    return path;
  } finally {
    await rm(temporary, { force: true });
  }
}

/**
 * Runs a build tool and returns its output.
 * @throws OperatingError
 */
export function runTool(program: string, args: readonly string[], cwd?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, args, { cwd }, (error, stdout, stderr) => {
      if (error === null) {
        resolve(stdout.trim());
      } else if (error.code === 'ENOENT') {
        reject(
          new OperatingError('ENOENT', `there is no ${program}`, {
            hint: 'Build on Debian, after "npm run setup -- package".',
          }),
        );
      } else {
        reject(new OperatingError('EIO', `${program} failed: ${stderr.trim()}`));
      }
    });
  });
}
