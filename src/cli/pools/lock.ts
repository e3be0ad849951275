/** `ostraka lock`: shows and changes the retention and the legal hold of a file or a tree. */
import { Buffer } from 'node:buffer';
import { realpath, stat } from 'node:fs/promises';
import { basename, dirname, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { LockReport } from '../../admin/locks/operations.js';
import type { ControlRequest } from '../../admin/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatMoment, parseEnd } from '../../base/values/moment.js';
import { toMs } from '../../namespace/api/locks.js';
import type { LockStep } from '../../namespace/locks/locker.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { withPath } from '../shared/path-on-pool.js';
import { progressView } from '../shared/progress.js';

type SetRequest = Extract<ControlRequest, { verb: 'lock-set' }>;

interface LockArguments {
  readonly until?: string;
  readonly compliance?: boolean;
  readonly clear?: boolean;
  readonly legalHold?: 'on' | 'off';
  readonly bypassGovernance?: boolean;
}

type Totals = Pick<LockStep, 'changed' | 'unchanged' | 'refused' | 'refusal'>;

const BYPASS_HINT = 'Add --bypass-governance to shorten or clear a retention in governance mode, or to turn it into compliance mode.';

const HELP = `
Without options, the command shows the lock of PATH. A locked file cannot be
changed, renamed or removed through the mount or S3, not even by root, and the
directories above it cannot be renamed.

For a directory, the change applies to everything that is in it now. New files
can still be added; run the command again to lock them. A retention that already
ends later is kept. If the command is interrupted, run it again.

TIME is a date (2031-05-17), a date and time ("2031-05-17 14:30", local unless Z
or an offset follows), or a duration from now (30d, 6months, 1y).

A retention can always be extended. In governance mode, --bypass-governance can
shorten or clear it. In compliance mode nothing can, and the space stays in use
until the end. A legal hold lasts until it is turned off.

Examples:
  ostraka lock /srv/backup/2031-05 --until 90d
  ostraka lock /srv/records/tax.pdf --until 2041-01-01 --compliance
  ostraka lock /srv/backup/2031-05 --clear --bypass-governance
`;

export function addLock(program: Command, context: Context): void {
  program
    .command('lock')
    .description('protect a file or a tree from any change until a time, or show its lock')
    .argument('<PATH>', 'a file or directory on a mounted pool')
    .option('--until <TIME>', 'retain it until this time, in governance mode')
    .option('--compliance', 'with --until: use compliance mode, which cannot be undone')
    .addOption(new Option('--clear', 'remove the retention').conflicts(['until', 'compliance']))
    .addOption(new Option('--legal-hold <STATE>', 'turn the legal hold on or off').choices(['on', 'off']))
    .option('--bypass-governance', 'allow a retention in governance mode to be shortened, cleared or turned into compliance mode')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action((path: string, options: LockArguments) => lock(context, path, options));
}

/** Returns undefined if the options ask for no change. @throws OperatingError EINVAL */
function changeOf({ until, compliance, clear, legalHold, bypassGovernance }: LockArguments): SetRequest['lock'] | undefined {
  if (until === undefined && compliance === true) throw new OperatingError('EINVAL', '--compliance needs --until');
  if (until === undefined && clear !== true && bypassGovernance === true)
    throw new OperatingError('EINVAL', '--bypass-governance needs --until or --clear');
  if (until === undefined && clear !== true && legalHold === undefined) return undefined;
  const mode = compliance === true ? 'compliance' : 'governance';
  return {
    ...(until !== undefined && { retention: { mode, untilMs: parseEnd(until, toMs(systemClock.now())) } }),
    ...(clear === true && { retention: null }),
    ...(legalHold !== undefined && { legalHold: legalHold === 'on' }),
    bypassGovernance,
  };
}

async function lock({ folders, output }: Context, path: string, options: LockArguments): Promise<void> {
  const wanted = changeOf(options);
  await withPath(folders, path, async (client, { pool, ino }) => {
    const show = async (): Promise<LockReport> => (await client.request({ verb: 'lock-show', ino })) as LockReport;
    const before = await show();
    const totals = wanted && (await change(client, path, { verb: 'lock-set', ino, name: await nameOf(path), lock: wanted }, before));
    const report = totals === undefined ? before : await show();
    if (totals !== undefined && totals.refused > 0)
      throw new OperatingError(
        'EPERM',
        `the lock of ${plural(totals.refused, 'entry', 'entries')} was not changed: ${totals.refusal ?? ''}`,
        {
          path,
          hint: `${plural(totals.changed, 'other lock was', 'other locks were')} changed.${options.bypassGovernance === true ? '' : ` ${BYPASS_HINT}`}`,
        },
      );
    print(output, path, report, totals);
    output.result({ pool, path: resolve(path), ...report, ...(totals && { changed: totals.changed, unchanged: totals.unchanged }) });
  });
}

/** Returns the directory and the name that `path` leads to. A file with several names is recorded under this one. */
async function nameOf(path: string): Promise<SetRequest['name']> {
  try {
    const real = (await realpath(path, { encoding: 'buffer' })).toString('latin1');
    const { ino } = await stat(Buffer.from(dirname(real), 'latin1'));
    // The directory above the mount's root belongs to another file system, whose numbers may be of any size.
    return Number.isSafeInteger(ino) && ino > 0 ? { parent: ino, name: basename(real) } : undefined;
  } catch (error) {
    throw asOperatingError(error, { path });
  }
}

async function change(client: ControlClient, path: string, request: SetRequest, before: LockReport): Promise<Totals> {
  let step = (await client.request(request).catch((error: unknown) => {
    if (!isErrno(error, 'EPERM')) throw error;
    const hint = before.retention?.mode === 'compliance' ? 'To extend it, give a later time and --compliance.' : BYPASS_HINT;
    throw new OperatingError('EPERM', asOperatingError(error).message, { path, hint });
  })) as LockStep;
  let { changed, unchanged, refused, refusal, found } = step;
  const view = progressView();
  try {
    while (step.cursor.length > 0) {
      const cursor = step.cursor.map(([directory, cookie]): [number, number] => [directory, cookie]);
      step = (await client.request({ verb: 'lock-tree', cursor, lock: request.lock })) as LockStep;
      changed += step.changed;
      unchanged += step.unchanged;
      refused += step.refused;
      refusal ??= step.refusal;
      found += step.found;
      const done = changed + unchanged + refused;
      const details = [`${done} of the ${plural(found + 1, 'entry', 'entries')} found so far`];
      view.show({ label: 'lock', fraction: Math.min(1, done / (found + 1)), secondsLeft: null, details });
    }
  } finally {
    view.end();
  }
  return { changed, unchanged, refused, refusal };
}

function print(output: Output, path: string, report: LockReport, totals: Totals | undefined): void {
  const { retention, holds_locks_until: belowUntil } = report;
  output.line(`${path} is ${report.locked ? 'locked' : 'not locked'}.`);
  if (retention !== null) {
    const untilMs = Date.parse(retention.until);
    const state = untilMs > toMs(systemClock.now()) ? 'until' : 'ended';
    output.line(`  retention: ${retention.mode} mode, ${state} ${formatMoment(untilMs)}`);
  }
  if (report.legal_hold) output.line('  legal hold: on');
  if (report.immutable) output.line('  immutable (chattr +i)');
  if (report.append_only) output.line('  append-only (chattr +a)');
  if (report.holds_locks)
    output.line(
      `  It holds entries that are locked ${belowUntil === null ? 'without an end' : `until ${formatMoment(Date.parse(belowUntil))}`}.`,
    );
  if (totals !== undefined)
    output.line(`Changed ${plural(totals.changed, 'lock')}${totals.unchanged > 0 ? `; ${totals.unchanged} needed no change` : ''}.`);
}
