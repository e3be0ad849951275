/**
 * Keeps the description of each disk's device up to date, in the background. A disk that is offline keeps its last
 * description, because that is when the operator needs its serial number. A disk whose device has vanished is reported
 * to the disk set.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { reportIfBug } from '../../../base/bugs.js';
import { asOperatingError, isErrno, orElse, type OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { dropCache } from '../../../data/disk/device/media.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { SUPERBLOCK_FILE } from '../../../data/disk/identity/superblock.js';
import { physicalDevices } from '../../../pool/members/devices.js';
import { probeDisk } from '../health/probe.js';
import type { EventState } from './event-store.js';
import { identifyDevice, remembering, SYSTEM_PATHS, unanswered, withSmart, type DevicePaths } from './hardware.js';
import { SMART_INTERVAL_MS } from './limits.js';
import type { SmartTypes } from './smart-types.js';

/** How often sysfs is asked whether the disks' devices still exist. */
const PRESENCE_INTERVAL_MS = 5000;

export interface HardwareWatchOptions {
  readonly state: EventState;
  readonly diskSet: DiskSet;
  readonly asksSmart: boolean;
  readonly types: SmartTypes;
  readonly signal: AbortSignal;
}

interface PresentDisk {
  readonly id: string;
  readonly disk: Disk;
}

export class HardwareWatch {
  readonly #options: HardwareWatchOptions;
  /** When each disk is examined next. A disk that has returned is a new object, and is examined at once. */
  readonly #dueMs = new WeakMap<Disk, number>();
  /** The devices below each disk that were present at the last look. */
  readonly #devices = new WeakMap<Disk, readonly string[]>();
  readonly #paths: DevicePaths;
  readonly #examining = new Mutex();
  #types: SmartTypes;
  #presenceDueMs = 0;
  #busy = false;

  constructor(options: HardwareWatchOptions, paths = SYSTEM_PATHS) {
    this.#options = options;
    this.#paths = paths;
    this.#types = options.types;
  }

  /** Begins to examine the disks that are due, unless an examination is in progress. */
  refresh(): void {
    const { state, diskSet, asksSmart } = this.#options;
    const members = diskSet.members();
    for (const id of Object.keys(state.hardware)) {
      if (!members.some(({ member }) => member.id === id)) Reflect.deleteProperty(state.hardware, id);
    }
    const nowMs = systemClock.monotonicMs();
    if (nowMs >= this.#presenceDueMs) {
      this.#presenceDueMs = Infinity;
      void this.#checkPresence()
        .catch(reportIfBug)
        .finally(() => (this.#presenceDueMs = nowMs + PRESENCE_INTERVAL_MS));
    }
    const due = members.flatMap(({ member, disk }) =>
      disk && (this.#dueMs.get(disk) ?? 0) <= nowMs ? [{ id: member.id, disk }] : [],
    );
    if (this.#busy || due.length === 0) return;
    this.#busy = true;
    for (const { disk } of due) this.#dueMs.set(disk, nowMs + SMART_INTERVAL_MS);
    void this.#examining
      .enqueue(() => this.#examine(due, asksSmart))
      .catch(reportIfBug)
      .finally(() => (this.#busy = false));
  }

  /** Uses these types from now on, and reads the disk whose type has changed, unless it is offline. */
  async useTypes(types: SmartTypes, id: string): Promise<void> {
    this.#types = types;
    await this.#examining.enqueue(async () => {
      const disk = this.#options.diskSet.members().find(({ member }) => member.id === id)?.disk;
      if (disk !== undefined) await this.#examine([{ id, disk }], true);
    });
  }

  async #checkPresence(): Promise<void> {
    const { diskSet, signal } = this.#options;
    for (const { member, disk } of diskSet.members()) {
      const before = disk && this.#devices.get(disk);
      if (disk === undefined || before === undefined) continue;
      const present = await presentDevices(before, this.#paths.sysfs);
      if (present.length === before.length) continue;
      const failure = await mediumFailure(disk);
      if (failure === undefined) this.#devices.set(disk, await presentDevices(before, this.#paths.sysfs));
      else if (!signal.aborted && diskSet.disk(member.number) === disk) diskSet.reportFailure(member.number, failure);
    }
  }

  /** Resolves with whether the disk lies on one known device. */
  async #identify({ id, disk }: PresentDisk): Promise<boolean> {
    const { state } = this.#options;
    const { sysfs } = this.#paths;
    const probe = await probeDisk(disk);
    const fileSystem = probe.outcome === 'answered' ? probe.capacity.fileSystem : undefined;
    const devices = await presentDevices(await physicalDevices(fileSystem ?? '', sysfs), sysfs);
    this.#devices.set(disk, [...new Set([...(this.#devices.get(disk) ?? []), ...devices])]);
    const found = fileSystem === undefined ? undefined : await identifyDevice(fileSystem, this.#paths);
    if (found !== undefined) state.hardware[id] = remembering(found, state.hardware[id]);
    return found !== undefined;
  }

  async #examine(disks: readonly PresentDisk[], asksSmart: boolean): Promise<void> {
    const { state, diskSet, signal } = this.#options;
    const identified = await Promise.all(disks.map((each) => this.#identify(each)));
    if (!asksSmart) return;
    // One smartctl runs at a time. The name of a device that has gone may belong to another one by then.
    for (const [at, { id, disk }] of disks.entries()) {
      const known = state.hardware[id];
      const isPresent = diskSet.members().some((each) => each.disk === disk);
      if (known === undefined || !isPresent || signal.aborted) continue;
      state.hardware[id] = identified[at]
        ? await withSmart({ ...known, smart_type: this.#types.get(id) }, signal)
        : unanswered(known, 'the device of the disk could not be determined');
    }
  }
}

/**
 * Returns those of the block devices that exist, have a medium, and have not been given up by their driver. Older
 * kernels, and any kernel through LUKS or LVM, keep answering from their caches after a device has gone. sysfs shows
 * the loss without touching a device. Only a read decides, because a RAID array or a moved volume works without it.
 */
export async function presentDevices(names: readonly string[], sysfs = '/sys'): Promise<string[]> {
  const present: string[] = [];
  for (const name of names) {
    const read = (path: string): Promise<string> => readFile(join(sysfs, 'block', name, path), 'latin1');
    const size = await read('size').catch((thrown: unknown) =>
      isErrno(asOperatingError(thrown), 'ENOENT') ? '0' : 'unknown',
    );
    if (size.trim() === '0') continue;
    const state = await read('device/state').catch(orElse(''));
    if (!/offline|dead/.test(state)) present.push(name);
  }
  return present;
}

/** Reads the superblock from the medium, and resolves with the error if that fails. */
function mediumFailure(disk: Disk): Promise<OperatingError | undefined> {
  return dropCache(disk, SUPERBLOCK_FILE)
    .then(() => readSuperblock(disk))
    .then(() => undefined, asOperatingError);
}
