/** The directory tree from which the package is built, and the programs that work on it. */
import { execFile } from 'node:child_process';
import { chmod, copyFile, mkdir, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { OperatingError } from '../base/errors.js';

/** Paths are those of the installed package. */
export class Tree {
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

  async link(path: string, to: string): Promise<void> {
    await symlink(to, await this.#prepare(path));
  }

  async #prepare(path: string): Promise<string> {
    const target = join(this.root, path);
    await mkdir(dirname(target), { recursive: true });
    return target;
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
            hint: 'Build on Debian, after "apt-get install dpkg-dev".',
          }),
        );
      } else {
        reject(new OperatingError('EIO', `${program} failed: ${stderr.trim()}`));
      }
    });
  });
}
