/** `ostraka tasks`: lists the background work of a pool. */
import { remoteCommand } from '../../shared/command.js';
import { POOL } from '../../shared/parameters.js';
import { formatTime } from '../../shared/values.js';

export const tasks = remoteCommand('tasks', 'list the background tasks of a pool', {
  span: 'each',
  takes: {
    ...POOL,
    '--trust-clock': 'accept the date that the clock shows, so that objects expire and locks end by it',
  },
  help: `
A task is idle, running, failing, held or stopped. A failing task is retried.
A task is held while the pool is read-only, a recovery is undecided, or the
date is in doubt. "ostraka status" judges the health.`,
  examples: ['photos', 'photos --trust-clock'],
}).action(async ({ output, read, open }, { trustClock }) => {
  if (trustClock) {
    const { now } = await open((client) => client.request({ verb: 'clock-trust' }));
    return output.wantsJson ? output.json({ now }) : output.line(`The pool believes that it is ${formatTime(now)}.`);
  }
  const { items } = await read((client) => client.request({ verb: 'task-list' }));
  output.list(items, '', ['TASK', 'STATE', 'LAST SUCCESS'], ({ name, state, last_success_at: at }) => [
    name,
    state,
    at === null ? '-' : formatTime(at),
  ]);
  for (const reason of new Set(items.flatMap((task) => task.reason ?? []))) {
    const names = items.filter((task) => task.reason === reason).map((task) => task.name);
    output.paragraph(`${names.join(', ')}: ${reason}`);
  }
});
