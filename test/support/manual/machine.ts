/** Provides the shell in which a reader types the manual's commands, with a test's paths for the manual's. */
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../src/base/limits.js';
import { shellWordForMessage } from '../../../src/base/printable.js';
import { unbundledProgram, TestPool, type Teardown } from '../pool.js';
import { run, type RunResult } from '../run.js';
import { escapeRegExp } from './shape.js';

const preload = new URL('./without-progress.js', import.meta.url);
export const commandWithoutProgress = [process.execPath, `--import=${preload.href}`, unbundledProgram];

/** The manual's paths below these directories lead into the test's directory. */
const PRIVATE_DIRECTORIES = ['/mnt/', '/srv/', '/root/'];
const COMMAND_MS_MAX = 600_000;

/** Matches any of the texts, the longest first. An absolute path does not match in the middle of another path. */
function anyOf(texts: Iterable<string>): string {
  const longestFirst = [...texts].filter((text) => text !== '').sort((a, b) => b.length - a.length);
  const patterns = longestFirst.map((text) => (text.startsWith('/') ? '(?<!\\w)' : '') + escapeRegExp(text));
  return patterns.join('|');
}

export class Machine {
  /** Words that precede the shell, such as `ip netns exec NAME`. */
  launcher: readonly string[] = [];
  readonly #replacements = new Map<string, string>();

  private constructor(readonly pool: TestPool) {}

  /** Uses an existing pool. Its disks are /mnt/a, /mnt/b and so on, and its mount point is /srv/NAME. */
  static async of(t: Teardown, pool: TestPool): Promise<Machine> {
    const machine = new Machine(pool);
    for (const directory of PRIVATE_DIRECTORIES) {
      const own = join(pool.root, 'fs', directory);
      await mkdir(own, { recursive: true });
      machine.replace({ [directory]: own });
    }
    for (const [at, disk] of pool.disks.entries()) {
      const letter = String.fromCharCode('a'.charCodeAt(0) + at);
      machine.replace({ [`/mnt/${letter}`]: disk });
    }
    machine.replace({
      [`/srv/${pool.name}`]: pool.mountpoint,
      '/etc/ostraka': join(pool.root, 'config'),
      '/var/lib/ostraka': join(pool.root, 'state'),
      '/run/ostraka': join(pool.root, 'run'),
    });
    await machine.#installCommand();
    t.teardown(() => machine.#unmountOtherPools());
    return machine;
  }

  /** Mounts an empty loop disk at /mnt/DISK for each of `disks`. The page or the test creates the pool. */
  static async withDisks(t: Teardown, name: string, disks: readonly string[], diskBytes = 512 * MiB): Promise<Machine> {
    const pool = await TestPool.create(t, { name, disks: 0, raw: true });
    const machine = await Machine.of(t, pool);
    for (const disk of disks) {
      await machine.addDisk(disk, diskBytes);
    }
    return machine;
  }

  /** Mounts an empty loop disk at /mnt/NAME. */
  async addDisk(name: string, bytes: number): Promise<void> {
    const directory = this.real(`/mnt/${name}`);
    await mkdir(directory);
    this.pool.disks.push(directory);
    await this.pool.attach(this.pool.disks.length - 1, bytes);
  }

  /** Maps more of the manual's texts, such as addresses and keys, to the test's. Output is mapped back. */
  replace(replacements: Readonly<Record<string, string>>): void {
    for (const [shown, real] of Object.entries(replacements)) {
      this.#replacements.set(shown, real);
    }
  }

  /** Translates a path or a command of the manual into the test's. */
  real(text: string): string {
    const pattern = new RegExp(anyOf(this.#replacements.keys()), 'g');
    return text.replace(pattern, (shown) => this.#replacements.get(shown) ?? shown);
  }

  /** Translates output into the manual's terms. A cell of a table keeps its width. */
  shown(output: string): string {
    const originals = new Map([...this.#replacements].map(([shown, real]) => [real, shown]));
    const pattern = new RegExp(anyOf(originals.keys()), 'g');
    return output.replace(/\S+(?: \S+)*( {2})?/g, (cell, gap: string | undefined) => {
      const translated = cell.replace(pattern, (real) => originals.get(real) ?? real);
      return gap === undefined ? translated : translated.padEnd(cell.length);
    });
  }

  /**
   * Runs a script that is written in the manual's terms. `stdout` also holds the errors. The working directory, which
   * is /root at first, the functions and the exported variables last until the next script.
   */
  async shell(script: string, { mayFail = false } = {}): Promise<RunResult> {
    const session = shellWordForMessage(join(this.pool.root, 'session'));
    const lines = [
      'exec 2>&1',
      'inherited=$(export -p)',
      `[ ! -e ${session} ] || . ${session}`,
      `save_session() { export -p | grep -vxF "$inherited" || true; declare -f; printf 'cd %q\\n' "$PWD"; }`,
      `trap "save_session >${session}" EXIT`,
      'set -e',
      this.real(script),
    ];
    const env = {
      ...this.pool.env,
      PATH: `${join(this.pool.root, 'bin')}:${this.pool.env.PATH ?? ''}`,
      NODE_OPTIONS: '',
      TZ: 'UTC',
      LC_ALL: 'C.UTF-8',
      AWS_EC2_METADATA_DISABLED: 'true',
    };
    const words = [...this.launcher, 'bash', '-c', lines.join('\n')];
    const result = await run('env', words, { env, cwd: this.real('/root/'), mayFail: true, limitMs: COMMAND_MS_MAX });
    if (result.code !== 0 && !mayFail) {
      throw new Error(`${this.shown(result.stdout)}\nThat is the output of this script, which has failed:\n${script}`);
    }
    return result;
  }

  async #installCommand(): Promise<void> {
    const command = commandWithoutProgress.map(shellWordForMessage).join(' ');
    const folder = join(this.pool.root, 'bin');
    await mkdir(folder, { recursive: true });
    await writeFile(join(folder, 'ostraka'), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
  }

  async #unmountOtherPools(): Promise<void> {
    const folder = this.real('/srv/');
    for (const name of await readdir(folder)) {
      await run('umount', ['-l', join(folder, name)], { mayFail: true });
    }
  }
}
