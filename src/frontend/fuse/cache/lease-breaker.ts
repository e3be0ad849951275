/**
 * Breaks the leases on files that have changed outside the kernel. Only a change through the kernel does that by
 * itself. An NFS client with a delegation would otherwise keep the old file for ever, and so would Samba's oplocks.
 */
import { readFile } from 'node:fs/promises';
import type { Clock } from '../../../base/async/clock.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';
import { breakLeases } from '../../../base/native/native-fuse.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';

/** The kernel stops all locking while it lists the locks, so changes are collected for this long. */
const PAUSE_MS = 250;
const WAITING_MAX = 65_536;
/** The leases that one process breaks. */
const STEP_INODES = 1000;

/** Returns the inodes of a device that have a lease or a delegation. @param device major:minor, in decimal */
export function leasedInodes(locks: string, device: string): Set<Ino> {
  const found = locks.matchAll(/ (?:LEASE|DELEG) +ACTIVE +\w+ +\d+ ([\da-f]+):([\da-f]+):(\d+) /g);
  const isOwn = ([, major = '', minor = '']: RegExpExecArray): boolean =>
    `${parseInt(major, 16)}:${parseInt(minor, 16)}` === device;
  return new Set(found.filter(isOwn).map((match) => Number(match[3])));
}

export class LeaseBreaker {
  #waiting = new Set<Ino>();
  #isRunning = false;

  /** @param mount returns undefined once the mount has gone */
  constructor(
    private readonly mount: () => { readonly device: string; readonly mountpoint: string } | undefined,
    private readonly clock: Pick<Clock, 'after'>,
  ) {}

  changed(ino: Ino): void {
    if (this.#waiting.size < WAITING_MAX) this.#waiting.add(ino);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isRunning || this.#waiting.size === 0) return;
    this.#isRunning = true;
    this.clock.after(PAUSE_MS, () => void this.#round());
  }

  async #round(): Promise<void> {
    const changed = this.#waiting;
    this.#waiting = new Set();
    await this.#break(changed).catch(ignoreOptionalStep);
    this.#isRunning = false;
    this.#schedule();
  }

  async #break(changed: ReadonlySet<Ino>): Promise<void> {
    const mount = this.mount();
    if (mount === undefined) return;
    const leased = [...leasedInodes(await readFile('/proc/locks', 'latin1'), mount.device).intersection(changed)];
    for (let at = 0; at < leased.length; at += STEP_INODES) {
      await breakLeases(mount.mountpoint, leased.slice(at, at + STEP_INODES));
    }
  }
}
