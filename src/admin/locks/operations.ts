/** The operations on the locks of files and trees. */
import * as v from 'valibot';
import { flag, about, text, type Infer, integer, count } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { NO_DIRECTORY, NO_END } from '../../metadata/index/schema/lock-rows.js';
import { inodeLock, explainProtection } from '../../engine/namespace/api/locks.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import { lockedBelowUntilMs } from '../../engine/namespace/transactions/locked-entries.js';
import type { Pool } from '../../pool/pool.js';
import { type Steps, operation } from '../api/operation.js';
import { placeFields, findPlace } from '../api/paths.js';
import { SECONDS_MAX } from '../limits.js';

/** The locks that are in force below a directory, or in a pool. */
export const locksBelowSchema = v.object({
  holds_locks: flag,
  holds_locks_until: about(
    'When the last of them ends. It is null if there are none, or if one has no end.',
    v.nullable(text),
  ),
});
export type LocksBelow = Infer<typeof locksBelowSchema>;

/** A lock as `ostraka lock --json` prints it. */
export const lockReportSchema = v.object({
  ...locksBelowSchema.entries,
  locked: about('True if the file or directory itself cannot be removed now.', flag),
  /** The retention of the file or directory. It is still shown after its end. */
  retention: v.nullable(v.object({ mode: v.picklist(['governance', 'compliance']), until: text })),
  legal_hold: flag,
  immutable: flag,
  append_only: flag,
});
export type LockReport = Infer<typeof lockReportSchema>;

async function report({ namespace }: Pool, ino: number): Promise<LockReport> {
  const row = await namespace.metadataStore.inode(ino);
  if (row === undefined) {
    throw new OperatingError('ENOENT', 'the file was removed, or is one of those in .ostraka, which have no locks');
  }
  const { retention, legalHold, immutable, appendOnly } = inodeLock(row);
  return {
    locked: explainProtection(row, namespace.metadataStore.clockWatch.trustedMs) !== undefined,
    retention:
      retention === undefined ? null : { mode: retention.mode, until: new Date(retention.untilMs).toISOString() },
    legal_hold: legalHold,
    immutable,
    append_only: appendOnly,
    ...locksBelow(namespace, isDirectory(row.mode) ? await namespace.locker.lockedBelowUntilMs(ino) : 0),
  };
}

function locksBelow({ metadataStore }: Pool['namespace'], untilMs: number): LocksBelow {
  const holds = untilMs > metadataStore.clockWatch.trustedMs;
  return {
    holds_locks: holds,
    holds_locks_until: holds && untilMs !== NO_END ? new Date(untilMs).toISOString() : null,
  };
}

const lockSchema = v.strictObject({
  retention: about(
    'Null removes the retention. `untilMs` is in milliseconds since 1970.',
    v.nullish(
      v.strictObject({ mode: v.picklist(['governance', 'compliance']), untilMs: integer(1, SECONDS_MAX * 1000 + 999) }),
    ),
  ),
  legalHold: v.optional(flag),
  bypassGovernance: v.optional(flag),
});
const cursor = v.array(v.tuple([integer(1), integer(0, Number.MAX_SAFE_INTEGER - 1)]));
const stepSchema = v.object({
  changed: count,
  unchanged: about('The inodes that already had this lock, or a stricter one.', count),
  refused: about('The inodes whose retention forbids the change. `refusal` is the reason for the first.', count),
  refusal: v.optional(text),
  found: about('The entries in the directories that were reached.', count),
  cursor: about('Where the next step continues. Empty after the last step.', cursor),
});

const steps: Steps<{ readonly lock: Infer<typeof lockSchema> }, Infer<typeof stepSchema>> = {
  verb: 'lock-tree',
  next: (step, { lock }) => (step.cursor.length === 0 ? undefined : { cursor: step.cursor, lock }),
  join: (a, b) => ({
    changed: a.changed + b.changed,
    unchanged: a.unchanged + b.unchanged,
    refused: a.refused + b.refused,
    refusal: a.refusal ?? b.refusal,
    found: a.found + b.found,
    cursor: b.cursor,
  }),
};
const changing = { access: 'token', changes: true, answer: stepSchema, steps } as const;
const COUNTS = ['changed', 'unchanged', 'refused'] as const;

export const lockOperations = [
  operation({
    name: 'lock-set',
    summary: 'Change the retention or the legal hold of a file or a tree',
    route: 'each',
    ...changing,
    request: {
      ...placeFields,
      name: about(
        'With `ino`: its name, with one character for each byte.',
        v.optional(v.strictObject({ parent: integer(1), name: text })),
      ),
      lock: lockSchema,
    },
    audit: { fields: ['path', 'ino', 'lock'], answer: COUNTS },
    async run({ pool }, request) {
      if (request.lock.retention) pool.namespace.metadataStore.clockWatch.checkForNewLock();
      const { ino, name = request.name } = await findPlace(pool, request);
      return pool.namespace.locker.set(ino, name, request.lock);
    },
  }),
  operation({
    name: 'lock-tree',
    summary: 'Take the next step of lock-set',
    route: 'one',
    ...changing,
    request: { cursor, lock: lockSchema },
    audit: { fields: ['cursor', 'lock'], answer: COUNTS },
    run: ({ pool }, request) => pool.namespace.locker.continueTree(request.cursor, request.lock),
  }),
  operation({
    name: 'lock-show',
    summary: 'Show the lock of a file or directory',
    route: 'each',
    access: 'console',
    changes: false,
    request: placeFields,
    answer: lockReportSchema,
    async run({ pool }, place) {
      const { ino } = await findPlace(pool, place);
      return report(pool, ino);
    },
  }),
  operation({
    name: 'lock-pool',
    summary: 'Say whether any file or version in the pool is locked',
    route: 'each',
    access: 'token',
    changes: false,
    request: {},
    answer: locksBelowSchema,
    run: async ({ pool }) => locksBelow(pool.namespace, await lockedBelowUntilMs(pool.index, NO_DIRECTORY)),
  }),
];
