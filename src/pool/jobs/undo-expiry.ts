/** Deletes the undo snapshots of restores and rollbacks when their time is over. It needs no schedule. */
import { ignoreCodes } from '../../base/expected-errors.js';
import { DAY_MS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import type { TaskSpec } from '../../base/tasks/task.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { nameAfter } from '../../engine/history/snapshots/undo-snapshot.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { UNDO_DAYS } from '../../engine/namespace/api/undo.js';
import type { ClockWatch } from '../../engine/namespace/transactions/clock-watch.js';

/** The clock is polled, because a timer would miss its jumps and a suspended machine. A poll reads no disk. */
const POLL_MS = 15_000;

interface UndoExpiryOptions {
  readonly namespace: Pick<PoolNamespace, 'snapshots' | 'metadataStore'>;
  /** Returns the ids of the snapshots that transfers continue from, or that a backup holds. */
  readonly needed: () => Promise<ReadonlySet<number>>;
  readonly log: Log;
}

/** Returns when an undo snapshot expires, in seconds since 1970, and undefined for any other snapshot. */
export function undoExpirySeconds(snapshot: Snapshot, clockWatch: Pick<ClockWatch, 'startMs'>): number | undefined {
  if (snapshot.undo !== true) return undefined;
  const endMs = clockWatch.startMs(snapshot.created.seconds * 1000) + UNDO_DAYS * DAY_MS;
  return Math.max(Math.ceil(endMs / 1000), snapshot.heldUntilSeconds);
}

export function undoExpiry({ namespace, needed, log }: UndoExpiryOptions): TaskSpec {
  const { snapshots } = namespace;
  const { clockWatch } = namespace.metadataStore;
  const isDue = (snapshot: Snapshot): boolean =>
    (undoExpirySeconds(snapshot, clockWatch) ?? Infinity) * 1000 < clockWatch.trustedMs;
  const expire = async ({ id, name }: Snapshot): Promise<void> => {
    const endsHeldRestore = snapshots.all().some((other) => other.id !== id && nameAfter(other.name) === name);
    const isNeeded = endsHeldRestore || (await needed()).has(id) || snapshots.restoring.includes(id);
    // The operator may have deleted it meanwhile, and used the name again.
    if (isNeeded || snapshots.get(name)?.id !== id) return;
    await snapshots.delete(name);
    log('info', 'an undo snapshot has expired', { name });
  };
  return {
    name: 'undo-expiry',
    what: 'the expiry of undo snapshots',
    effect: 'deletes-by-age',
    everyMs: POLL_MS,
    async step() {
      for (const snapshot of snapshots.all().filter(isDue)) {
        // The operator has just deleted or held it.
        await expire(snapshot).catch(ignoreCodes('ENOENT', 'EPERM'));
      }
    },
  };
}
