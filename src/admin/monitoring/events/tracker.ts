/**
 * Turns a series of status reports into events. Each trouble, a fault that lasts, is reported once, and so is its end.
 *
 *   absent ──seen──▶ settling ──lasts──▶ open ──not seen──▶ clearing ──stays away──▶ absent
 *
 * Only `open` is stored. A new daemon therefore repeats nothing, and reports what changed while none was running.
 */
import type { Clock } from '../../../base/async/clock.js';
import { plural } from '../../../base/plural.js';
import type { StatusReport } from '../api/status-report.js';
import { diskName } from '../health/verdict.js';
import {
  deriveConditions,
  describeTroubleEnd,
  hasOutage,
  isScrubbing,
  type AlertCondition,
  type Conditions,
} from './conditions.js';
import { addEvent, closeTrouble, isReported, openTrouble, type EventState } from './event-store.js';
import { fillingConditions, recordUse } from './filling.js';
import { JOB_TROUBLE, recordJobs } from './job-events.js';
import { SETTLE_MS } from './limits.js';

/** A trouble is over once it has been absent this long. The time doubles whenever the trouble soon returns. */
const CLEAR_MS = 2000;
/** The limit of that doubling. */
const CLEAR_MS_MAX = 15 * 60_000;
/** The key of the trouble that the service manager reports. */
export const DAEMON_TROUBLE = 'daemon';
const STATUS_TROUBLE = 'status';

/** How many bad shards were found since the daemon started, by disk number. Scrub does not name the disk. */
export type DamageCounts = ReadonlyMap<number | undefined, number>;

export class EventTracker {
  readonly #state: EventState;
  readonly #clock: Pick<Clock, 'now' | 'monotonicMs'>;
  /** When each change that is waiting will be recorded, by the trouble's key and the change. */
  #due = new Map<string, number>();
  /** When each trouble last ended, and how long it had to stay away. */
  readonly #cleared = new Map<string, { readonly atMs: number; clearMs: number }>();
  #counted: DamageCounts = new Map();
  /** The disks with bad shards that are not reported yet. */
  readonly #unreported = new Set<number | undefined>();

  constructor(state: EventState, clock: Pick<Clock, 'now' | 'monotonicMs'>) {
    this.#state = state;
    this.#clock = clock;
  }

  /** The monotonic time at which a waiting change needs the next status. */
  get dueMs(): number {
    return Math.min(...this.#due.values());
  }

  /** @param last no status follows, so damage that was found is reported without waiting */
  observe(status: StatusReport, damage: DamageCounts, last = false, ofCluster: Conditions = new Map()): void {
    const state = this.#state;
    const now = this.#clock.now().seconds;
    const nowMs = this.#clock.monotonicMs();
    const before = state.health;
    state.health = status.health;
    recordJobs(state, now, status);
    recordUse(state, status, now);
    const filling = fillingConditions(status, state, now);
    const conditions = new Map([...deriveConditions(status, state, now), ...filling, ...ofCluster]);
    this.#addDamage(conditions, status, damage, last);
    const due = new Map<string, number>();
    const hasLasted = (change: string, waitMs: number): boolean => {
      const atMs = this.#due.get(change) ?? nowMs + waitMs;
      if (atMs > nowMs) due.set(change, atMs);
      return atMs <= nowMs;
    };
    for (const [key, condition] of conditions) {
      if (condition === 'unknown' || isReported(state, key, condition)) continue;
      if (!hasLasted(`${key} ${condition.kind}`, condition.settleMs)) continue;
      const cleared = key in state.troubles ? undefined : this.#cleared.get(key);
      if (cleared !== undefined) cleared.clearMs = Math.min(2 * cleared.clearMs, CLEAR_MS_MAX);
      openTrouble(state, now, key, condition);
    }
    if (state.troubles.damage?.kinds.includes('damage-found') === true) this.#unreported.clear();
    for (const [key, trouble] of Object.entries(state.troubles)) {
      if (conditions.has(key) || key === DAEMON_TROUBLE || key.startsWith(JOB_TROUBLE)) continue;
      const clearMs = this.#cleared.get(key)?.clearMs ?? CLEAR_MS;
      if (!hasLasted(`${key} over`, clearMs)) continue;
      closeTrouble(state, now, key, describeTroubleEnd(key, trouble, status));
      this.#cleared.set(key, { atMs: nowMs, clearMs });
    }
    for (const [key, { atMs }] of this.#cleared) {
      if (!(key in state.troubles) && nowMs - atMs > CLEAR_MS_MAX) this.#cleared.delete(key);
    }
    this.#due = due;
    if (status.health !== before && (before !== 'unknown' || status.health !== 'good')) {
      const message = `The pool's health ${before === 'unknown' ? 'is' : `changed from ${before} to`} ${status.health}.`;
      addEvent(state, now, { kind: 'health-changed', severity: 'info', message });
    }
  }

  /**
   * Notes that the status has failed, which would hide every other trouble. Only the code is given, because a message
   * may name a file.
   */
  observeFailure(code: string): void {
    const nowMs = this.#clock.monotonicMs();
    const atMs = this.#due.get(STATUS_TROUBLE) ?? nowMs + SETTLE_MS;
    this.#due.clear();
    if (atMs > nowMs) {
      this.#due.set(STATUS_TROUBLE, atMs);
    } else {
      const message = `The daemon cannot examine the pool (${code}), so other troubles go unreported. "ostraka status" shows the error.`;
      this.#state.health = 'unknown';
      openTrouble(this.#state, this.#clock.now().seconds, STATUS_TROUBLE, {
        kind: 'status-failed',
        severity: 'critical',
        message,
      });
    }
  }

  /** Heal may repair a shard before any status shows it, so damage is taken from the counts. */
  #addDamage(conditions: Conditions, status: StatusReport, counts: DamageCounts, last: boolean): void {
    const unreported = this.#unreported;
    for (const [disk, count] of counts) {
      if (count > (this.#counted.get(disk) ?? 0)) unreported.add(disk);
    }
    this.#counted = new Map(counts);
    // The reads of a disk that is being pulled fail too.
    for (const { number, present } of status.disks) {
      if (!present) unreported.delete(number);
    }
    const isOpen = 'damage' in this.#state.troubles;
    if (unreported.size > 0) {
      const places = status.disks
        .filter(({ number }) => unreported.has(number))
        .map((disk) => ` ${diskName(disk)} is affected.`);
      const finder = unreported.has(undefined) ? 'A scrub' : 'A read';
      const message = `${finder} found damaged or missing shards.${places.join('')} Heal rebuilds them from the other disks.`;
      conditions.set('damage', { kind: 'damage-found', severity: 'warning', message, settleMs: last ? 0 : SETTLE_MS });
    } else if (status.endangered_blobs > 0) {
      conditions.set('damage', isOpen ? 'unknown' : this.#endangeredCondition(status));
    }
    // A read-only pool can neither record nor repair the damage.
    else if (isOpen && (isScrubbing(status) || status.state === 'read-only')) {
      conditions.set('damage', 'unknown');
    }
  }

  /** Data that is written during an outage lacks shards, which needs no second alert. */
  #endangeredCondition(status: StatusReport): AlertCondition {
    const expected = hasOutage(status) || Object.keys(this.#state.troubles).some((key) => key.startsWith('disk:'));
    const message = `${plural(status.endangered_blobs, 'blob lacks', 'blobs lack')} shards. Heal rebuilds them as soon as the disks allow.`;
    return {
      kind: 'blobs-endangered',
      severity: expected ? 'info' : 'warning',
      message,
      settleMs: expected ? 0 : SETTLE_MS,
    };
  }
}
