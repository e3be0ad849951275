/** Shows the progress or the outcome of each restore, run and check that the operator has started, in any session. */
import { useEffect } from 'preact/hooks';
import type { UndoReport } from '../../engine/namespace/api/undo-report.js';
import type { TaskReport } from '../../frontend/console/api/tasks.js';
import { inPartition } from '../api/client.js';
import { folderLink, requestPaths, shownName } from '../ui/names.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { Notice, Progress } from '../ui/indicators.js';
import { announceChange, useLoad } from '../ui/load.js';
import { MessageText } from '../ui/message.js';
import { runWithToast } from '../ui/toast.js';
import { KEPT_TEXT } from '../ui/undo.js';
import { endTask, listTasks, startTask } from './requests.js';
import { taskProgress, taskResults, taskTone } from './results.js';
import './tasks.css';

const EVERY_MS = 1000;

const namesOf = (path: string): string[] => path.split('/').filter(Boolean);

function confirmUndo(task: TaskReport, { snapshot, path }: UndoReport, partition: number): void {
  const names = namesOf(path);
  const request = { verb: 'snapshot-restore', name: snapshot, undo: true, ...requestPaths(names, names) } as const;
  confirm({
    title: 'Undo the restore?',
    message: `What it has replaced in ${shownName(path)} comes back, also in place of later changes. ${KEPT_TEXT}`,
    confirmLabel: 'Undo',
    danger: false,
    async run() {
      await startTask(`Undo of the restore of ${shownName(path)}`, request, partition);
      if (taskResults(task).flatMap(({ undo = [] }) => undo).length === 1) await endTask(task);
    },
  });
}

function Running({ task }: { readonly task: TaskReport }) {
  const { text, fraction } = taskProgress(task);
  return (
    <>
      <Progress label={task.title} value={fraction} />
      <p>{text} It goes on without this page.</p>
      {!task.everywhere && (
        <div class="row">
          <Button small onClick={() => void runWithToast(() => endTask(task))}>
            Stop
          </Button>
        </div>
      )}
    </>
  );
}

function Ended({ task }: { readonly task: TaskReport }) {
  const results = taskResults(task);
  const details = results.flatMap((result) => result.details);
  const buttons = results.flatMap(({ into, undo = [], partition }) => [
    into !== undefined && (
      <Button key={into} small icon="folder" href={inPartition(partition, folderLink(namesOf(into)))}>
        Open the folder
      </Button>
    ),
    ...undo.map((each) => (
      <Button key={each.snapshot} small icon="history" onClick={() => confirmUndo(task, each, partition)}>
        Undo
      </Button>
    )),
  ]);
  return (
    <>
      <p role="status">
        <MessageText text={results.map(({ message }) => message).join(' ')} />
      </p>
      {details.length > 0 && (
        <ul tabIndex={0}>
          {details.map((line) => (
            <li key={line}>
              <MessageText text={shownName(line)} />
            </li>
          ))}
        </ul>
      )}
      <div class="row">
        {buttons}
        <Button small onClick={() => void runWithToast(() => endTask(task))}>
          Close
        </Button>
      </div>
    </>
  );
}

export function TaskList() {
  const { data: tasks = [] } = useLoad(listTasks, [], EVERY_MS);
  const running = tasks.filter(({ state }) => state === 'running').length;
  useEffect(announceChange, [running]);
  if (tasks.length === 0) return null;
  return (
    <div class="tasks stack">
      {tasks.map((task) => (
        <Notice key={task.id} tone={taskTone(task)}>
          <section class="task" aria-label={task.title}>
            <strong class="break">{task.title}</strong>
            {task.state === 'running' ? <Running task={task} /> : <Ended task={task} />}
          </section>
        </Notice>
      ))}
    </div>
  );
}
