/**
 * Provides a pool for end-to-end tests, with directories or loop devices as disks and private configuration, state and
 * run directories. It runs the real command in child processes. Its mounts, loop devices, processes and files are
 * always removed after the test.
 */
import { randomBytes } from 'node:crypto';
import { mkdtemp, mkdir, rename, rm, readFile, writeFile, stat, statfs } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bundlePath, entryPath } from '../../src/base/entry-points.js';
import { forgetJournals, leaveNothing, pidsOf, removeFolder } from './janitor.js';
import { run, type RunResult } from './run.js';

/** The path of the built `ostraka` command. */
export const mainProgram = bundlePath('ostraka');
/** A preloaded module can change only this form of the command, and the daemons that it starts. */
export const unbundledProgram = entryPath('ostraka');

export interface StatusDisk {
  readonly path: string;
  readonly id: string;
  readonly number: number;
  readonly state: string;
  readonly used_bytes: number;
  readonly free_bytes: number;
  readonly errors: number;
}

/** The fields of `ostraka status --json` that tests rely on. */
export interface Status {
  readonly work: string | null;
  readonly disks_may_fail?: number;
  readonly health: string;
  readonly pool: string;
  readonly state: string;
  readonly code: string;
  readonly mountpoint: string | null;
  readonly disks: readonly StatusDisk[];
  readonly voters: readonly { readonly path: string; readonly state: string }[];
  readonly usable_bytes: number;
  readonly free_bytes: number;
  readonly used_bytes: number;
  readonly endangered_blobs: number;
  readonly last_count: { readonly whole: boolean; readonly counted_at: number } | null;
  readonly objects: number;
  readonly daemon_pid: number | null;
}

/** The file systems that loop disks can use. */
export type FileSystem = 'ext4' | 'xfs' | 'btrfs';

export interface PoolOptions {
  /** The number of disks (default 6). */
  readonly disks?: number;
  readonly name?: string;
  /** Extra arguments for `ostraka init`. */
  readonly initArguments?: readonly string[];
  /** Makes each disk a loop device with its own file system. Gives one size for all disks, or a size for each. */
  readonly loopBytes?: number | readonly number[];
  readonly fileSystem?: FileSystem;
  /** Runs when the disks' directories exist, before `ostraka init`. */
  readonly prepare?: ((pool: TestPool) => Promise<void>) | undefined;
  /** Creates only the disks, without running `ostraka init`. */
  readonly raw?: boolean;
  /** Encrypts the pool with `keyFile`. Its definition remembers that file, so commands need no `--key-file`. */
  readonly encrypt?: boolean;
  /** The `ostraka` command of another checkout. */
  readonly program?: string;
}

/** The shared memory that disk images leave free for other programs. */
const MEMORY_LEFT_BYTES = 1024 ** 3;

/** The part of a tap test that registers clean-up actions. */
export interface Teardown {
  teardown(action: () => Promise<void> | void): void;
}

export class TestPool {
  readonly name: string;
  readonly mountpoint: string;
  /** The key file of a pool that was created with `encrypt`. */
  readonly keyFile: string;
  readonly disks: string[] = [];
  readonly env: NodeJS.ProcessEnv;
  readonly loops: string[] = [];
  /** The backing files of the loop devices. */
  readonly images: string[] = [];
  #memory: string | undefined;
  #memoryBytes = 0;

  private constructor(
    /** The directory that holds this pool's files. */
    readonly root: string,
    name: string,
    private readonly program: string,
  ) {
    this.name = name;
    this.mountpoint = join(root, 'mnt');
    this.keyFile = join(root, 'key');
    this.env = {
      ...process.env,
      // A row of a table stays on one line, however long the temporary directory's path is.
      COLUMNS: '300',
      OSTRAKA_CONFIG_DIR: join(root, 'config'),
      OSTRAKA_STATE_DIR: join(root, 'state'),
      OSTRAKA_RUN_DIR: join(root, 'run'),
      NO_COLOR: '1',
    };
  }

  /** Creates the disks and, unless `raw` is set, the pool. */
  static async create(t: Teardown, options: PoolOptions = {}): Promise<TestPool> {
    const root = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
    leaveNothing(root);
    const pool = new TestPool(root, options.name ?? `t${process.pid}`, options.program ?? mainProgram);
    t.teardown(() => pool.destroy());
    await mkdir(pool.mountpoint);
    for (let i = 0; i < (options.disks ?? 6); i++) {
      const directory = join(root, `disk${i}`);
      await mkdir(directory);
      pool.disks.push(directory);
      const bytes = typeof options.loopBytes === 'object' ? options.loopBytes[i] : options.loopBytes;
      if (bytes !== undefined) await pool.attach(i, bytes, options.fileSystem ?? 'ext4');
    }
    await options.prepare?.(pool);
    if (options.encrypt === true) await writeFile(pool.keyFile, randomBytes(256), { mode: 0o600 });
    const encryption = options.encrypt === true ? ['--encrypt', '--key-file', pool.keyFile, '--remember-key-file'] : [];
    if (options.raw !== true) await pool.init([...encryption, ...(options.initArguments ?? [])]);
    return pool;
  }

  /**
   * Puts disk `i` on a loop device with its own file system. The image is in memory if there is room, which is faster.
   */
  async attach(i: number, bytes: number, fileSystem: FileSystem = 'ext4'): Promise<void> {
    const memory = await statfs('/dev/shm').catch(() => undefined);
    const inMemory =
      memory !== undefined && memory.bavail * memory.bsize > MEMORY_LEFT_BYTES + 2 * (bytes + this.#memoryBytes);
    if (inMemory) {
      this.#memoryBytes += bytes;
      if (this.#memory === undefined) {
        this.#memory = await mkdtemp('/dev/shm/ostraka-test-');
        leaveNothing(this.#memory);
      }
    }
    const image = join((inMemory ? this.#memory : undefined) ?? this.root, `disk${i}.img`);
    await rm(image, { force: true });
    await run('truncate', ['-s', String(bytes), image]);
    this.images[i] = image;
    const device = (await run('losetup', ['-f', '--show', image])).stdout.trim();
    this.loops[i] = device;
    await run(`mkfs.${fileSystem}`, [fileSystem === 'ext4' ? '-qF' : '-qf', device]);
    await this.mountDisk(i);
  }

  /** Mounts loop disk `i` on its directory. */
  async mountDisk(i: number): Promise<void> {
    await run('mount', [this.loops[i] ?? '', this.disks[i] ?? '']);
  }

  async unmountDisk(i: number): Promise<void> {
    await run('umount', [this.disks[i] ?? '']);
  }

  /**
   * Simulates a power cut on loop disks. It kills the daemon and immediately copies each disk's image, which loses the
   * file systems' unwritten data, the journal in shared memory and the working replica. It then mounts the copies, as
   * after a boot. A disk's volatile cache is not simulated, so everything that reached a device survives.
   */
  async cutPower({ daemonRuns = true } = {}): Promise<void> {
    if (daemonRuns) await this.kill9();
    for (const image of this.images) await run('cp', ['--sparse=always', image, `${image}.cut`]);
    await run('umount', ['-l', this.mountpoint], { mayFail: true });
    for (const [i, image] of this.images.entries()) {
      await this.unmountDisk(i);
      await run('losetup', ['-d', this.loops[i] ?? '']);
      await rename(`${image}.cut`, image);
      this.loops[i] = (await run('losetup', ['-f', '--show', image])).stdout.trim();
      await this.mountDisk(i);
    }
    await forgetJournals(join(this.root, 'config'));
    await rm(join(this.root, 'state'), { recursive: true, force: true });
  }

  /** Returns the lines of the daemon's log. */
  async daemonLog(): Promise<string[]> {
    return (await readFile(join(this.root, 'state', `${this.name}.log`), 'utf8').catch(() => '')).split('\n');
  }

  /** Runs `ostraka ARGS` without the test runner's preloaded modules, which would cost a daemon 45 MiB and a thread. */
  ostraka(
    args: readonly string[],
    options: { mayFail?: boolean; limitMs?: number; env?: NodeJS.ProcessEnv; cwd?: string } = {},
  ): Promise<RunResult> {
    const { NODE_OPTIONS = '' } = options.env ?? this.env;
    const own = NODE_OPTIONS.split(' ').filter((option) => !option.includes('@tapjs'));
    const program = own.some((option) => option.startsWith('--import')) ? unbundledProgram : this.program;
    return run('env', [`NODE_OPTIONS=${own.join(' ')}`, process.execPath, program, ...args], {
      env: this.env,
      ...options,
    });
  }

  async init(more: readonly string[] = []): Promise<RunResult> {
    return this.ostraka(['init', this.name, ...this.disks.flatMap((disk) => ['--disk', disk]), ...more]);
  }

  async mount(...more: readonly string[]): Promise<RunResult> {
    return this.ostraka(['mount', this.name, this.mountpoint, ...more]);
  }

  async unmount(): Promise<RunResult> {
    return this.ostraka(['unmount', this.name]);
  }

  /** Unmounts the pool and mounts it again, so that later reads do not come from the daemon's caches. */
  async remount(): Promise<void> {
    await this.unmount();
    await this.mount();
  }

  async status(): Promise<Status> {
    return JSON.parse((await this.ostraka(['status', this.name, '--json'])).stdout) as Status;
  }

  /** Pulls loop disk `i`. Its device first returns only errors, and is unmounted and detached a moment later. */
  async pullDisk(i: number): Promise<void> {
    await run('truncate', ['-s', '0', this.images[i] ?? '']);
    await run('losetup', ['-c', this.loops[i] ?? '']);
    await sleep(500);
    await run('umount', ['-l', this.disks[i] ?? '']);
    await run('losetup', ['-d', this.loops[i] ?? '']);
    // Its number may be another test's by the time that this one cleans up.
    this.loops[i] = '';
  }

  /** Runs `ostraka ARGS --json` and returns what it prints. */
  async json(args: readonly string[]): Promise<unknown> {
    const { stdout } = await this.ostraka([...args, '--json'], { limitMs: 400_000 });
    return JSON.parse(stdout.slice(stdout.indexOf('{')));
  }

  /** Kills the daemon, and the process that would restart it, with SIGKILL. Waits until both have exited. */
  async kill9(): Promise<void> {
    const pid = await this.pid();
    const parent = Number(
      /^PPid:\s+(\d+)$/m.exec(await readFile(`/proc/${pid}/status`, 'utf8').catch(() => ''))?.[1] ?? '0',
    );
    const name = await readFile(`/proc/${parent}/comm`, 'utf8').catch(() => '');
    if (name.trim() === 'ostraka-keeper') await this.killPid(parent);
    await this.killPid(pid);
  }

  /** Returns the daemon's pid from its pid file. */
  async pid(): Promise<number> {
    return Number(await readFile(join(this.root, 'run', `${this.name}.pid`), 'utf8'));
  }

  /** Starts a mount, and kills the daemon `afterMs` after it appears. */
  async killAtMount(afterMs: number): Promise<void> {
    const mounting = this.ostraka(['mount', this.name, this.mountpoint], { mayFail: true });
    await until('the daemon starts', async () => (await this.starting()).length > 0, 60_000, 40);
    await sleep(afterMs);
    for (const pid of await this.starting()) await this.killPid(pid);
    await mounting;
  }

  /** Returns the pids of this pool's running daemons. */
  private async starting(): Promise<number[]> {
    const found: number[] = [];
    for (const pid of await pidsOf([this.root])) {
      const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
      if (/daemon(\/main)?\.js|^ostraka /.test(commandLine)) {
        found.push(pid);
      }
    }
    return found;
  }

  async killPid(pid: number): Promise<void> {
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      return;
    }
    for (let i = 0; i < 500; i++) {
      const gone = await readFile(`/proc/${pid}/stat`, 'utf8').then(
        (text) => text.slice(text.lastIndexOf(')') + 2, text.lastIndexOf(')') + 3) === 'Z',
        () => true,
      );
      if (gone) return;
      await sleep(i < 20 ? 2 : 20);
    }
    throw new Error(`process ${pid} does not die`);
  }

  /** Returns a path under the mount point. */
  at(...parts: readonly string[]): string {
    return join(this.mountpoint, ...parts);
  }

  /** Returns a scratch path outside the mount and the disks. */
  scratch(...parts: readonly string[]): string {
    return join(this.root, 'scratch', ...parts);
  }

  /** Returns the daemon's peak (VmHWM) and current (VmRSS) resident memory in bytes. */
  async memory(): Promise<{ peakBytes: number; residentBytes: number }> {
    const pid = (await this.status()).daemon_pid;
    const text = await readFile(`/proc/${pid ?? 0}/status`, 'utf8');
    const field = (name: string): number =>
      Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(text)?.[1] ?? '0') * 1024;
    return { peakBytes: field('VmHWM'), residentBytes: field('VmRSS') };
  }

  /** Drops the kernel's cached pages and names, so that reads reach the daemon and the disks. */
  static async dropCaches(): Promise<void> {
    await run('sync', []);
    await writeFile('/proc/sys/vm/drop_caches', '3');
  }

  async destroy(): Promise<void> {
    const mayFail = { mayFail: true, limitMs: 20_000 };
    // What the test itself may only have seen as a lost connection.
    for (const line of await this.daemonLog()) {
      if (line.includes('internal error')) process.stderr.write(`${line}\n`);
    }
    await run('umount', ['-l', this.mountpoint], mayFail);
    // Some are started again by others.
    for (let round = 0; round < 3; round++) {
      for (const pid of await pidsOf([this.root])) await this.killPid(pid).catch(() => undefined);
    }
    await run('umount', ['-l', this.mountpoint], mayFail);
    for (const [i, device] of this.loops.entries()) {
      await run('umount', ['-l', this.disks[i] ?? ''], mayFail);
      if (device !== '') await run('losetup', ['-d', device], mayFail);
    }
    await forgetJournals(join(this.root, 'config'));
    if (this.#memory !== undefined) await rm(this.#memory, { recursive: true, force: true });
    await removeFolder(this.root);
  }
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

const POLL_PAUSE_MS_MIN = 100;
const POLL_PAUSE_MS_MAX = 2000;

/**
 * Polls until `condition` holds, and throws with its last error after `limitMs`.
 * Without `everyMs`, a slow condition, such as one that runs `ostraka status`, is polled less often as the wait gets
 * longer. Otherwise it would occupy a core. Give `everyMs` to catch a state that passes.
 */
export async function until(
  what: string,
  condition: () => Promise<boolean>,
  limitMs = 30_000,
  everyMs?: number,
): Promise<void> {
  const startMs = performance.now();
  for (;;) {
    const askedMs = performance.now();
    const outcome = await condition().catch(String);
    if (outcome === true) return;
    const nowMs = performance.now();
    if (nowMs - startMs > limitMs) {
      throw new Error(`did not come true within ${limitMs} ms: ${what}${outcome === false ? '' : ` (${outcome})`}`);
    }
    const backoffMs = Math.min(8 * (nowMs - askedMs), (askedMs - startMs) / 4, POLL_PAUSE_MS_MAX);
    await sleep(everyMs ?? Math.max(POLL_PAUSE_MS_MIN, backoffMs));
  }
}

/** Returns whether the path exists. */
export function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  );
}
