/** The room that a leader has claimed for one file, within which the mount accepts writes by itself (I22). */
import type { Clock } from '../../../base/async/clock.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import type { OpenHandle } from '../../../engine/namespace/api/namespace.js';
import { FIRST_GRANT_BYTES, GRANT_GROWTH } from '../limits.js';
import type { LeaderLink } from './leader-link.js';

/** A mount stops using a grant after this time, so that its batches arrive before the leader takes the room back. */
const GRANT_USE_MS = 3000;

export class GrantedRoom {
  #bytes = 0;
  /** What is left of earlier grants. The next batch or claim gives it back. */
  #expiredBytes = 0;
  #grantedMs = 0;
  /** The bytes that were taken since the last grant that has expired. */
  #takenBytes = 0;

  constructor(
    private readonly link: LeaderLink,
    private readonly clock: Pick<Clock, 'monotonicMs'>,
  ) {}

  /** Takes the room that an `open` has brought. The leader grants that only if it has no earlier grant. */
  start(bytes: number): void {
    if (bytes === 0) return;
    this.#bytes = 0;
    this.#expiredBytes = 0;
    this.#add(bytes);
  }

  #add(bytes: number): void {
    this.#expireIfOld();
    this.#bytes += bytes;
    this.#grantedMs = this.clock.monotonicMs();
  }

  /** Takes the room for a write. Returns false if there is too little. */
  take(bytes: number): boolean {
    this.#expireIfOld();
    if (bytes > this.#bytes) return false;
    this.#bytes -= bytes;
    this.#takenBytes += bytes;
    return true;
  }

  /** Works like `take`, after it has asked the leader for more room. A leader of 0.6.0 grants none. */
  async claim(handle: OpenHandle, bytes: number): Promise<boolean> {
    this.#expireIfOld();
    const wantedBytes = Math.max(FIRST_GRANT_BYTES, GRANT_GROWTH * (this.#takenBytes + bytes));
    const answer = await this.link.ask('claim', [handle, wantedBytes, this.takeExpired()]).catch(ignoreCodes('EPROTO'));
    this.#add(answer?.ok ?? 0);
    return this.take(bytes);
  }

  /** Gives up the rest of the room. */
  expire(): void {
    this.#expiredBytes += this.#bytes;
    this.#bytes = 0;
    this.#takenBytes = 0;
  }

  /** Returns the room that was given up since the last call. */
  takeExpired(): number {
    const bytes = this.#expiredBytes;
    this.#expiredBytes = 0;
    return bytes;
  }

  #expireIfOld(): void {
    if (this.clock.monotonicMs() - this.#grantedMs > GRANT_USE_MS) this.expire();
  }
}
