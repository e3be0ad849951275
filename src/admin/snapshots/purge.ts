/** The operations that show what the purge of a path would do, and run it. */
import * as v from 'valibot';
import { about, count, flag, type Infer, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { storedName } from '../../base/printable.js';
import { type Backup, isHeldByGuard } from '../../copies/backup/common/definitions.js';
import { sentBases } from '../../copies/backup/common/sent-bases.js';
import { destinationKind } from '../../copies/backup/destinations/kinds.js';
import { hasPathPrefix } from '../../engine/history/snapshots/restore-run.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import type { PurgeSurvey } from '../../engine/namespace/api/path-history.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { OperationContext } from '../api/operation-context.js';
import { operation, type Parsed } from '../api/operation.js';
import { PagedTask } from '../api/paged-task.js';
import { onPath, pathFields } from './history.js';
import { snapshotReport } from './reports.js';
import { steps, taskPageSchema } from './task-pages.js';
import { formatSnapshotPath } from '../api/paths.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** How often a purge reports its progress. */
const POLL_MS = 200;
/** A refusal names this many snapshots. */
const NAMED_SNAPSHOTS_MAX = 5;

const purgeFields = {
  ...pathFields,
  skipHeld: about('Leaves the path in snapshots that are held, instead of refusing.', v.optional(flag)),
  skipBases: about('Leaves the path in the snapshots from which repositories and streams continue.', v.optional(flag)),
};
type PurgeRequest = Parsed<typeof purgeFields>;

const copySchema = v.object({
  backup: text,
  kind: v.picklist(['repository', 'mirror']),
  has_path: about(
    'Whether its last copy has the path. "perhaps" means that a pattern may exclude it, or that only older copies may.',
    v.picklist(['yes', 'perhaps']),
  ),
  starts_over: about("True if the backup's base is changed, so its next run reads all files again.", flag),
});
/** A backup that covers the purged path, and whose copies the purge does not change. */
export type PurgedCopy = Infer<typeof copySchema>;

const outcomeSchema = v.object({
  path: text,
  files: count,
  freed_bytes: about('The file data that the purge frees at least, before redundancy.', count),
  elsewhere: about(
    'The files that stay in snapshots under another path, and the name of one such snapshot.',
    v.nullable(v.object({ files: count, snapshot: text })),
  ),
  is_present: about('The pool still has the path, or older versions of its keys. A purge leaves those.', flag),
  copies: about('The backups that cover the path. A purge changes none of their copies.', v.array(copySchema)),
  changes_sent: about('A snapshot from which "ostraka send" continues is changed.', flag),
});
/** What a purge frees, and where the path remains. */
export type PurgeOutcome = Infer<typeof outcomeSchema>;

const purgeStateSchema = v.object({
  examined: about('The names that were examined so far.', count),
  removed: about('The names that were removed so far.', count),
  is_recorded: about('The purge is in the index, and completes even if the command ends.', flag),
  outcome: about('Null until everything is examined.', v.nullable(outcomeSchema)),
});
/** The progress of a purge and, at the end, its outcome. */
export type PurgeState = Infer<typeof purgeStateSchema>;

const purgedSnapshotSchema = v.object({
  name: text,
  kept: about('Why the snapshot keeps the path.', v.nullable(v.picklist(['held', 'base', 'mirror']))),
  backup: about('The backup whose next run replaces the snapshot.', v.optional(text)),
});
/** A snapshot that a purge concerns, with the reason if it keeps the path. */
export type PurgedSnapshot = Infer<typeof purgedSnapshotSchema>;

interface Choice {
  readonly purged: readonly Snapshot[];
  readonly reports: readonly PurgedSnapshot[];
  readonly outcome: Omit<PurgeOutcome, 'files' | 'freed_bytes' | 'elsewhere'>;
}

const isBaseOf = (backup: Backup, { id }: Snapshot): boolean => backup.snapshots.some((own) => own.id === id);

function covers(backup: Backup, path: readonly string[]): boolean {
  const tops = chosenPaths(backup).map((names) => names.map(storedName));
  return tops.some((top) => hasPathPrefix(path, top) || hasPathPrefix(top, path));
}

function copyReport(backup: Backup, holders: readonly Snapshot[], purged: readonly Snapshot[]): PurgedCopy {
  const isInLastCopy = holders.some((each) => isBaseOf(backup, each) && each.created.seconds === backup.lastGood?.at);
  const hasPatterns = backup.exclude !== undefined || backup.excludesCaches === true;
  return {
    backup: backup.name,
    kind: destinationKind(backup.target.address).name,
    has_path: isInLastCopy && !hasPatterns ? 'yes' : 'perhaps',
    starts_over: purged.some((each) => isBaseOf(backup, each)),
  };
}

function refuseHeld(held: readonly Snapshot[], guard: Backup | undefined): never {
  const names = held.slice(0, NAMED_SNAPSHOTS_MAX).map(({ name }) => `"${name}"`);
  if (held.length > names.length) names.push('others');
  const holder = guard === undefined ? '' : `, because backup "${guard.name}" has found a mass change`;
  const release =
    guard === undefined ? '' : ` If that change was meant, run "ostraka backup confirm POOL ${guard.name}".`;
  refuse(
    'EPERM',
    `the path is in ${plural(held.length, 'held snapshot')} (${names.join(', ')})${holder}`,
    `Nothing was changed.${release} To purge the path from the other snapshots, add --skip-held.`,
  );
}

function refuseSkipped(reports: readonly PurgedSnapshot[]): never {
  const backup = reports.find((report) => report.backup !== undefined)?.backup;
  const hint = backup && `"ostraka backup run POOL ${backup}" replaces the snapshot from which that backup continues.`;
  refuse('EPERM', 'only snapshots that are skipped have the path, so nothing was changed', hint);
}

/** @throws OperatingError ENOENT; EPERM if a held snapshot has the path */
async function choose(
  context: OperationContext,
  path: readonly string[],
  { skipHeld, skipBases }: PurgeRequest,
): Promise<Choice> {
  const { pool } = context;
  if (path.length === 0) refuse('EINVAL', "the pool's root cannot be purged", 'Delete the snapshots instead.');
  const { snapshots: holders, isPresent } = await pool.namespace.purges.holders(path);
  const backups = await context.backups.definitions.readable();
  const covering = backups.filter((backup) => covers(backup, path));
  if (holders.length === 0) {
    const hint = covering.length > 0 ? '"ostraka backup find --from" shows whether a backup has it.' : undefined;
    refuse('ENOENT', 'no snapshot has this path', hint);
  }
  const sent = await sentBases(pool.index);
  const guardOf = (snapshot: Snapshot): Backup | undefined => backups.find((backup) => isHeldByGuard(backup, snapshot));
  const isHeld = (each: Snapshot): boolean =>
    snapshotReport(each, pool).held_until !== null || guardOf(each) !== undefined;
  const held = holders.filter(isHeld);
  if (held.length > 0 && skipHeld !== true) refuseHeld(held, held.map(guardOf).find(Boolean));

  const reportOf = (snapshot: Snapshot): PurgedSnapshot => {
    const { name } = snapshot;
    if (held.includes(snapshot)) return { name, kept: 'held' };
    const backup = covering.find((each) => isBaseOf(each, snapshot));
    // Without its base, an unattended run would send a mirror a second copy of everything, which may not fit.
    if (backup !== undefined && destinationKind(backup.target.address).name === 'mirror') {
      return { name, kept: 'mirror', backup: backup.name };
    }
    const isBase = backup !== undefined || sent.has(snapshot.id);
    return skipBases === true && isBase ? { name, kept: 'base', backup: backup?.name } : { name, kept: null };
  };
  const reports = holders.map(reportOf);
  const purged = holders.filter((_, at) => reports[at]?.kept === null);
  if (purged.length === 0) refuseSkipped(reports);
  const withCopies = covering.filter(({ lastState, snapshots }) => lastState !== undefined || snapshots.length > 0);
  return {
    purged,
    reports,
    outcome: {
      path: formatSnapshotPath(path),
      is_present: isPresent,
      copies: withCopies.map((backup) => copyReport(backup, holders, purged)),
      changes_sent: purged.some(({ id }) => sent.has(id)),
    },
  };
}

type PurgeTask = PagedTask<PurgedSnapshot, PurgeState>;

async function run(
  context: OperationContext,
  task: PurgeTask,
  path: readonly string[],
  choice: Choice,
  isDry: boolean,
): Promise<void> {
  const { purges, space } = context.pool.namespace;
  const onExamined = (examined: number): Promise<void> => {
    task.state = { ...task.state, examined };
    return task.pace();
  };
  const onSurveyed = async ({ files, freedBytes, elsewhere: other }: PurgeSurvey): Promise<void> => {
    const elsewhere = other === undefined ? null : { files: other.files, snapshot: other.snapshot.name };
    task.state = { ...task.state, outcome: { ...choice.outcome, files, freed_bytes: freedBytes, elsewhere } };
    for (const report of choice.reports) {
      task.add(report);
      await task.pace();
    }
  };
  if (isDry) return onSurveyed(await purges.survey(path, choice.purged, onExamined));

  const purge = await purges.begin(path, choice.purged, { onExamined, onSurveyed });
  task.state = { ...task.state, is_recorded: true };
  context.log('info', 'a path is being purged from snapshots', {
    path: formatSnapshotPath(path),
    snapshots: choice.purged.length,
  });
  const ended = purges.ended(purge).then(() => true);
  ended.catch(ignoreReportedElsewhere);
  for (let hasEnded = false; !hasEnded;) {
    await task.pace();
    hasEnded = (await Promise.race([ended, context.clock.sleep(POLL_MS)])) === true;
    task.state = { ...task.state, removed: purges.removedNames };
  }
  await Promise.race([space.reclaim(), task.cancelled]);
}

function purgeTask(context: OperationContext, request: PurgeRequest, isDry: boolean): PurgeTask {
  const start: PurgeState = { examined: 0, removed: 0, is_recorded: false, outcome: null };
  return new PagedTask(context.clock, start, (task: PurgeTask) =>
    onPath(context, request, async (path) => run(context, task, path, await choose(context, path, request), isDry)),
  );
}

const answer = taskPageSchema(purgedSnapshotSchema, purgeStateSchema);

export const purgeOperations = [
  operation({
    name: 'snapshot-purge-summary',
    summary: 'Check that a path can be purged, count what that would free, and list the snapshots that have it',
    route: 'each',
    access: 'console',
    changes: false,
    request: purgeFields,
    answer,
    steps,
    run: (context, request, { connection }) =>
      context.tasks.begin(connection, 'diff', purgeTask(context, request, true)),
  }),
  operation({
    name: 'snapshot-purge',
    summary: 'Remove a file or a tree from all snapshots, and list those that had it',
    route: 'each',
    access: 'console',
    changes: true,
    request: purgeFields,
    answer,
    steps,
    audit: { fields: ['path', 'skipHeld', 'skipBases'], answer: ['state'] },
    run: (context, request, { connection }) =>
      context.tasks.begin(connection, 'delete', purgeTask(context, request, false)),
  }),
];
