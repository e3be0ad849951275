/**
 * Keeps the description of each disk's device up to date, in the background. A disk that is offline keeps its last
 * description, because that is when the operator needs its serial number. A disk whose device has vanished is reported
 * to the disk set.
 */
import { systemClock } from '../../../base/async/clock.js';
import { reportIfBug } from '../../../base/bugs.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import { physicalDevices } from '../../../pool/members/devices.js';
import { probeDisk } from '../health/probe.js';
import type { EventState } from './event-store.js';
import { identifyDevice, remembering, withSmart } from './hardware.js';
import { SMART_INTERVAL_MS, PRESENCE_INTERVAL_MS } from './limits.js';
import { mediumFailure, presentDevices } from './vanished-devices.js';

export interface HardwareWatchOptions {
  readonly state: EventState;
  readonly diskSet: DiskSet;
  readonly asksSmart: boolean;
  readonly signal: AbortSignal;
}

export class HardwareWatch {
  readonly #options: HardwareWatchOptions;
  /** When each disk is examined next. A disk that has returned is a new object, and is examined at once. */
  readonly #dueMs = new WeakMap<Disk, number>();
  /** The devices below each disk that were present at the last look. */
  readonly #devices = new WeakMap<Disk, readonly string[]>();
  #presenceDueMs = 0;
  #busy = false;

  constructor(options: HardwareWatchOptions) {
    this.#options = options;
  }

  /** Begins to examine the disks that are due, unless an examination is in progress. */
  refresh(): void {
    const { state, diskSet } = this.#options;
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
    void this.#examine(due)
      .catch(reportIfBug)
      .finally(() => (this.#busy = false));
  }

  async #checkPresence(): Promise<void> {
    const { diskSet, signal } = this.#options;
    for (const { member, disk } of diskSet.members()) {
      const before = disk && this.#devices.get(disk);
      if (disk === undefined || before === undefined || (await presentDevices(before)).length === before.length) {
        continue;
      }
      const failure = await mediumFailure(disk);
      if (failure === undefined) this.#devices.set(disk, await presentDevices(before));
      else if (!signal.aborted && diskSet.disk(member.number) === disk) diskSet.reportFailure(member.number, failure);
    }
  }

  async #examine(disks: readonly { readonly id: string; readonly disk: Disk }[]): Promise<void> {
    const { state, diskSet, asksSmart, signal } = this.#options;
    const identified = await Promise.all(
      disks.map(async ({ id, disk }) => {
        const probe = await probeDisk(disk);
        const fileSystem = probe.outcome === 'answered' ? probe.capacity.fileSystem : undefined;
        const devices = await presentDevices(await physicalDevices(fileSystem ?? '', '/sys'));
        this.#devices.set(disk, [...new Set([...(this.#devices.get(disk) ?? []), ...devices])]);
        const found = fileSystem === undefined ? undefined : await identifyDevice(fileSystem);
        return found === undefined
          ? []
          : [{ id, disk, known: (state.hardware[id] = remembering(found, state.hardware[id])) }];
      }),
    );
    // One smartctl runs at a time. The name of a device that has gone may belong to another one by then.
    if (asksSmart) {
      for (const { id, disk, known } of identified.flat()) {
        if (!signal.aborted && diskSet.members().some((each) => each.disk === disk)) {
          state.hardware[id] = await withSmart(known, signal);
        }
      }
    }
  }
}
