/**
 * Provides a pool with the code 4+2 on six disks of a guest, and runs the real command there. The pool's definition and
 * state are on the guest's system disk. Everything is removed with the guest.
 */
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { GiB } from '../../../src/base/limits.js';
import type { Guest } from '../../support/guest/guest.js';
import { leaveNothing } from '../../support/janitor.js';
import { mainProgram, until, type Status } from '../../support/pool.js';
import type { RunOptions, RunResult } from '../../support/run.js';

export const POOL = 'photos';
export const MOUNTPOINT = '/scratch/photos';
export const DISKS = [0, 1, 2, 3, 4, 5];
/** The sizes to give `Guest.start`. */
export const DISK_BYTES = DISKS.map(() => GiB);
/** This only ends a test that has failed. An emulated machine on an overloaded host needs minutes for some steps. */
export const WAIT_MS = 600_000;

/** The disks are empty, so nothing has to be zeroed. The journal's blocks then also stay fresh for a power cut. */
const MKFS_EXT4 = 'mkfs.ext4 -q -E nodiscard,assume_storage_prezeroed=1';
const MKFS_XFS = 'mkfs.xfs -q -K';
const ENVIRONMENT = {
  COLUMNS: '300',
  OSTRAKA_CONFIG_DIR: '/scratch/config',
  OSTRAKA_STATE_DIR: '/scratch/state',
};

export interface GuestStatus extends Status {
  readonly problems: readonly { readonly code: string; readonly message: string }[];
}

export interface GuestPoolOptions {
  /** The disks that get XFS. The others get ext4. */
  readonly xfsDisks?: readonly number[];
  /** Returns the device that holds a disk's file system (default: the SCSI disk itself). */
  readonly device?: (disk: number) => Promise<string>;
}

/** Returns the mount point of a disk's file system. */
export function diskPath(disk: number): string {
  return `/scratch/disk${disk}`;
}

/** Creates a directory on the host. A guest sees the files that are in it at its boot. */
export async function hostFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
  leaveNothing(folder);
  return folder;
}

export class GuestPool {
  readonly #guest: Guest;
  readonly #device: (disk: number) => Promise<string>;

  private constructor(guest: Guest, device: (disk: number) => Promise<string>) {
    this.#guest = guest;
    this.#device = device;
  }

  /**
   * Formats the disks, and creates and mounts the pool. A test that fails prints the daemon's and the kernel's logs.
   */
  static async create(t: Test, guest: Guest, options: GuestPoolOptions = {}): Promise<GuestPool> {
    const { xfsDisks = [], device = (disk: number) => guest.devicePath(disk) } = options;
    const pool = new GuestPool(guest, device);
    t.teardown(async () => {
      if (!t.passing()) await pool.#printLogs();
    });
    const paths = DISKS.map(diskPath);
    await guest.run('mkdir', [MOUNTPOINT, ...paths]);
    for (const disk of DISKS) {
      const mkfs = xfsDisks.includes(disk) ? MKFS_XFS : MKFS_EXT4;
      await guest.shell(`${mkfs} ${await device(disk)}`);
    }
    await guest.run('sync', []);
    await pool.mountDisks(DISKS);
    await pool.ostraka(['init', POOL, '--disk', ...paths]);
    await pool.mount();
    return pool;
  }

  ostraka(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    // A daemon that could raise its priority would starve all other programs on one emulated processor.
    const command = ['--bounding-set=-sys_nice', process.execPath, mainProgram, ...args];
    return this.#guest.run('setpriv', command, { env: ENVIRONMENT, ...options });
  }

  async mountDisks(disks: readonly number[]): Promise<void> {
    for (const disk of disks) await this.#guest.run('mount', [await this.#device(disk), diskPath(disk)]);
  }

  /** Unmounts the file system of a disk that has failed, as soon as the daemon has closed its files. */
  async unmountDisk(disk: number): Promise<void> {
    const unmounts = async (): Promise<boolean> => (await this.#guest.run('umount', [diskPath(disk)])).code === 0;
    await until(`the daemon lets go of disk ${disk}`, unmounts, WAIT_MS);
  }

  async mount(): Promise<void> {
    await this.ostraka(['mount', POOL, MOUNTPOINT]);
  }

  /** Boots the guest after a power cut, and mounts the pool without the disks that are `removed`. */
  async boot(removed: readonly number[] = []): Promise<void> {
    for (const disk of removed) await this.#guest.unplug(disk);
    await this.#guest.boot();
    await this.mountDisks(DISKS.filter((disk) => !removed.includes(disk)));
    await this.mount();
  }

  /** Unmounts the pool, removes disks and mounts it again. No cache then holds any of its data. */
  async remountWithout(removed: readonly number[]): Promise<void> {
    await this.ostraka(['unmount', POOL]);
    for (const disk of removed) {
      await this.#guest.run('umount', [diskPath(disk)]);
      await this.#guest.unplug(disk);
    }
    await this.dropCaches();
    await this.mount();
  }

  async dropCaches(): Promise<void> {
    await this.#guest.shell('echo 3 >/proc/sys/vm/drop_caches');
  }

  async status(): Promise<GuestStatus> {
    const { stdout } = await this.ostraka(['status', POOL, '--json']);
    return JSON.parse(stdout) as GuestStatus;
  }

  /** Waits until the status meets a condition, and returns it. */
  async statusWhen(what: string, condition: (status: GuestStatus) => boolean): Promise<GuestStatus> {
    let status = await this.status();
    if (condition(status)) return status;
    const isMet = async (): Promise<boolean> => {
      status = await this.status();
      return condition(status);
    };
    await until(what, isMet, WAIT_MS).catch((error: unknown) => {
      throw new Error(`${String(error)}\n${JSON.stringify(status.problems)}`);
    });
    return status;
  }

  /** Waits until the pool has all its disks and shards. */
  healed(): Promise<GuestStatus> {
    const isHealed = (status: GuestStatus): boolean => status.health === 'good' && status.disks_may_fail === 2;
    return this.statusWhen('the pool has healed', isHealed);
  }

  /** Asserts that `ostraka check` finds no fault. Its exit code does not tell, because a missing disk also gives 7. */
  async check(t: Test): Promise<void> {
    const { stdout } = await this.ostraka(['check', POOL, '--json'], { mayFail: true });
    const { total, findings } = JSON.parse(stdout) as { total: number; findings: unknown[] };
    t.same({ total, findings }, { total: 0, findings: [] }, 'check finds no fault');
  }

  /** Returns a line for each difference between the names, types and contents of two trees. */
  async differences(original: string, copy: string): Promise<string[]> {
    const { stdout, stderr } = await this.#guest.run('diff', ['-rq', '--no-dereference', original, copy], {
      mayFail: true,
    });
    return lines(stdout + stderr);
  }

  async #printLogs(): Promise<void> {
    const log = `${ENVIRONMENT.OSTRAKA_STATE_DIR}/${POOL}.log`;
    const daemonLog = await this.#guest.shell(`tail -n 80 ${log}`, { limitMs: 60_000 }).catch(String);
    const kernelLines = lines(await this.#guest.kernelLog());
    process.stderr.write([daemonLog, ...kernelLines.slice(-40), ''].join('\n'));
  }
}

/** Returns the numbers of the disks that are offline. On a busy host, any other may be suspect for a while. */
export function offlineDisks({ disks }: Status): number[] {
  return DISKS.filter((disk) => disks.find(({ path }) => path === diskPath(disk))?.state === 'offline');
}

export function lines(text: string): string[] {
  return text.split('\n').filter((line) => line !== '');
}
