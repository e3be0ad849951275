/** `ostraka events`: prints the event history of a pool. It reads the history's file, so it needs no daemon and outlives a restart. */
import { stat } from 'node:fs/promises';
import type { Command } from 'commander';
import { systemClock } from '../../base/async/clock.js';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { formatMoment } from '../../base/values/moment.js';
import { parseCount } from '../../base/values/number.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { EventReport } from '../../monitoring/api/event-report.js';
import { eventFile, lastEventId, readEventState } from '../../monitoring/events/event-store.js';
import { EVENTS_MAX } from '../../monitoring/events/limits.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';

const FOLLOW_POLL_MS = 250;
/** The width of the longest severity. */
const SEVERITY_COLUMNS = 8;

const HELP = `
The history has the last ${EVENTS_MAX} events: disks that went offline or came back,
damage and its repair, jobs, low space, an overdue scrub and changes of health.
The pool need not be running. "ostraka alert" delivers events as they happen.

Example:
  ostraka events photos
  ostraka events photos --last 10 --follow
`;

interface EventArguments {
  readonly last?: string;
  readonly follow?: boolean;
}

export function addEvents(program: Command, context: Context): void {
  program
    .command('events')
    .description('show what has happened to a pool')
    .argument('<NAME>', 'the pool')
    .option('--last <N>', 'only the last N events')
    .option('-f, --follow', 'keep printing new events')
    .option('--json', 'print a JSON array or, with --follow, one object on each line')
    .addHelpText('after', HELP)
    .action((name: string, options: EventArguments) => showEvents(context, name, options));
}

function print(output: Output, event: EventReport): void {
  const { red, yellow, green } = output.colours;
  const { time, severity, message, resolves } = event;
  const colour = resolves !== null ? green : { info: String, warning: yellow, critical: red }[severity];
  if (output.wantsJson) output.jsonLine(event);
  else
    output.line(
      `${formatMoment(time * 1000)}  ${colour((resolves === null ? severity : 'resolved').padEnd(SEVERITY_COLUMNS))}  ${message}`,
    );
}

async function showEvents({ folders, output }: Context, name: string, { last, follow }: EventArguments): Promise<void> {
  const count = last === undefined ? EVENTS_MAX : parseCount(last);
  if (count === undefined)
    throw new OperatingError('EINVAL', `"${last}" is not a valid count`, { hint: 'Give a whole number, such as 10.' });
  const pool = await readDefinition(folders, name);
  let state = await readEventState(folders, pool);
  const events = state.events.slice(Math.max(0, state.events.length - count));
  if (follow !== true && output.wantsJson) return output.json(events);
  if (follow !== true && state.events.length === 0) return output.line('No events have been recorded.');
  for (const event of events) print(output, event);
  for (let version = ''; follow === true && !output.readerGone; await systemClock.sleep(FOLLOW_POLL_MS)) {
    const found = await stat(eventFile(folders, pool)).catch(ignoreFailure);
    // This ends the command if the pool was destroyed.
    if (found === undefined) await readDefinition(folders, name);
    const current = `${found?.ino} ${found?.mtimeMs} ${found?.size}`;
    if (current === version) continue;
    version = current;
    const next = await readEventState(folders, pool);
    // A history that has begun again has new ids.
    const after = next.since === state.since ? lastEventId(state) : 0;
    for (const event of next.events) if (event.id > after) print(output, event);
    state = next;
    await output.drained();
  }
}
