/** `ostraka lock`: shows and changes the retention and the legal hold of a file or a tree. */
import { Buffer } from 'node:buffer';
import { realpath, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import type { FileReference } from '../../../admin/api/paths.js';
import type { LockReport } from '../../../admin/locks/operations.js';
import type { ControlRequest, DaemonClient } from '../../../admin/operations.js';
import { asOperatingError, isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { encodeName } from '../../../base/printable.js';
import { formatMoment, parseEnd } from '../../../base/values/moment.js';
import type { LockStep } from '../../../engine/objects/locks/locker.js';
import { remoteCommand } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { poolPath } from '../../shared/parameters.js';
import { withPath, ON_POOL, spelledHere } from '../../shared/path-on-pool.js';
import { nowMs, formatLockEnd } from '../../shared/values.js';

type SetRequest = Extract<ControlRequest, { verb: 'lock-set' }>;

type Totals = Pick<LockStep, 'changed' | 'unchanged' | 'refused' | 'refusal'>;

const BYPASS_HINT =
  'Add --bypass-governance to shorten or clear a retention in governance mode, or to turn it into compliance mode.';

export const lock = remoteCommand('lock', 'protect a file or a tree from any change until a time, or show its lock', {
  clusterName: 'whole',
  takes: {
    ...ON_POOL,
    '<PATH>': poolPath('a file or directory on a mounted pool or in POOL'),
    '--until <TIME>': 'retain it until this time, in governance mode',
    '--compliance': 'with --until: use compliance mode, which cannot be undone',
    '--clear': { about: 'remove the retention', conflicts: ['until', 'compliance'] },
    '--legal-hold <STATE>': { about: 'turn the legal hold on or off', choices: ['on', 'off'] },
    '--bypass-governance':
      'allow a retention in governance mode to be shortened, cleared or turned into compliance mode',
  },
  help: `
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
until the end. A legal hold lasts until it is turned off.`,
  examples: [
    '/srv/backup/2031-05 --until 90d',
    '/srv/records/tax.pdf --until 2041-01-01 --compliance',
    '/srv/backup/2031-05 --clear --bypass-governance',
    'photos /2031 --legal-hold on',
  ],
}).action(async ({ context }, { pool: named, path, until, compliance, clear, legalHold, bypassGovernance }) => {
  if (until === undefined && compliance) refuse('EINVAL', '--compliance needs --until');
  if (until === undefined && !clear && bypassGovernance) {
    refuse('EINVAL', '--bypass-governance needs --until or --clear');
  }
  const changes = (until ?? clear ?? legalHold) !== undefined;
  let retention: SetRequest['lock']['retention'];
  if (until !== undefined) {
    retention = { mode: compliance ? 'compliance' : 'governance', untilMs: parseEnd(until, nowMs()) };
  }
  if (clear) retention = null;
  const isHeld = legalHold === undefined ? undefined : legalHold === 'on';
  const wanted = { retention, legalHold: isHeld, bypassGovernance };

  const requestFor = (place: FileReference): ControlRequest =>
    changes ? { verb: 'lock-set', ...place, lock: wanted } : { verb: 'lock-show', ...place };
  await withPath(
    context,
    named,
    path,
    requestFor,
    async ({ session: { output }, client, pool, place, path: absolute }) => {
      const before = await client.request({ verb: 'lock-show', ...place });
      if (!changes) {
        print(output, path, before, undefined);
        return output.result({ pool, path: absolute, ...before });
      }

      const name = place.ino === undefined ? undefined : await nameOf(path);
      const totals = await change(output, client, path, { verb: 'lock-set', ...place, name, lock: wanted }, before);
      const report = await client.request({ verb: 'lock-show', ...place });
      if (totals.refused > 0) {
        const entries = plural(totals.refused, 'entry', 'entries');
        const others = `${plural(totals.changed, 'other lock was', 'other locks were')} changed.`;
        const hint = bypassGovernance ? others : `${others} ${BYPASS_HINT}`;
        const message = `the lock of ${entries} was not changed: ${totals.refusal ?? ''}`;
        throw new OperatingError('EPERM', message, { path, hint });
      }
      print(output, path, report, totals);
      output.result({ pool, path: absolute, ...report, changed: totals.changed, unchanged: totals.unchanged });
    },
  );
});

/** Returns the directory and the name that `path` leads to. A file with several names is recorded under this one. */
async function nameOf(path: string): Promise<SetRequest['name']> {
  try {
    const spelled = await spelledHere(path);
    const bytes = await realpath(encodeName(spelled), { encoding: 'buffer' });
    const real = bytes.toString('latin1');
    const { ino } = await stat(Buffer.from(dirname(real), 'latin1'));
    // The directory above the mount's root belongs to another file system, whose numbers may be of any size.
    return Number.isSafeInteger(ino) && ino > 0 ? { parent: ino, name: basename(real) } : undefined;
  } catch (error) {
    throw asOperatingError(error, { path });
  }
}

async function change(
  output: Output,
  client: DaemonClient,
  path: string,
  request: SetRequest,
  before: LockReport,
): Promise<Totals> {
  let step = await client.request(request).catch((error: unknown) => {
    if (!isErrno(error, 'EPERM')) throw error;
    const hint =
      before.retention?.mode === 'compliance' ? 'To extend it, give a later time and --compliance.' : BYPASS_HINT;
    throw new OperatingError('EPERM', asOperatingError(error).message, { path, hint });
  });
  let { changed, unchanged, refused, refusal, found } = step;
  while (step.cursor.length > 0) {
    step = await client.request({ verb: 'lock-tree', cursor: step.cursor, lock: request.lock });
    changed += step.changed;
    unchanged += step.unchanged;
    refused += step.refused;
    refusal ??= step.refusal;
    found += step.found;
    const done = changed + unchanged + refused;
    const details = [`${done} of the ${plural(found + 1, 'entry', 'entries')} found so far`];
    output.progress('lock', { fraction: Math.min(1, done / (found + 1)), details });
  }
  return { changed, unchanged, refused, refusal };
}

function print(output: Output, path: string, report: LockReport, totals: Totals | undefined): void {
  const { retention, holds_locks_until: belowUntil } = report;
  output.line(`${path} is ${report.locked ? 'locked' : 'not locked'}.`);
  if (retention !== null) {
    const untilMs = Date.parse(retention.until);
    const state = untilMs > nowMs() ? 'until' : 'ended';
    output.line(`  retention: ${retention.mode} mode, ${state} ${formatMoment(untilMs)}`);
  }
  if (report.legal_hold) output.line('  legal hold: on');
  if (report.immutable) output.line('  immutable (chattr +i)');
  if (report.append_only) output.line('  append-only (chattr +a)');
  if (report.holds_locks) output.line(`  It holds entries that are locked ${formatLockEnd(belowUntil)}.`);
  if (totals !== undefined) {
    const others = totals.unchanged > 0 ? `; ${totals.unchanged} needed no change` : '';
    output.line(`Changed ${plural(totals.changed, 'lock')}${others}.`);
  }
}
