/** `ostraka tasks`: lists the background work of a pool. */
import type { DaemonClient } from '../../../admin/operations.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import { POOL } from '../../shared/parameters.js';
import { formatTime } from '../../shared/values.js';

export const tasks = remoteCommand('tasks', 'list the background tasks of a pool', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--trust-clock': 'accept the date that the clock shows, so that objects expire and locks end by it',
  },
  help: `
A task is idle, running, failing, held or stopped. A failing task is retried.
A task is held while the pool is read-only, a recovery is undecided, or the
date is in doubt. "ostraka status" judges the health.`,
  examples: ['photos', 'photos --trust-clock'],
}).action((session, { trustClock }) =>
  trustClock
    ? forPartitions(session, { verb: 'clock-trust' }, trust)
    : forPartitions(session, { verb: 'task-list' }, list, { quiet: true }),
);

async function trust({ output }: CommandSession, client: DaemonClient): Promise<void> {
  const { now } = await client.request({ verb: 'clock-trust' });
  output.result({ now });
  output.line(`The pool believes that it is ${formatTime(now)}.`);
}

async function list({ output }: CommandSession, client: DaemonClient): Promise<void> {
  const { items } = await client.request({ verb: 'task-list' });
  output.list(items, '', ['TASK', 'STATE', 'LAST SUCCESS'], ({ name, state, last_success_at: at }) => [
    name,
    state,
    at === null ? '-' : formatTime(at),
  ]);
  for (const reason of new Set(items.flatMap((task) => task.reason ?? []))) {
    const names = items.filter((task) => task.reason === reason).map((task) => task.name);
    output.paragraph(`${names.join(', ')}: ${reason}`);
  }
}
