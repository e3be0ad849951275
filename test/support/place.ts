/**
 * Provides a directory for a program's data on a pool of six loop disks. With OSTRAKA_PLACE=ext4 it is on plain ext4
 * instead, which separates faults of the test from faults of Ostraka.
 */
import { chmod, mkdir, readFile, readdir, readlink } from 'node:fs/promises';
import { release } from 'node:os';
import { join } from 'node:path';
import { TestPool, type Teardown } from './pool.js';
import { kill, run, type RunOptions, type RunResult } from './run.js';

const MiB = 1024 ** 2;

export class Place {
  private constructor(
    /** The pool, or undefined on plain ext4. */
    readonly pool: TestPool | undefined,
    /** The directory under test. */
    readonly root: string,
    /** A scratch directory on the local file system. */
    readonly scratch: string,
  ) {}

  /** Creates the place. `diskBytes` is the size of each of the six disks; a plain ext4 is four times as large. */
  static async create(t: Teardown, diskBytes = 512 * MiB): Promise<Place> {
    const plain = process.env.OSTRAKA_PLACE === 'ext4';
    const pool = await TestPool.create(
      t,
      plain ? { disks: 1, loopBytes: 4 * diskBytes, raw: true } : { loopBytes: diskBytes },
    );
    const root = plain ? (pool.disks[0] ?? '') : pool.mountpoint;
    if (!plain) await pool.mount();
    const place = new Place(plain ? undefined : pool, root, pool.scratch());
    await mkdir(place.scratch, { recursive: true });
    // Other users go through here.
    await chmod(pool.root, 0o711);
    // After this test's processes, before the pool.
    t.teardown(() => place.killAll());
    return place;
  }

  at(...parts: readonly string[]): string {
    return join(this.root, ...parts);
  }

  beside(...parts: readonly string[]): string {
    return join(this.scratch, ...parts);
  }

  /** Remounts the pool and drops the kernel's caches, so that later reads come from the disks. */
  async fresh(): Promise<void> {
    await this.pool?.remount();
    await TestPool.dropCaches();
  }

  /** Kills the daemon with SIGKILL, runs `between`, and mounts the pool again. */
  async crash(between: () => Promise<void> = async () => undefined): Promise<void> {
    await this.pool?.kill9();
    await between();
    await this.pool?.mount();
  }

  /** The reason why `crash` would do nothing, or false if it works. */
  get cannotCrash(): string | false {
    return this.pool === undefined && 'an ext4 has no daemon that could be killed';
  }

  /** Returns the processes whose working directory or executable is in this place. */
  async pids(): Promise<number[]> {
    const found: number[] = [];
    for (const name of await readdir('/proc')) {
      if (!/^\d+$/.test(name)) continue;
      const links = await Promise.all(['cwd', 'exe'].map((link) => readlink(`/proc/${name}/${link}`).catch(() => '')));
      const zombie = (await readFile(`/proc/${name}/stat`, 'utf8').catch(() => ') Z')).includes(') Z');
      if (!zombie && links.some((path) => path === this.root || path.startsWith(`${this.root}/`))) {
        found.push(Number(name));
      }
    }
    return found;
  }

  /** Kills all of `pids` with SIGKILL and waits until they have exited. */
  async killAll(): Promise<void> {
    for (let round = 0; round < 500; round++) {
      const pids = (await this.pids()).filter((pid) => pid !== process.pid);
      if (pids.length === 0) return;
      for (const pid of pids) kill(pid, 'SIGKILL');
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    throw new Error(`processes on ${this.root} do not die: ${(await this.pids()).join(', ')}`);
  }
}

/** Returns a reason to skip a test that runs these programs on a mount, or false if it can run. */
export async function lacking(...programs: readonly string[]): Promise<string | false> {
  if (process.platform !== 'linux' || process.geteuid?.() !== 0) return 'mounting loop devices needs root on Linux';
  for (const program of programs) {
    if ((await run('sh', ['-c', `command -v ${program}`], { mayFail: true })).code !== 0) {
      return `there is no ${program}: run "sh native/setup.sh long"`;
    }
  }
  return false;
}

/** Returns why a mount cannot survive its daemon's death on this kernel, or false if it can. */
export function cannotResend(): string | false {
  const [major = 0, minor = 0] = release().split('.').map(Number);
  return (major < 6 || (major === 6 && minor < 9)) && `Linux ${release()} cannot send requests again (6.9 can)`;
}

/** Runs a bash script with `args` as `$1`, `$2` and so on. */
export function shell(script: string, args: readonly string[] = [], options: RunOptions = {}): Promise<RunResult> {
  return run('bash', ['-euc', script, 'bash', ...args], options);
}
