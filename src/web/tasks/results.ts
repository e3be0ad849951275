/** Words the progress and the outcome of each part of a task. */
import type { TransferPage } from '../../admin/backups/transfer-task.js';
import { progressText } from '../../admin/monitoring/api/copies-text.js';
import type { AnswerOf } from '../../admin/operations.js';
import type { TaskPart, TaskReport } from '../../frontend/console/api/tasks.js';
import { errorMessage, plural } from '../ui/format.js';
import { undoSentences } from '../ui/undo.js';
import type { TaskResult } from './task-result.js';
import { transferResult } from './transfer-results.js';

type RestorePage = AnswerOf<'snapshot-restore'>;

const isOfSnapshot = ({ request }: TaskReport): boolean => request.verb === 'snapshot-restore';

/** Returns what a running task is doing, and the share of it that is done if that is known. */
export function taskProgress(task: TaskReport): { readonly text: string; readonly fraction: number | null } {
  const answers = task.parts.flatMap(({ answer }) => answer ?? []);
  if (isOfSnapshot(task)) {
    const files = (answers as RestorePage[]).reduce((sum, { state }) => sum + state.files, 0);
    return { text: `Restored so far: ${plural(files, 'item')}.`, fraction: null };
  }
  const progress = (answers as TransferPage[]).at(-1)?.progress;
  return { text: `It is ${progress ? progressText(progress) : 'starting'}.`, fraction: progress?.fraction ?? null };
}

function restoreOutcome({ files, versions, failed, omitted, skipped = 0 }: RestorePage['state']): string {
  if (failed > 0) return `${plural(failed, 'item')} could not be restored.`;
  if (files + versions > 0) return 'It was restored.';
  return skipped + omitted > 0 ? 'Nothing was restored.' : 'It is already as in the snapshot.';
}

function snapshotResult({ items, state }: RestorePage): TaskResult {
  const details = items.flatMap((item) => ('reason' in item ? `${item.path}: ${item.reason}` : []));
  const differences = state.omitted > 0 ? [`It differs from the snapshot in ${plural(state.omitted, 'point')}.`] : [];
  const message = [restoreOutcome(state), ...differences, ...undoSentences(state)].join(' ');
  if (state.failed > 0) return { tone: 'danger', message, details, undo: state.undo };
  return { tone: state.omitted > 0 ? 'info' : 'good', message, details, undo: state.undo };
}

function partResult(task: TaskReport, { answer, error }: TaskPart): TaskResult {
  const outcome = isOfSnapshot(task) ? undefined : (answer as TransferPage | undefined)?.outcome;
  if (outcome) return transferResult(outcome);
  const page = isOfSnapshot(task) ? (answer as RestorePage | undefined) : undefined;
  if (page?.done === true) return snapshotResult(page);
  const unfinished = { details: [], undo: page?.state.undo };
  if (error === undefined) return { ...unfinished, tone: 'warning', message: 'It was stopped before its end.' };
  const failure = errorMessage(Object.assign(new Error(error.message), { hint: error.hint }));
  return { ...unfinished, tone: 'danger', message: `It has failed. ${failure}` };
}

/** Returns the outcome in each partition of a task that is no longer running. */
export function taskResults(task: TaskReport): (TaskResult & { readonly partition: number })[] {
  const parts = task.parts.length > 0 ? task.parts : [{}];
  const results = parts.map((part: TaskPart) => {
    const result = partResult(task, part);
    const message = part.partition === undefined ? result.message : `Partition ${part.partition}: ${result.message}`;
    return { ...result, message, partition: part.partition ?? task.partition };
  });
  if (task.gaps.length === 0) return results;
  return [...results, { tone: 'danger', message: 'It is incomplete.', details: task.gaps, partition: task.partition }];
}

/** The worst outcome stands for those of all partitions. */
export function taskTone(task: TaskReport): TaskResult['tone'] {
  const tones = task.state === 'running' ? ['info'] : taskResults(task).map(({ tone }) => tone);
  return (['danger', 'warning', 'info'] as const).find((tone) => tones.includes(tone)) ?? 'good';
}
