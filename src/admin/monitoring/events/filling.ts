/**
 * Follows the use of a pool and of its backups' destinations in the event history, and adds the forecasts of growth.ts
 * to the status and the troubles. The history lies in the state directory, so it costs the pool's disks nothing.
 */
import { DAY_SECONDS } from '../../../base/limits.js';
import type { BackupReport, Filling } from '../../../copies/backup/common/backup-report.js';
import { backupFillingText, poolFillingText } from '../api/filling-text.js';
import type { StatusReport } from '../api/status-report.js';
import { type Conditions, isSpaceMeasured } from './conditions.js';
import type { EventState } from './event-store.js';
import { forecast, type Measurement, peakBytes, withMeasurement } from './growth.js';
import { GROWTH_CLEAR_DAYS, SETTLE_MS } from './limits.js';

/** The key of the history is also that of the trouble. That of a backup continues with a colon and its name. */
const POOL_KEY = 'space-filling';
const BACKUP_KIND = 'backup-filling';

const backupKey = ({ name }: BackupReport): string => `${BACKUP_KIND}:${name}`;
const dayOf = (seconds: number): number => Math.floor(seconds / DAY_SECONDS);

/** Snapshots that give way to a floor of free space cannot fill the pool. Their budget has its own warning. */
function measurePool(status: StatusReport): Measurement | undefined {
  if (!isSpaceMeasured(status)) return undefined;
  const { usable_bytes: usableBytes, free_bytes: freeBytes } = status;
  const budget = status.snapshots?.budget;
  const historyBytes = budget && budget.min_free_bytes !== null ? budget.history_bytes : 0;
  const yieldingBytes = budget?.state === 'exceeded' ? 0 : historyBytes;
  return { usedBytes: usableBytes - freeBytes - historyBytes, freeBytes: freeBytes + yieldingBytes };
}

/** A destination tells only its free space. */
function measureBackup({ free_space: free }: BackupReport): Measurement | undefined {
  return free && { usedBytes: -free.bytes, freeBytes: free.bytes };
}

interface Subject {
  readonly key: string;
  readonly kind: string;
  /** The used and the free space. Undefined while the status cannot tell. */
  readonly measured: Measurement | undefined;
  readonly word: (filling: Filling) => string;
}

function subjectsOf(status: StatusReport): Subject[] {
  const word = (filling: Filling): string => poolFillingText(status.pool, filling);
  const backups = (status.backups ?? []).map((backup) => ({
    key: backupKey(backup),
    kind: BACKUP_KIND,
    measured: measureBackup(backup),
    word: (filling: Filling) => backupFillingText(status.pool, backup.name, filling),
  }));
  return [{ key: POOL_KEY, kind: POOL_KEY, measured: measurePool(status), word }, ...backups];
}

/**
 * Adds the present use of the pool and of its backups' destinations to their histories.
 * @param now seconds since 1970
 */
export function recordUse(state: EventState, status: StatusReport, now: number): void {
  const subjects = subjectsOf(status);
  // A backup that was removed loses its history, but not one that cannot be read.
  const kept = status.backups ? {} : state.use;
  const histories = subjects.map(({ key, measured }) => {
    const history = state.use[key] ?? [];
    return [key, measured === undefined ? history : withMeasurement(history, dayOf(now), measured)] as const;
  });
  state.use = { ...kept, ...Object.fromEntries(histories) };
}

function forecastOf(state: EventState, key: string, freeBytes: number, now: number): Filling | undefined {
  return forecast(state.use[key] ?? [], dayOf(now), freeBytes, key in state.troubles);
}

/** Whether the forecast still holds for the recent peak. A trouble must not end at each dip of the use. */
function holdsAtPeak(state: EventState, key: string, { usedBytes, freeBytes }: Measurement, now: number): boolean {
  const peak = peakBytes(state.use[key] ?? [], dayOf(now), GROWTH_CLEAR_DAYS) ?? usedBytes;
  const leastFreeBytes = Math.max(0, freeBytes + usedBytes - peak);
  return forecastOf(state, key, leastFreeBytes, now) !== undefined;
}

/** Returns a trouble for the pool and for each destination that is forecast to be full. */
export function fillingConditions(status: StatusReport, state: EventState, now: number): Conditions {
  const found: Conditions = new Map();
  for (const { key, kind, measured, word } of subjectsOf(status)) {
    const filling = measured && forecastOf(state, key, measured.freeBytes, now);
    if (filling !== undefined) {
      found.set(key, { kind, severity: 'warning', message: word(filling), settleMs: SETTLE_MS });
    } else if (measured === undefined || holdsAtPeak(state, key, measured, now)) {
      found.set(key, 'unknown');
    }
  }
  return found;
}

/** Adds the forecasts that call for a warning, and a message for each. */
export function withFilling(status: StatusReport, state: EventState, now: number): StatusReport {
  const fillings = new Map<string, Filling>();
  const messages = [...status.messages];
  for (const { key, measured, word } of subjectsOf(status)) {
    const filling = measured && forecastOf(state, key, measured.freeBytes, now);
    if (filling === undefined) continue;
    fillings.set(key, filling);
    messages.push(word(filling));
  }
  if (fillings.size === 0) return status;
  const backups = status.backups?.map((backup) => ({ ...backup, filling: fillings.get(backupKey(backup)) }));
  return { ...status, messages, filling: fillings.get(POOL_KEY), backups: backups ?? null };
}
