/**
 * Boots one of Debian's kernels in QEMU's software emulation, and runs commands there as root. The guest reaches no
 * other machine. It sees the host's files at their usual paths. Its changes go to a system disk of its
 * own, which survives a power cut, and so does its temporary directory. The guest is always removed after the test.
 *
 * The SCSI disks have a volatile cache of one kind. Their images are qcow2 files, and QEMU keeps the map of their
 * blocks in memory until the guest flushes the disk. A power cut therefore loses the first write to a block unless a
 * flush has followed it. A later write to that block survives without a flush, and no block is ever torn.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { GiB } from '../../../src/base/limits.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { shellWordForMessage } from '../../../src/base/printable.js';
import { leaveNothing } from '../janitor.js';
import type { Teardown } from '../pool.js';
import { run, type RunOptions, type RunResult } from '../run.js';
import { buildInitramfs, findKernel, type InstalledKernel } from './kernels.js';
import { askMonitor, type MonitorCommand } from './monitor.js';

const QEMU = 'qemu-system-x86_64';
const SYSTEM_DISK_BYTES = 16 * GiB;
const MEMORY_MIB = 3072;
/** Emulation is up to 50 times slower than the host, which other tests keep busy. */
const LIMIT_MS = 3_000_000;
/** The image tracks blocks of 4 KiB, and one table covers 1 GiB. QEMU writes the map whenever it adds a table. */
const IMAGE_OPTIONS = 'extended_l2=on,cluster_size=128k';
const LOG_LINES_SHOWN = 60;
/**
 * With `norandmaps`, a program has the same addresses at every start, so QEMU translates its code only once. Without
 * `tsc=reliable`, a pause of the host can make the kernel change to a clock that is slow to read.
 */
const KERNEL_OPTIONS = 'console=ttyS0 loglevel=5 panic=-1 mitigations=off nosoftlockup norandmaps tsc=reliable';

/** The address of the host in QEMU's private network. */
export const HOST_ADDRESS = '10.0.2.2';
const JOIN_NETWORK = 'modprobe virtio_net; busybox ip address add 10.0.2.15/24 dev eth0; busybox ip link set eth0 up';

export interface GuestOptions {
  /** Such as "6.1". */
  readonly kernel: string;
  /** The sizes of the SCSI disks, which start empty. */
  readonly diskBytes?: readonly number[];
  /**
   * The default is 2. With one, nothing runs in parallel, and the emulation needs about half of the host's time. The
   * guest's clock then counts its instructions, so that no time limit in it expires because the host is busy.
   */
  readonly processors?: number;
  /** The guest reaches the ports of the host's loopback interface at HOST_ADDRESS. It gets no other route. */
  readonly reachesHost?: boolean;
}

/** Returns why this kernel cannot be booted here, or false if it can. */
export async function cannotEmulate(kernel: string): Promise<string | false> {
  if (process.arch !== 'x64') return `a guest with Linux ${kernel} runs the host's programs, and needs an x86-64 host`;
  const { code } = await run('sh', ['-c', `command -v ${QEMU} && command -v qemu-img`], { mayFail: true });
  const isInstalled = code === 0 && (await findKernel(kernel)) !== undefined;
  return !isInstalled && `there is no guest: run "sh native/setup.sh guest-${kernel}"`;
}

export class Guest {
  readonly #root: string;
  readonly #kernel: InstalledKernel;
  readonly #processors: number;
  readonly #reachesHost: boolean;
  readonly #plugged: Set<number>;
  #qemu: ChildProcess | undefined;
  /** Resolves when QEMU has ended. */
  #ended: Promise<unknown> = Promise.resolve();
  /** The callers that wait for a line of the guest, by its first word. */
  readonly #waiting = new Map<string, (rest: string) => void>();
  #jobs = 0;

  private constructor(
    root: string,
    kernel: InstalledKernel,
    { diskBytes = [], processors = 2, reachesHost = false }: GuestOptions,
  ) {
    this.#root = root;
    this.#kernel = kernel;
    this.#processors = processors;
    this.#reachesHost = reachesHost;
    this.#plugged = new Set(diskBytes.keys());
  }

  /** Creates the disks and boots the guest. */
  static async start(t: Teardown, options: GuestOptions): Promise<Guest> {
    const { kernel, diskBytes = [] } = options;
    const installed = await findKernel(kernel);
    if (installed === undefined) throw new Error(`Linux ${kernel} is not installed`);
    const root = await mkdtemp(join(tmpdir(), 'ostraka-guest-'));
    leaveNothing(root);
    const guest = new Guest(root, installed, options);
    t.teardown(() => guest.destroy());

    await mkdir(guest.#at('jobs'));
    await buildInitramfs(installed, guest.#at('initramfs'));
    await run('truncate', ['-s', String(SYSTEM_DISK_BYTES), guest.#at('system.img')]);
    await run('/sbin/mkfs.ext4', ['-q', '-E', 'lazy_itable_init=0', guest.#at('system.img')]);
    for (const [disk, bytes] of diskBytes.entries()) {
      await run('qemu-img', ['create', '-f', 'qcow2', '-o', IMAGE_OPTIONS, guest.#image(disk), String(bytes)]);
    }
    await guest.boot();
    return guest;
  }

  #at(name: string): string {
    return join(this.#root, name);
  }

  #image(disk: number): string {
    return this.#at(`disk${disk}.img`);
  }

  #driveOptions(disk: number): string {
    // With "unsafe", a flush still writes the map. It only does not wait for the host's disk.
    return `if=none,id=drive${disk},format=qcow2,cache=unsafe,file=${this.#image(disk)}`;
  }

  #qemuArguments(): string[] {
    const share = (tag: string, path: string): string => `local,mount_tag=${tag},path=${path},security_model=none`;
    return [
      ['-accel', 'tcg', '-cpu', 'Westmere', '-smp', String(this.#processors), '-m', String(MEMORY_MIB)],
      this.#processors === 1 ? ['-icount', 'shift=0'] : [],
      ['-nic', this.#reachesHost ? 'user,model=virtio-net-pci,ipv6=off' : 'none'],
      ['-nodefaults', '-display', 'none', '-no-reboot'],
      ['-kernel', this.#kernel.image, '-initrd', this.#at('initramfs'), '-append', KERNEL_OPTIONS],
      ['-virtfs', `${share('host', '/')},readonly=on,multidevs=remap`, '-virtfs', share('jobs', this.#at('jobs'))],
      ['-drive', `if=virtio,format=raw,cache=unsafe,file=${this.#at('system.img')}`, '-device', 'virtio-scsi-pci'],
      ...[...this.#plugged].map((disk) => [
        '-drive',
        this.#driveOptions(disk),
        '-device',
        JSON.stringify(device(disk)),
      ]),
      ['-serial', `file:${this.#at('console')}`, '-serial', 'stdio'],
      ['-qmp', `unix:${this.#at('monitor')},server=on,wait=off`],
    ].flat();
  }

  /** Starts the machine with the disks that are plugged in. */
  async boot(): Promise<void> {
    // The variable lets the janitor find the process.
    const env = { ...process.env, OSTRAKA_GUEST: this.#root };
    const qemu = spawn(QEMU, this.#qemuArguments(), { env, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#qemu = qemu;
    this.#ended = once(qemu, 'close');
    qemu.stdin.on('error', () => undefined);
    createInterface({ input: qemu.stdout }).on('line', (line) => {
      const [word = '', rest = ''] = line.split(' ');
      this.#waiting.get(word)?.(rest);
    });
    await this.#awaitLine('ready', 'the boot', LIMIT_MS);
    if (this.#reachesHost) await this.shell(JOIN_NETWORK);
  }

  /** Returns the second word of the guest's next line that begins with `word`. */
  async #awaitLine(word: string, what: string, limitMs: number): Promise<string> {
    const line = new Promise<{ rest: string }>((resolve) => this.#waiting.set(word, (rest) => resolve({ rest })));
    const outcome = await Promise.race([
      line,
      this.#ended.then(() => 'the guest has stopped'),
      sleep(limitMs, `no end within ${limitMs} ms`, { ref: false }),
    ]);
    this.#waiting.delete(word);
    if (typeof outcome !== 'string') return outcome.rest;
    const lastLines = (await this.kernelLog()).split('\n').slice(-LOG_LINES_SHOWN);
    throw new Error([`${what}: ${outcome}`, ...lastLines].join('\n'));
  }

  /** Returns the kernel's warnings and errors since the last boot. */
  kernelLog(): Promise<string> {
    return readFile(this.#at('console'), 'utf8').catch(() => '');
  }

  /**
   * Runs a program in the guest, as `run` does on the host. Several may run at once. Of the host's environment, the
   * program gets only PATH and HOME.
   * @throws Error also if the guest stops first
   */
  async run(command: string, args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    const { cwd = packageRoot, limitMs = LIMIT_MS, mayFail = false } = options;
    const env = { HOME: process.env.HOME, ...options.env, PATH: `${process.env.PATH}:/usr/sbin`, TMPDIR: '/scratch' };
    const assignments = Object.entries(env).map(([name, value = '']) => `${name}=${value}`);
    const words = ['env', '-i', '-C', cwd, ...assignments, command, ...args];
    this.#jobs++;
    const job = String(this.#jobs);
    const file = (ending: string): string => this.#at(`jobs/${job}.${ending}`);
    const output = (ending: string): Promise<string> => readFile(file(ending), 'utf8').catch(() => '');
    await writeFile(file('sh'), `exec ${words.map(shellWordForMessage).join(' ')}\n`);

    const what = [command, ...args].join(' ');
    const ended = this.#awaitLine(job, what, limitMs);
    this.#qemu?.stdin?.write(`${job}\n`);
    const outcome = await ended.then(Number, String);
    const [stdout, stderr] = await Promise.all([output('out'), output('err')]);
    if (typeof outcome === 'number' && (outcome === 0 || mayFail)) {
      return { code: outcome, signal: null, stdout, stderr };
    }
    const reason = typeof outcome === 'number' ? `${what}: exit ${outcome}` : outcome;
    throw new Error(`${reason}\n${stdout.slice(-4000)}\n${stderr.slice(-4000)}`);
  }

  /** Runs a script with `sh -e`, and returns its output. */
  async shell(script: string, options: RunOptions = {}): Promise<string> {
    const { stdout } = await this.run('sh', ['-ec', script], options);
    return stdout;
  }

  /** Returns the two paths of a file that the host and the guest share. No cache lies between them. */
  sharedFile(name: string): { onHost: string; inGuest: string } {
    return { onHost: this.#at(`jobs/shared-${name}`), inGuest: `/run/jobs/shared-${name}` };
  }

  /** Waits until the guest has found a disk, and returns the path of its device. */
  async devicePath(disk: number): Promise<string> {
    const folder = `/sys/bus/scsi/devices/*:0:${disk}:0/block`;
    const name = await this.shell(`until [ -b "/dev/$(ls ${folder})" ]; do sleep 0.2; done; ls ${folder}`);
    return `/dev/${name.trim()}`;
  }

  /** Pulls a disk out without warning. A guest that is off boots without it. */
  async unplug(disk: number): Promise<void> {
    this.#plugged.delete(disk);
    await this.#tellQemu([{ execute: 'device_del', arguments: { id: device(disk).id } }]);
  }

  async plug(disk: number): Promise<void> {
    this.#plugged.add(disk);
    await this.#tellQemu([
      { execute: 'human-monitor-command', arguments: { 'command-line': `drive_add 0 ${this.#driveOptions(disk)}` } },
      { execute: 'device_add', arguments: device(disk) },
    ]);
  }

  async #tellQemu(commands: readonly MonitorCommand[]): Promise<void> {
    if (this.#qemu !== undefined) await askMonitor(this.#at('monitor'), commands);
  }

  /** Stops the machine at once. The guest's memory is lost, and so are the caches of its SCSI disks. */
  async cutPower(): Promise<void> {
    this.#qemu?.kill('SIGKILL');
    this.#qemu = undefined;
    await this.#ended;
  }

  async destroy(): Promise<void> {
    await this.cutPower();
    await rm(this.#root, { recursive: true, force: true });
  }
}

function device(disk: number): { id: string } & Record<string, unknown> {
  return { driver: 'scsi-hd', id: `disk${disk}`, drive: `drive${disk}`, 'scsi-id': disk };
}
