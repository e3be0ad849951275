/** `ostraka snapshot rollback`: shows what it will undo, asks, and returns a tree to a snapshot. */
import { pathArgument } from '../../../admin/api/undo.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import type { RollbackItem, RollbackState } from '../../../admin/snapshots/rollback.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { UNDO_DAYS } from '../../../engine/namespace/api/undo.js';
import { remoteCommand, type CommandSession, createSession } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { forEach } from '../../shared/parameters.js';
import { limitToPartitions } from '../../shared/cluster-paths.js';
import { listMountViews } from '../../shared/path-on-pool.js';
import { shellWord } from '../../shared/shell-word.js';
import { FAILURES_KEPT_MAX, ownName, sourcePath } from './snapshot-paths.js';

interface SnapshotPath {
  readonly name: string;
  readonly path: string[];
}

export const rollback = remoteCommand(
  'rollback',
  'return the pool or a directory to a snapshot, and remove what is newer',
  {
    clusterName: 'whole',
    takes: {
      '<POOL>': 'the pool',
      '<SNAPSHOT>': 'the snapshot',
      '--path <DIR>': { ...forEach('roll back only this directory; the default is the entire pool'), inPool: true },
      '-y, --yes': 'do not ask',
    },
    help: `
The command counts what has changed, and asks. It then takes a snapshot of the
present, named before-rollback-TIME, so that a rollback to that one undoes it.
That snapshot keeps excluded directories too, and expires after 14 days.

Newer files, versions and buckets are REMOVED, renamed ones are moved back, and
the others get the contents and the permissions that they had. No data is
copied. Stop the programs that write to the directory first.

A locked file stays. It is listed, like every path that still differs, and the
exit code is then 1. If the command is interrupted, run it again.`,
    examples: ['photos monday', 'photos monday --path /srv/photos/2024 --yes'],
  },
).action(async (named, { snapshot, path: given = '/', yes }) => {
  const mounts = await listMountViews(named);
  const source = await sourcePath(given, mounts, snapshot);
  const session = limitToPartitions(named, source);
  const target = { name: snapshot, path: source.names };
  const path = `/${target.path.join('/')}`;
  if (!yes) await confirm(session, target);
  await forPartitions(session, { verb: 'snapshot-rollback', ...target }, async ({ context, output, pool }, client) => {
    const name = ownName(context, snapshot);
    const what = subjectOf(pool, target);
    const { state, failures, omissions } = await rollBack(output, client, target);
    const { present, restored, removed, moved, failed, omitted } = state;
    output.line(`Rolled ${what} back to snapshot "${name}": ${totalsText(state).join(', ')}.`);
    const argument = pathArgument(path, mounts.find((mount) => mount.pool === pool)?.mountpoint);
    const only = target.path.length === 0 ? '' : ` --path ${shellWord(argument)}`;
    // The pool of partition 0 has the name of the cluster, which may stand for all partitions.
    const own = context.partitions === 'one' && pool === named.pool ? `${pool}.0` : pool;
    output.line(`To undo this, run: ostraka snapshot rollback ${own} ${present ?? ''}${only}`);
    output.line(`That snapshot keeps all present files, also those in excluded directories, for ${UNDO_DAYS} days.`);
    output.result({
      pool,
      snapshot: name,
      path,
      present,
      restored,
      removed,
      moved,
      failed,
      omitted,
      failures,
      omissions,
    });
    if (failed === 0) return;
    output.warning(`${plural(failed, 'path')} could not be rolled back.`);
    process.exitCode = exitCodes.failed.code;
  });
});

function subjectOf(pool: string, { path }: SnapshotPath): string {
  return path.length === 0 ? `pool "${pool}"` : `/${path.join('/')} in pool "${pool}"`;
}

async function printSummary(
  { output, pool }: CommandSession,
  client: DaemonClient,
  target: SnapshotPath,
): Promise<void> {
  const what = subjectOf(pool, target);
  let counts = { added: 0, changed: 0, removed: 0, renamed: 0 };
  for await (const { state, done } of taskPages(client, { verb: 'snapshot-rollback-summary', ...target })) {
    counts = state;
    if (!done) {
      output.progress('comparing', {
        details: [plural(state.added + state.changed + state.removed + state.renamed, 'difference')],
      });
    }
  }
  output.note(`This returns ${what} to snapshot "${target.name}". It will:`);
  output.note(`  remove ${plural(counts.added, 'newer path')}`);
  output.note(`  revert ${plural(counts.changed, 'changed path')}`);
  output.note(`  bring back ${plural(counts.removed, 'removed path')}`);
  output.note(`  move back ${plural(counts.renamed, 'renamed path')}`);
}

/** The summary goes to standard error with the question. @throws OperatingError EINVAL without a terminal; ECANCELED */
async function confirm(session: CommandSession, target: SnapshotPath): Promise<void> {
  const { output } = session;
  // The JSON document and the exit code are those of the rollback.
  const summary = createSession({ ...session, output: output.forPart() });
  await forPartitions(summary, { verb: 'snapshot-rollback-summary', ...target }, (own, client) =>
    printSummary(own, client, target),
  );
  process.exitCode = undefined;
  if (summary.unlocked !== undefined) session.unlocked = summary.unlocked;
  output.note('Buckets and their versions are rolled back too. A new snapshot keeps the present state.');
  if (!output.interactive) {
    refuse('EINVAL', 'there is no terminal to ask, so nothing was changed', 'To confirm, add --yes.');
  }
  const answer = await output.ask('Roll back? [y/N] ');
  if (!/^y(es)?$/i.test(answer?.trim() ?? '')) refuse('ECANCELED', 'nothing was changed');
}

const totalsText = ({ restored, removed, moved }: RollbackState): string[] => [
  `${restored} restored`,
  `${removed} removed`,
  `${moved} moved back`,
];

async function rollBack(
  output: Output,
  client: DaemonClient,
  target: SnapshotPath,
): Promise<{ state: RollbackState; failures: RollbackItem[]; omissions: RollbackItem[] }> {
  const startMs = systemClock.monotonicMs();
  const failures: RollbackItem[] = [];
  const omissions: RollbackItem[] = [];
  let state: RollbackState = { present: null, restored: 0, removed: 0, moved: 0, failed: 0, omitted: 0, fraction: 0 };
  try {
    for await (const page of taskPages(client, { verb: 'snapshot-rollback', ...target })) {
      state = page.state;
      for (const item of page.items) {
        output.warning(`${item.path}: ${item.reason}`);
        const kept = item.kind === undefined ? failures : omissions;
        if (kept.length < FAILURES_KEPT_MAX) kept.push(item);
      }
      const { fraction } = state;
      const seconds = (systemClock.monotonicMs() - startMs) / 1000;
      // The estimate does not know the files below new directories, so it can end before the work does.
      const known =
        fraction > 0 && fraction < 1 ? { fraction, secondsLeft: (seconds / fraction) * (1 - fraction) } : {};
      if (!page.done) output.progress('rollback', { ...known, details: totalsText(state) });
    }
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    if (state.present === null) throw thrown;
    const remedy = `Run the command again to finish it. Snapshot "${state.present}" holds the state before it.`;
    throw new OperatingError(code, `the rollback is incomplete: ${message}`, {
      hint: `${hint ?? ''} ${remedy}`.trim(),
    });
  }
  return { state, failures, omissions };
}
