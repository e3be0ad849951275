/**
 * A machine with simulated disks, for tests of the layers above disk/. It controls which disk is mounted where, when
 * calls take effect, and crashes and power cuts. One `Random` drives it, and it uses no real time or I/O.
 *
 * Code that uses disks must survive these faults:
 *   power cut          unsynced writes are lost, kept, or torn at sector boundaries; names and contents independently
 *   daemon crash       each call in flight may or may not take effect; everything else stays
 *   vanished disk      calls fail with ENODEV and unsynced writes are lost; the disk may return, but old handles stay
 *                      dead
 *   moved directory    it is moved or mounted over; open handles still work, and `probe` and `open` detect it
 *   errors             any call can fail with EIO, EROFS, ENOSPC and so on; after a failed sync the pages count as
 *                      clean
 *   read-only remount  changes fail with EROFS and reads continue, until the file system is writable again
 *   silent damage      flipped bits, lost writes and misdirected writes
 *   bad sectors        reads of a range of a file fail permanently with EIO
 *   stall              calls do not complete until the test releases them
 *   another host       it does not see this host's locks, so a replaced process may keep running
 *   reordering         concurrent calls complete in the order that `schedule` chooses
 */
import { assert, must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { newUuid, type Uuid } from '../../../src/base/data/ids.js';
import { SimulatedDisk, type Schedule } from './disk.js';
import type { Survival } from './file.js';
import { SimulatedMedium, randomSurvival } from './medium.js';

export interface CrashOptions {
  /** True cuts the power. False kills only the daemon, and the kernel keeps running. */
  readonly power: boolean;
  /** Decides which unsynced changes and calls in flight survive. By default the machine's Random decides. */
  readonly survival?: Survival;
  /**
   * Limits the crash to the handles of one process (default: all handles). Its calls never return instead of failing,
   * so none of the dead process's code runs again.
   */
  readonly process?: ReadonlySet<SimulatedDisk>;
}

export class SimulatedMachine {
  readonly random: Random;
  /** Receives each call with the action that performs and completes it. A test may replace it at any time. */
  schedule: Schedule;
  readonly #mounted = new Map<string, SimulatedMedium>();
  readonly #media = new Set<SimulatedMedium>();
  #open = new Set<SimulatedDisk>();

  constructor(random: Random, schedule?: Schedule) {
    this.random = random;
    this.schedule =
      schedule ??
      ((_operation, run) => {
        queueMicrotask(run);
      });
  }

  /** Mounts a new, empty disk on `directory`. */
  addDisk(directory: string, options: { capacityBytes?: number; id?: Uuid } = {}): SimulatedMedium {
    const medium = new SimulatedMedium(this.random, { ...options, id: options.id ?? newUuid(this.random) });
    this.mount(directory, medium);
    return medium;
  }

  /** Returns the medium that is mounted on `directory`. */
  medium(directory: string): SimulatedMedium {
    return must(this.#mounted.get(directory), `no simulated disk at ${directory}`);
  }

  /** Returns the medium that is mounted on `directory`, if any. */
  mounted(directory: string): SimulatedMedium | undefined {
    return this.#mounted.get(directory);
  }

  /** Mounts a medium over whatever is on `directory`. */
  mount(directory: string, medium: SimulatedMedium): void {
    this.#media.add(medium);
    this.#mounted.set(directory, medium);
  }

  /** Unmounts and returns the disk, and leaves an empty directory in its place. */
  unmount(directory: string): SimulatedMedium {
    const medium = this.medium(directory);
    this.addDisk(directory);
    return medium;
  }

  /** Moves a disk's directory. Open handles keep working. */
  move(from: string, to: string): void {
    const medium = this.medium(from);
    this.#mounted.delete(from);
    this.mount(to, medium);
  }

  /** Removes what is at `directory`. Open handles keep working. */
  remove(directory: string): void {
    this.#mounted.delete(directory);
  }

  /**
   * Opens the disk mounted on `directory`, and takes its lock (I9) unless `lock` is false.
   * @param host hosts do not see each other's locks, as if both had mounted the disks, so a stale process can keep
   * running on one
   * @throws OperatingError ENOENT if no disk is there, ENODEV if it has vanished, EBUSY if it is locked
   */
  open(directory: string, lock = true, host = 0): SimulatedDisk {
    const medium = this.#mounted.get(directory);
    if (!medium) throw new OperatingError('ENOENT', 'no such directory', { disk: directory });
    if (medium.gone) throw new OperatingError('ENODEV', 'the disk is gone', { disk: directory });
    const disk = new SimulatedDisk(this, medium, directory, host);
    if (lock) disk.lock();
    this.#open.add(disk);
    return disk;
  }

  /** Fails the medium's handles and calls in flight with ETIMEDOUT, as the real disk code does when a disk hangs. */
  timeOut(medium: SimulatedMedium): void {
    for (const disk of [...this.#open]) {
      if (disk.medium === medium) disk.die('ETIMEDOUT', randomSurvival(this.random));
    }
    this.#forgetDead();
  }

  /** Returns whether a process on this host holds the disk's lock. */
  isLocked(medium: SimulatedMedium, host = 0): boolean {
    for (const disk of this.#open) {
      if (disk.medium === medium && disk.host === host && disk.locked) return true;
    }
    return false;
  }

  /** Called by a disk when it closes. */
  forget(disk: SimulatedDisk): void {
    this.#open.delete(disk);
  }

  /**
   * Pulls the disk. Its unsynced writes may be lost, all calls fail until `comeBack`, and its old handles stay dead.
   */
  vanish(medium: SimulatedMedium, survival: Survival = randomSurvival(this.random)): void {
    assert(!medium.gone, 'vanished already');
    for (const disk of [...this.#open]) {
      if (disk.medium === medium) disk.die('ENODEV', survival);
    }
    this.#forgetDead();
    medium.settle(survival, this.#directoryOf(medium));
    medium.gone = true;
  }

  comeBack(medium: SimulatedMedium): void {
    medium.gone = false;
  }

  /** Releases the stalled calls of one disk, or of all. */
  release(medium?: SimulatedMedium): void {
    for (const each of this.#media) {
      if (!medium || each === medium) each.stalledPath = undefined;
    }
    for (const disk of this.#open) {
      if (!medium || disk.medium === medium) disk.releaseStalled();
    }
  }

  /**
   * Kills the handles (EIO) and releases their locks. Calls in flight may be lost, and so may unsynced changes if the
   * power is cut.
   */
  crash(options: CrashOptions): void {
    const survival = options.survival ?? randomSurvival(this.random);
    for (const disk of options.process ?? this.#open) disk.die('EIO', survival, options.process !== undefined);
    this.#forgetDead();
    for (const medium of this.#media) {
      medium.stalledPath = undefined;
      if (options.power && !medium.gone) medium.settle(survival, this.#directoryOf(medium));
    }
  }

  #forgetDead(): void {
    this.#open = new Set([...this.#open].filter((disk) => disk.alive));
  }

  #directoryOf(medium: SimulatedMedium): string {
    for (const [directory, each] of this.#mounted) {
      if (each === medium) return directory;
    }
    return '';
  }
}
