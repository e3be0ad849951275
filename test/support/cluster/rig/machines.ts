/**
 * Empty machines h1, h2, … in network namespaces. Each has `ostraka`, an `ssh` that reaches the others, and its own
 * /mnt/{a,b,c}.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdir, mkdtemp, readdir, readFile, rm, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { environmentIn, killAllIn } from '../../../data/disk/s3/test-store.js';
import { leaveNothing } from '../../janitor.js';
import { detachOtherMounts } from '../../mount-namespace.js';
import { mainProgram, type Teardown } from '../../pool.js';
import { run, type RunResult } from '../../run.js';
import { Network, type NetworkHost } from './network.js';

const COMMAND_MS = 900_000;

export class Machines {
  readonly #places = new Map<string, NetworkHost>();

  private constructor(
    readonly root: string,
    readonly network: Network,
  ) {}

  static async create(t: Teardown, count: number): Promise<Machines> {
    const machines = new Machines(await mkdtemp(join(tmpdir(), 'ostraka-hosts-')), await Network.create());
    const { root, network } = machines;
    leaveNothing(root);
    t.teardown(async () => {
      for (const name of machines.#places.keys()) await machines.cutPower(name);
      await killAllIn(root);
      await rm(root, { recursive: true, force: true, maxRetries: 5 });
    });
    const script = (path: string, text: string): Promise<void> =>
      writeFile(join(root, path), `#!/bin/sh -e\n${text}\n`, { mode: 0o755 });
    await mkdir(join(root, 'bin'));
    await script('bin/ostraka', `exec ${process.execPath} \${NODE_WORDS:-${mainProgram}} "$@"`);
    await script('bin/ssh', `host=$1; shift; NODE_WORDS= exec ${root}/on-$host "$*"`);
    await script('detach', detachOtherMounts(root));
    for (let number = 1; number <= count; number++) {
      const name = `h${number}`;
      const place = await network.addHost(number, join(root, 'network'));
      const folder = machines.folder(name);
      machines.#places.set(name, place);
      await machines.destroy(name);
      const own = Object.entries(environmentIn(folder)).flatMap(([key, value]) =>
        /^OSTRAKA_\w+_DIR$/.test(key) ? `${key}=${value}` : [],
      );
      const mounts = `${root}/detach; mount --bind ${root}/names /etc/hosts; mount --bind ${folder}/mnt /mnt; cd ${folder}`;
      const shell = `unshare --mount sh -ec '${mounts}; exec bash -o pipefail -c "$0"' "$1"`;
      await script(`on-${name}`, `export ${own.join(' ')}\nexec ${place.prefix.join(' ')} ${shell}`);
    }
    await writeFile(
      join(root, 'names'),
      [...machines.#places].map(([name, { address }]) => `${address} ${name}\n`).join(''),
    );
    return machines;
  }

  folder(name: string): string {
    return join(this.root, name);
  }

  place(name: string): NetworkHost {
    return this.#places.get(name) as NetworkHost;
  }

  get env(): NodeJS.ProcessEnv {
    return { ...environmentIn(this.root), PATH: `${this.root}/bin:${process.env.PATH}` };
  }

  /** Runs a line of bash on a machine. */
  run(name: string, line: string, mayFail = false): Promise<RunResult> {
    return run(join(this.root, `on-${name}`), [line], { env: this.env, limitMs: COMMAND_MS, mayFail });
  }

  async json<T>(name: string, line: string): Promise<T> {
    return JSON.parse((await this.run(name, `${line} --json`)).stdout) as T;
  }

  /** Starts a line in a process group of its own. */
  start(name: string, line: string): ChildProcess {
    return spawn(join(this.root, `on-${name}`), [line], { env: this.env, stdio: 'ignore', detached: true });
  }

  /** Kills all processes of a machine, and drops the journals that it kept in memory. */
  cutPower(name: string): Promise<void> {
    return killAllIn(this.folder(name));
  }

  /** Leaves an empty machine with the same address. */
  async destroy(name: string): Promise<void> {
    await this.cutPower(name);
    const disks = join(this.folder(name), 'mnt');
    await mkdir(disks, { recursive: true });
    await this.reinstall(name);
    for (const each of await readdir(disks)) {
      await rm(join(disks, each), { recursive: true, force: true, maxRetries: 5 });
    }
    for (const disk of 'abc') await mkdir(join(disks, disk));
  }

  /** Leaves a machine nothing but its data disks. */
  async reinstall(name: string): Promise<void> {
    await this.cutPower(name);
    for (const each of await readdir(this.folder(name))) {
      if (each !== 'mnt') await rm(join(this.folder(name), each), { recursive: true, force: true, maxRetries: 5 });
    }
  }

  /** Puts the disks of an empty machine on a file system of this size. */
  async limitDisks(t: Teardown, name: string, size: string): Promise<void> {
    const disks = join(this.folder(name), 'mnt');
    await run('mount', ['-t', 'tmpfs', '-o', `size=${size}`, 'disks', disks]);
    t.teardown(async () => {
      await run('umount', ['-l', disks]);
    });
    await this.destroy(name);
  }

  /** Lets another program's file take all but so much of that file system. */
  async fill(name: string, leftBytes: number): Promise<void> {
    const disks = join(this.folder(name), 'mnt');
    const { bavail, bsize } = await statfs(disks);
    await run('fallocate', ['-l', String(bavail * bsize - leftBytes), join(disks, 'other')]);
  }

  unfill(name: string): Promise<void> {
    return rm(join(this.folder(name), 'mnt/other'), { force: true });
  }

  /** Replaces the last number of a machine's address, and returns the new address. Its name keeps the old one. */
  async renumber(name: string, number: number): Promise<string> {
    const place = this.place(name);
    const address = place.address.replace(/\d+$/, String(number));
    await this.run(name, `ip addr flush dev eth0 && ip addr add ${address}/24 dev eth0`);
    this.#places.set(name, { ...place, address });
    return address;
  }

  /** Returns the logs of a machine. */
  async logs(name: string): Promise<string> {
    const state = join(this.folder(name), 'state');
    const files = (await readdir(state).catch(() => [])).filter((file) => file.endsWith('.log'));
    return (await Promise.all(files.map((file) => readFile(join(state, file), 'utf8')))).join('');
  }
}
