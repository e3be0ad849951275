/** Words the outcome of a backup's run, check or restore. */
import type { TransferOutcome } from '../../admin/backups/transfer-task.js';
import type {
  BackupCheckResult,
  IncompleteReport,
  ReceiveResult,
  BackupRunResult,
} from '../../copies/backup/common/results.js';
import { formatBytes, formatLocalTime, plural } from '../ui/format.js';
import { undoSentences } from '../ui/undo.js';
import type { TaskResult } from './task-result.js';

function missing({ count, paths }: IncompleteReport): string[] {
  return count > paths.length ? [...paths, `and ${count - paths.length} more`] : [...paths];
}

function runResult({ at, sent_bytes: sent, incomplete, notes }: BackupRunResult): TaskResult {
  if (incomplete === undefined) {
    return {
      tone: notes.length > 0 ? 'warning' : 'good',
      message: `The backup has the state of ${formatLocalTime(at)}. It sent ${formatBytes(sent)}.`,
      details: notes,
    };
  }
  const message = `The copy is incomplete, because the pool could not read ${plural(incomplete.count, 'file')} whole. All others are copied.`;
  return { tone: 'danger', message, details: [...missing(incomplete), ...notes] };
}

function checkResult({
  points,
  read_bytes: bytes,
  problems,
  damaged_points: damaged = [],
  notes = [],
  ...rest
}: BackupCheckResult): TaskResult {
  const repaired = rest.repaired_objects ? ` It repaired ${plural(rest.repaired_objects, 'object')}.` : '';
  const work = `The check covered ${plural(points, 'point')} and read ${formatBytes(bytes)}.${repaired}`;
  const files = damaged.flatMap(({ point, incomplete }) =>
    incomplete ? missing(incomplete).map((path) => `Point ${point}: ${path}`) : [],
  );
  const details = [...problems, ...files, ...notes];
  if (problems.length > 0) {
    return { tone: 'danger', message: `The backup has ${plural(problems.length, 'problem')}. ${work}`, details };
  }
  if (points === 0) {
    return { tone: 'warning', message: 'The backup has no point in time yet, so nothing was checked.', details };
  }
  return { tone: notes.length > 0 ? 'warning' : 'good', message: `The backup restores. ${work}`, details };
}

function restoreResult(result: ReceiveResult): TaskResult {
  const own = { ...arrivalResult(result), undo: result.undo };
  const { failures } = result;
  const message = [own.message, ...undoSentences(result)].join(' ');
  if (failures === undefined) return { ...own, message };
  const failed = `${plural(failures.count, 'item')} could not be put in place.`;
  return { ...own, tone: 'danger', message: `${failed} ${message}`, details: [...missing(failures), ...own.details] };
}

function arrivalResult(result: ReceiveResult): TaskResult {
  const { into, state_at: at, incomplete, not_restored: leftOut = [] } = result;
  const notes = [...result.notes, ...leftOut.map((what) => `Not restored: ${what}.`)];
  if (incomplete === undefined) {
    return {
      tone: notes.length > 0 ? 'warning' : 'good',
      message: `The state of ${formatLocalTime(at)} was restored into ${into}.`,
      details: notes,
      into,
    };
  }
  const message = `The restore is incomplete, because the backup lacks data of ${plural(incomplete.count, 'file')}. All others are in ${into}.`;
  return { tone: 'danger', message, details: [...missing(incomplete), ...notes], into };
}

function putBackResult({ files, incomplete, notes }: NonNullable<TransferOutcome['put_back']>): TaskResult {
  const whole = `${plural(files, 'file is', 'files are')} whole again.`;
  if (incomplete === undefined) return { tone: 'good', message: whole, details: notes };
  const message = `${whole} The backup has no copy that is known to match ${plural(incomplete.count, 'other file')}.`;
  return { tone: 'danger', message, details: [...missing(incomplete), ...notes] };
}

export function transferResult({ ran, checked, received, put_back: putBack }: TransferOutcome): TaskResult {
  if (putBack !== undefined) return putBackResult(putBack);
  const result = (ran && runResult(ran)) ?? (checked && checkResult(checked)) ?? (received && restoreResult(received));
  return result ?? { tone: 'warning', message: 'The daemon has reported no outcome.', details: [] };
}
