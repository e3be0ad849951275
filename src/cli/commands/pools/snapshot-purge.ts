/** `ostraka snapshot purge`: shows what it will free, asks, and removes a path from all snapshots. */
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import type { PurgedCopy, PurgedSnapshot, PurgeOutcome, PurgeState } from '../../../admin/snapshots/purge.js';
import { must } from '../../../base/assert.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { remoteCommand, type CommandSession, createSession } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import type { Output } from '../../shared/output.js';
import { poolPath } from '../../shared/parameters.js';
import { present } from '../../shared/values.js';
import { purgedPath } from './snapshot-paths.js';

type PurgeRequest = ControlRequest<'snapshot-purge' | 'snapshot-purge-summary'>;

interface PurgeResult extends PurgeOutcome {
  readonly snapshots: readonly string[];
  readonly kept: readonly PurgedSnapshot[];
}

export const purge = remoteCommand('purge', 'remove a file or a tree from all snapshots', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<PATH>': poolPath('the file or directory, which may have been deleted'),
    '--skip-held': 'leave it in held snapshots, instead of refusing',
    '--skip-bases': 'leave it in the snapshots from which repositories and streams continue',
    '--dry-run': 'only show what would be removed and freed',
    '-y, --yes': 'do not ask',
  },
  help: `
The command counts what it would free, and asks. A purge CANNOT be undone. It
leaves the present files and all backups as they are, and names the backups that
still have the path. Each changed snapshot records the path and the time. The
snapshot from which a mirror continues keeps the path until that backup has run.

It refuses a path that a held snapshot has, or that has a locked file. Once it
has begun, the daemon completes it, also after a crash.`,
  examples: ['photos /srv/photos/downloads', 'photos 2024/passport.jpg --yes'],
}).action(async (named, { path: given, skipHeld, skipBases, dryRun, yes }) => {
  const { names, session } = await purgedPath(named, given);
  const fields = { path: names, skipHeld, skipBases };
  const summary = { verb: 'snapshot-purge-summary', ...fields } as const;
  if (dryRun) return showSummary(session, summary, (output, text) => output.line(text));
  // One partition must not begin while another would refuse.
  if (!yes || session.whole !== undefined) await confirm(session, summary, yes === true);
  const request = { verb: 'snapshot-purge', ...fields } as const;
  await forPartitions(session, request, async ({ output, pool }, client) => {
    const result = await follow(output, client, request);
    output.result({ pool, ...result });
    output.line(`Purged ${amountText(result)}, which frees ${formatBytes(result.freed_bytes)}.`);
    output.lines(remainsText(result));
  });
});

function showSummary(
  session: CommandSession,
  request: PurgeRequest,
  say: (output: Output, text: string) => void,
): Promise<void> {
  return forPartitions(
    session,
    request,
    async ({ output, pool }, client) => {
      const result = await follow(output, client, request);
      output.result({ pool, dry_run: true, ...result });
      say(output, `This would purge ${amountText(result)}, and free ${formatBytes(result.freed_bytes)}.`);
      for (const text of remainsText(result)) say(output, text);
      if (result.changes_sent || result.copies.some((copy) => copy.starts_over)) {
        say(output, 'With --skip-bases, those transfers continue, and their base snapshots keep the path until then.');
      }
    },
    { quiet: request },
  );
}

/** The summary goes to standard error with the question. @throws OperatingError EINVAL without a terminal; ECANCELED */
async function confirm(session: CommandSession, request: PurgeRequest, isConfirmed: boolean): Promise<void> {
  const { output } = session;
  // The JSON document is that of the purge.
  const summary = createSession({ ...session, output: output.forPart() });
  await showSummary(summary, request, (own, text) => {
    if (!isConfirmed) own.note(text);
  });
  if (summary.unlocked !== undefined) session.unlocked = summary.unlocked;
  if (process.exitCode !== undefined) refuse('ECANCELED', 'a partition cannot purge the path, so nothing was changed');
  if (isConfirmed) return;
  if (!output.interactive) {
    refuse('EINVAL', 'there is no terminal to ask, so nothing was changed', 'To confirm, add --yes.');
  }
  const answer = await output.ask('Purge? This cannot be undone. [y/N] ');
  if (!/^y(es)?$/i.test(answer?.trim() ?? '')) refuse('ECANCELED', 'nothing was changed');
}

const amountText = ({ path, files, snapshots }: PurgeResult): string =>
  `${path} (${plural(files, 'file')}) from ${plural(snapshots.length, 'snapshot')}`;

function copyText({ backup, has_path: hasPath, starts_over: startsOver }: PurgedCopy): string {
  const has = hasPath === 'yes' ? 'still has the path' : 'may still have the path';
  const again = startsOver ? ' Its next run reads all files again, and stores only what is new.' : '';
  return `Backup "${backup}" ${has}.${again}`;
}

function keptText({ name, kept, backup }: PurgedSnapshot): string {
  if (backup !== undefined) return `Snapshot "${name}" keeps it until backup "${backup}" has run again.`;
  return `Snapshot "${name}" keeps it, because it is ${kept === 'held' ? kept : 'a base'}.`;
}

/** Returns the sentences that say where the path still is. */
function remainsText({ is_present: isPresent, kept, elsewhere, copies, ...result }: PurgeResult): string[] {
  const hasKind = (wanted: PurgedCopy['kind']): boolean => copies.some(({ kind }) => kind === wanted);
  return present(
    isPresent && 'The pool itself still has the path, and new snapshots keep it unless it is excluded.',
    ...kept.map(keptText),
    elsewhere !== null &&
      `Snapshots such as "${elsewhere.snapshot}" keep ${plural(elsewhere.files, 'file')} of it under another path, ` +
        'after a rename or as a hard link. "ostraka snapshot find" looks for a name.',
    ...copies.map(copyText),
    hasKind('repository') &&
      '"ostraka backup find --from" lists the points that have it, and "backup forget" deletes those.',
    hasKind('mirror') &&
      "Once the deletion has reached a mirror, a purge in that pool removes it from the mirror's points.",
    result.changes_sent &&
      'Streams that were sent have the path. The next one must be sent without --since, and its receiver needs ' +
        'room for a second copy.',
  );
}

async function follow(output: Output, client: DaemonClient, request: PurgeRequest): Promise<PurgeResult> {
  const listed: PurgedSnapshot[] = [];
  let last: PurgeState | undefined;
  try {
    for await (const { items, state, done } of taskPages(client, request)) {
      listed.push(...items);
      last = state;
      if (!done) showProgress(output, state);
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (last?.is_recorded !== true || code !== 'ECANCELED') throw thrown;
    throw new OperatingError(code, `the purge has not ended yet: ${message}`, {
      hint: 'The daemon completes it. "ostraka snapshot list" shows whether it is done.',
    });
  }
  return {
    ...must(last?.outcome ?? undefined, 'the last page has the outcome'),
    snapshots: listed.filter(({ kept }) => kept === null).map(({ name }) => name),
    kept: listed.filter(({ kept }) => kept !== null),
  };
}

function showProgress(output: Output, { examined, removed, is_recorded: isRecorded }: PurgeState): void {
  if (!isRecorded) return output.progress('counting', { details: [plural(examined, 'name')] });
  const fraction = removed < examined ? removed / examined : undefined;
  output.progress('purge', { fraction, details: [`${plural(removed, 'name')} removed`] });
}
