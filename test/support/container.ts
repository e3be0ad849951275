/**
 * Boots a real systemd in a Debian tree from debootstrap, using systemd-nspawn without a service manager on the host.
 * The tree is built once (in $OSTRAKA_TEST_CACHE, $XDG_CACHE_HOME or /var/cache), and each container writes to its own
 * overlay, which survives its reboots. By default, the project and Node are mounted read-only at their host paths. The
 * container is always removed after the test.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import {
  access,
  mkdir,
  mkdtemp,
  readFile,
  readdir,
  realpath,
  rename,
  rm,
  rmdir,
  stat,
  writeFile,
} from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';
import { removeFolder } from './janitor.js';
import { sleep, until, type Teardown } from './pool.js';
import { run, type RunResult } from './run.js';

/** Increase this when the list of packages changes. */
const TREE_VERSION = 2;
const PACKAGES = [
  'systemd',
  'systemd-sysv',
  'dbus',
  'fuse3',
  'libisal2',
  'libzstd1',
  'libstdc++6',
  'libatomic1',
  'mount',
];
const PROGRAMS = ['debootstrap', 'systemd-nspawn', 'nsenter', 'unshare'];
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** The control-group hierarchies that nspawn may use, in the hybrid or the unified layout. */
const HIERARCHIES = ['/sys/fs/cgroup/systemd', '/sys/fs/cgroup/unified', '/sys/fs/cgroup'];
const GROUP = `ostraka-test-${process.pid}`;
const BOOT_LIMIT_MS = 300_000;

/** The drop-in for a scrub's service, whose command would not start at idle priority on a busy machine. */
export const NORMAL_PRIORITY = '[Service]\nNice=0\nCPUSchedulingPolicy=other\nIOSchedulingClass=best-effort\n';

async function isFile(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}

/** Returns why no container can be booted on this host, or undefined if one can. */
export async function cannotBoot(options: TreeOptions = {}): Promise<string | undefined> {
  if (process.platform !== 'linux' || process.geteuid?.() !== 0) return 'booting a container needs root on Linux';
  if (!(await isFile('/dev/fuse'))) return 'there is no /dev/fuse';
  for (const program of PROGRAMS) {
    if ((await run('sh', ['-c', `command -v ${program}`], { mayFail: true })).code !== 0) {
      return `there is no ${program}: run "sh native/setup.sh service" (Debian packages debootstrap, systemd-container)`;
    }
  }
  let tree: string;
  try {
    tree = await debianTree(options);
  } catch (error) {
    return `debootstrap did not work: ${error instanceof Error ? error.message.slice(-600) : String(error)}`;
  }
  const probe = await run('sh', nspawn(['--directory', tree, '--read-only', '/bin/true']), {
    mayFail: true,
    env: nspawnEnvironment(),
  });
  await removeAllGroups();
  return probe.code === 0 ? undefined : `systemd-nspawn does not work here: ${probe.stderr.slice(-600)}`;
}

/** Returns arguments for sh(1) that run systemd-nspawn in a private control group, which can be removed afterwards. */
function nspawn(args: readonly string[]): string[] {
  const enter = HIERARCHIES.map(
    (path) =>
      `if [ -f ${path}/cgroup.procs ]; then mkdir -p ${path}/${GROUP}; echo $$ >${path}/${GROUP}/cgroup.procs; fi`,
  );
  return ['-c', `${enter.join('; ')}; exec systemd-nspawn --quiet --register=no --keep-unit "$@"`, 'sh', ...args];
}

function nspawnEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1' };
}

/** Returns the host's Debian codename if it has one, because the native modules were built against its libraries. */
async function codename(): Promise<string> {
  const text = await readFile('/etc/os-release', 'utf8').catch(() => '');
  const field = (name: string): string | undefined => new RegExp(`^${name}="?([^"\n]*)`, 'm').exec(text)?.[1];
  return (field('ID') === 'debian' ? field('VERSION_CODENAME') : undefined) ?? 'bookworm';
}

export interface TreeOptions {
  /** Debian 12 or 13. The default is the host's release. */
  readonly release?: 'bookworm' | 'trixie';
  /** Leaves out systemd and the program's libraries. */
  readonly bare?: boolean;
  /** Further packages to install. */
  readonly packages?: readonly string[];
}

/** Returns the path of a Debian tree, and builds the tree if it is not cached. */
export async function debianTree(options: TreeOptions = {}): Promise<string> {
  const { bare = false, packages = [], release = await codename() } = options;
  const { OSTRAKA_TEST_CACHE: own, XDG_CACHE_HOME: xdg } = process.env;
  const cache = own ?? (xdg !== undefined && isAbsolute(xdg) ? xdg : '/var/cache');
  const name = [release, bare ? 'bare' : TREE_VERSION, ...packages].join('-');
  const tree = join(cache, 'ostraka-test', name);
  if (await isFile(tree)) return tree;
  await mkdir(join(cache, 'ostraka-test'), { recursive: true });
  const partial = `${tree}.${randomUUID()}.partial`;
  try {
    const mirror = process.env.OSTRAKA_TEST_MIRROR ?? 'http://deb.debian.org/debian';
    const included = bare ? packages : [...PACKAGES, ...packages];
    const include = included.length === 0 ? [] : [`--include=${included.join(',')}`];
    await run('debootstrap', ['--variant=minbase', ...include, release, partial, mirror], { limitMs: 1_800_000 });
    await rm(join(partial, 'var/cache/apt/archives'), { recursive: true, force: true });
    await rename(partial, tree);
  } catch (error) {
    // Another test may have finished the same tree meanwhile.
    if (!(await isFile(tree))) throw error;
  } finally {
    await rm(partial, { recursive: true, force: true });
  }
  return tree;
}

export interface Bind {
  readonly from: string;
  readonly to: string;
}

export class Container {
  readonly #folder: string;
  readonly #root: string;
  #nspawn: ChildProcess | undefined;
  #leader: number | undefined;
  #console = '';
  #started: ChildProcess[] = [];

  private constructor(folder: string) {
    this.#folder = folder;
    this.#root = join(folder, 'root');
  }

  static async create(t: Teardown, options: TreeOptions = {}): Promise<Container> {
    const tree = await debianTree(options);
    const folder = await mkdtemp('/tmp/ostraka-test-machine-');
    const container = new Container(folder);
    t.teardown(() => container.#destroy());
    for (const name of ['root', 'upper', 'work']) await mkdir(join(folder, name));
    const layers = `lowerdir=${tree},upperdir=${join(folder, 'upper')},workdir=${join(folder, 'work')}`;
    const overlay = await run('mount', ['-t', 'overlay', 'overlay', '-o', layers, container.#root], { mayFail: true });
    // Where overlays cannot be, on another overlay for one, it is copied.
    if (overlay.code !== 0) await run('cp', ['-a', `${tree}/.`, container.#root]);
    return container;
  }

  /** Returns the host path of a file in the container. */
  file(path: string): string {
    return join(this.#root, path);
  }

  /** Works like `file`, but also leads into the file systems that the running container has mounted. */
  mountedFile(path: string): string {
    if (this.#leader === undefined) throw new Error('the machine is not up');
    return join(`/proc/${this.#leader}/root`, path);
  }

  async write(path: string, text: string): Promise<void> {
    await mkdir(join(this.#root, path, '..'), { recursive: true });
    await writeFile(this.file(path), text);
  }

  /** Boots the container and waits until its start-up has finished. */
  async boot(binds: readonly Bind[], { withProject = true, untilUnit = '' } = {}): Promise<void> {
    const project = [packageRoot, await realpath(join(packageRoot, 'node_modules')), await realpath(process.execPath)];
    const readOnly = new Set(withProject ? project : []);
    const child = spawn(
      'sh',
      nspawn([
        '--boot',
        '--console=pipe',
        '--capability=all',
        '--machine=ostraka-test',
        '--directory',
        this.#root,
        '--bind=/dev/fuse',
        ...[...readOnly].map((path) => `--bind-ro=${path}`),
        ...binds.map(({ from, to }) => `--bind=${from}:${to}`),
      ]),
      { stdio: ['ignore', 'pipe', 'pipe'], env: nspawnEnvironment() },
    );
    this.#nspawn = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.#console = (this.#console + text).slice(-10_000)));
    }
    try {
      await until('the machine has booted', () => this.#hasBooted(untilUnit), BOOT_LIMIT_MS);
    } catch (error) {
      throw new Error(`${String(error)}\n${this.#console}\n${await this.journal().catch(String)}`, { cause: error });
    }
  }

  /** @param unit unless empty, the boot has come far enough once this unit is active */
  async #hasBooted(unit: string): Promise<boolean> {
    const pid = this.#nspawn?.pid ?? 0;
    if (this.#nspawn?.exitCode !== null) throw new Error(`systemd-nspawn ended: ${this.#console}`);
    const [leader] = (await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8')).trim().split(' ').filter(Boolean);
    if (leader === undefined) return false;
    this.#leader = Number(leader);
    const question = unit === '' ? ['is-system-running'] : ['is-active', unit];
    const { stdout } = await this.run(['systemctl', ...question], { mayFail: true });
    return /^(running|degraded|active)$/.test(stdout.trim());
  }

  /** Runs a program in the container. */
  run(
    command: readonly string[],
    options: { mayFail?: boolean; limitMs?: number; env?: NodeJS.ProcessEnv } = {},
  ): Promise<RunResult> {
    if (this.#leader === undefined) throw new Error('the machine is not up');
    return run('nsenter', ['-t', String(this.#leader), '-a', '--wd', ...command], {
      ...options,
      env: { PATH, HOME: '/root', LANG: 'C.UTF-8', NO_COLOR: '1', ...options.env },
    });
  }

  /** Starts a program in the container. The returned process is the nsenter that runs it. */
  start(command: readonly string[]): ChildProcess {
    const child = spawn('nsenter', ['-t', String(this.#leader ?? 0), '-a', '--wd', ...command], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { PATH },
    });
    this.#started.push(child);
    return child;
  }

  async journal(...args: readonly string[]): Promise<string> {
    return (await this.run(['journalctl', '--boot', '--no-pager', ...args], { mayFail: true })).stdout;
  }

  /** Returns a property of a unit, as `systemctl show` prints it. */
  async show(unit: string, property: string): Promise<string> {
    return (await this.run(['systemctl', 'show', '--value', '-p', property, unit])).stdout.trim();
  }

  /** Shuts the container down cleanly and waits until it is off. */
  async powerOff(): Promise<void> {
    const child = this.#nspawn;
    // At the end of a shutdown systemd briefly stops all processes, and nsenter stays stopped once its program was.
    for (const each of this.#started) each.kill('SIGKILL');
    await this.run(['systemctl', 'poweroff'], { mayFail: true });
    await until('the machine is off', async () => child?.exitCode !== null, BOOT_LIMIT_MS);
    this.#nspawn = undefined;
    this.#leader = undefined;
  }

  async #destroy(): Promise<void> {
    const child = this.#nspawn;
    for (const each of this.#started) each.kill('SIGKILL');
    // With its first process the machine is gone.
    if (child !== undefined && child.exitCode === null) {
      if (this.#leader !== undefined) process.kill(this.#leader, 'SIGKILL');
      else child.kill('SIGKILL');
      for (let i = 0; i < 100 && child.exitCode === null && child.signalCode === null; i++) await sleep(100);
      child.kill('SIGKILL');
    }
    await run('umount', ['-l', this.#root], { mayFail: true });
    await removeFolder(this.#folder);
    await removeAllGroups();
  }
}

async function removeAllGroups(): Promise<void> {
  for (const hierarchy of HIERARCHIES) await removeGroups(join(hierarchy, GROUP));
}

/** Removes control groups, innermost first. */
async function removeGroups(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (!found?.isDirectory()) return;
  for (const entry of await readdir(path, { withFileTypes: true })) {
    if (entry.isDirectory()) await removeGroups(join(path, entry.name));
  }
  for (let i = 0; i < 20; i++) {
    if (
      await rmdir(path).then(
        () => true,
        () => false,
      )
    ) {
      return;
    }
    await sleep(100);
  }
}
