/**
 * Runs the backups, checks and restores that the operator starts, and words their outcomes. They continue on other
 * pages of the console, but the daemon ends one whose tab has closed.
 */
import type { TransferOutcome } from '../../admin/backups/transfer-task.js';
import type { ControlRequest } from '../../admin/operations.js';
import type { TransferProgress } from '../../copies/backup/common/backup-report.js';
import type {
  BackupCheckResult,
  IncompleteReport,
  ReceiveResult,
  BackupRunResult,
} from '../../copies/backup/common/results.js';
import { type Control, withTaskConnection } from '../api/client.js';
import { inAllPartitions } from '../api/partitions.js';
import { errorText, formatBytes, formatLocalTime, plural } from '../ui/format.js';
import type { Tone } from '../ui/indicators.js';
import { ObservableValue } from '../ui/load.js';
import { toast } from '../ui/toast.js';
import { undoSentences } from '../ui/undo.js';

export interface TransferResult {
  readonly tone: Tone;
  readonly message: string;
  /** The files that are missing, the problems, and the daemon's notes. */
  readonly details: readonly string[];
  /** The directory that a restore has filled. */
  readonly into?: string;
}

export interface BackupTransfer {
  readonly title: string;
  readonly stopper: AbortController;
  progress?: TransferProgress;
  isUnstoppable?: boolean;
  result?: TransferResult;
}

type Request = ControlRequest<'backup-run' | 'backup-check' | 'backup-restore'>;

/**
 * The transfers that this tab has started. A new transfer displaces the successes, and the one with its title. Other
 * outcomes stay until the operator closes them.
 */
export const transfers = new ObservableValue<readonly BackupTransfer[]>([]);

window.addEventListener('beforeunload', (event) => {
  if (transfers.value.some(({ result }) => result === undefined)) event.preventDefault();
});

function missing({ count, paths }: IncompleteReport): string[] {
  return count > paths.length ? [...paths, `and ${count - paths.length} more`] : [...paths];
}

function runResult({ at, sent_bytes: sent, incomplete, notes }: BackupRunResult): TransferResult {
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
}: BackupCheckResult): TransferResult {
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

function restoreResult(result: ReceiveResult): TransferResult {
  const own = arrivalResult(result);
  const { failures } = result;
  const message = [own.message, ...undoSentences(result)].join(' ');
  if (failures === undefined) return { ...own, message };
  const failed = `${plural(failures.count, 'item')} could not be put in place.`;
  return { ...own, tone: 'danger', message: `${failed} ${message}`, details: [...missing(failures), ...own.details] };
}

function arrivalResult(result: ReceiveResult): TransferResult {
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

function resultOf({ ran, checked, received }: TransferOutcome): TransferResult {
  const result = (ran && runResult(ran)) ?? (checked && checkResult(checked)) ?? (received && restoreResult(received));
  return result ?? { tone: 'warning', message: 'The daemon has reported no outcome.', details: [] };
}

function update(transfer: BackupTransfer, changes: Partial<BackupTransfer>): void {
  Object.assign(transfer, changes);
  transfers.set([...transfers.value]);
}

/** Removes a transfer from the list. */
export function forget(transfer: BackupTransfer): void {
  transfers.set(transfers.value.filter((each) => each !== transfer));
}

/** The worst outcome stands for those of all partitions. */
function joinResults(results: readonly TransferResult[]): TransferResult {
  const tone =
    (['danger', 'warning'] as const).find((each) => results.some((result) => result.tone === each)) ?? 'good';
  return {
    tone,
    message: results.map(({ message }) => message).join(' '),
    details: results.flatMap(({ details }) => details),
  };
}

/**
 * Starts a transfer, and follows it to its end. It does nothing while a transfer with this title is running.
 * @param isOfCluster all partitions have the backup
 */
export async function start(title: string, request: Request, isOfCluster = false): Promise<void> {
  const earlier = transfers.value.find((each) => each.title === title);
  if (earlier !== undefined && earlier.result === undefined) return;
  const transfer: BackupTransfer = { title, stopper: new AbortController() };
  transfers.set([transfer, ...transfers.value.filter((each) => each !== earlier && each.result?.tone !== 'good')]);
  const follow = async (control: Control, partition?: number): Promise<TransferResult> => {
    let page = await control(request);
    while (page.outcome === null) {
      // The node completes a request for all partitions.
      if (transfer.stopper.signal.aborted && partition === undefined) {
        return { tone: 'warning', message: 'You have stopped it. Start it again to complete it.', details: [] };
      }
      update(transfer, { progress: page.progress, isUnstoppable: partition !== undefined });
      page = await control({ verb: 'backup-more', incomplete: true });
    }
    const own = resultOf(page.outcome);
    return partition === undefined ? own : { ...own, message: `Partition ${partition}: ${own.message}` };
  };
  const running = isOfCluster ? inAllPartitions(request, follow).then(joinResults) : withTaskConnection(follow);
  const result = await running.catch((error: unknown): TransferResult => ({
    tone: 'danger',
    message: `It has failed. ${errorText(error)}`,
    details: [],
  }));
  update(transfer, { result });
  if (!location.hash.startsWith('#/backups')) toast(`${title}: ${result.message}`, result.tone);
}
