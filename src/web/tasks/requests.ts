/** Starts, lists and ends the tasks that the daemon runs for the console. */
import type { ControlRequest } from '../../admin/operations.js';
import { PARTITION_PARAMETER } from '../../frontend/console/api/messages.js';
import { TASKS_PATH, type TaskReport } from '../../frontend/console/api/tasks.js';
import { api, chosenPartition } from '../api/client.js';
import { taskResults, taskTone } from './results.js';

type TaskRequest = ControlRequest<
  'backup-run' | 'backup-check' | 'backup-restore' | 'lost-from-backup' | 'snapshot-restore'
>;

export async function listTasks(): Promise<TaskReport[]> {
  return (await (await api('GET', TASKS_PATH)).json()) as TaskReport[];
}

/** Stops a running task, or takes one that has ended off the list. */
export async function endTask({ id }: TaskReport): Promise<void> {
  await api('DELETE', TASKS_PATH, { query: { id } });
}

/** A new task displaces the plain successes. Other outcomes stay until the operator closes them. */
function isSettled(task: TaskReport): boolean {
  return taskTone(task) === 'good' && taskResults(task).every(({ undo = [] }) => undo.length === 0);
}

/**
 * Starts a task, which the list at the top of the page then shows.
 * @param reach in a cluster, the partition that gets the request, or all of them
 * @throws ApiError if the task fails at once
 */
export async function startTask(title: string, request: TaskRequest, reach: number | 'all' = chosenPartition) {
  const earlier = await listTasks();
  const everywhere = reach === 'all';
  const query = { [PARTITION_PARAMETER]: (everywhere ? chosenPartition : reach) || undefined };
  await api('POST', TASKS_PATH, { query, json: { title, request, everywhere } });
  for (const task of earlier.filter(isSettled)) await endTask(task);
  window.scrollTo(0, 0);
}
