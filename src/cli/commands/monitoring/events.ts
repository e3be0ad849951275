/**
 * `ostraka events`: prints the event history of a pool. It reads the history's file, so it needs no daemon and outlives
 * a restart.
 */
import { stat } from 'node:fs/promises';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import type { Folders } from '../../../pool/config/folders.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { placeText } from '../../../admin/monitoring/api/cluster-text.js';
import { type EventReport, EVENT_PAGE_MAX } from '../../../admin/monitoring/api/event-report.js';
import type { ClusterEvents, Missing, NodeAndPartition } from '../../../admin/monitoring/api/whole-cluster.js';
import { eventFile, lastEventId, readEventState } from '../../../admin/monitoring/events/event-store.js';
import { EVENTS_MAX } from '../../../admin/monitoring/events/limits.js';
import { remoteCommand } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { POOL, parseLast } from '../../shared/parameters.js';
import { formatTime } from '../../shared/values.js';
import { ON_ALL_NODES, noteOwnPart, warnOfMissing, withCluster } from '../whole-cluster.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';

const FOLLOW_POLL_MS = 250;
/** In a cluster, each poll asks every node. */
const CLUSTER_POLL_MS = 2000;
/** The width of the longest severity. */
const SEVERITY_COLUMNS = 8;

export const events = remoteCommand('events', 'show what has happened to a pool', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    ...ON_ALL_NODES,
    '--last <N>': { about: 'only the last N events', parse: parseLast },
    '-f, --follow': 'keep printing new events',
    '--json': 'print a JSON array or, with --follow, one object on each line',
  },
  help: `
The history has the last ${EVENTS_MAX} events: disks that went offline or came back,
damage and its repair, jobs, low space, an overdue scrub and changes of health.
The pool need not be running. "ostraka alert" delivers events as they happen.`,
  examples: ['photos', 'photos --last 10 --follow'],
}).action(async ({ context, folders, output, pool, remote, whole }, { last = Infinity, follow = false, partition }) => {
  if ((whole !== undefined && !whole.isDown) || partition !== undefined) {
    return withCluster(context, (client) =>
      show(output, clusterEvents(output, client, partition), last, follow, CLUSTER_POLL_MS),
    );
  }
  await noteOwnPart(context);
  const next = remote ? askedEvents(remote(pool)) : await storedEvents(folders, pool);
  await show(output, next, last, follow, FOLLOW_POLL_MS);
});

async function show(output: Output, next: NewEvents, last: number, follow: boolean, pollMs: number): Promise<void> {
  const all = await next();
  const shown = all.slice(Math.max(0, all.length - last));
  if (!follow && output.wantsJson) return output.json(shown);
  if (!follow && all.length === 0) return output.line('No events have been recorded.');
  for (const event of shown) print(output, event);
  while (follow && !output.readerGone) {
    for (const event of await next()) print(output, event);
    await output.drained();
    await systemClock.sleep(pollMs);
  }
}

/** Returns the events that earlier calls have not returned. */
type NewEvents = () => Promise<readonly EventReport[]>;

async function storedEvents(folders: Folders, name: string): Promise<NewEvents> {
  const pool = await readDefinition(folders, name);
  let version = '';
  let known: Awaited<ReturnType<typeof readEventState>> | undefined;
  return async () => {
    const found = await stat(eventFile(folders, pool)).catch(ignoreAbsent);
    // Reading the definition ends the command if the pool was destroyed.
    if (found === undefined) await readDefinition(folders, name);
    const current = `${found?.ino} ${found?.mtimeMs} ${found?.size}`;
    if (current === version) return [];
    const state = await readEventState(folders, pool);
    // A history that has begun again has new ids.
    const after = known?.since === state.since ? lastEventId(known) : 0;
    version = current;
    known = state;
    return state.events.filter(({ id }) => id > after);
  };
}

function askedEvents(client: DaemonClient): NewEvents {
  let after = 0;
  const next: NewEvents = async () => {
    const { items } = await client.request({ verb: 'events', after });
    after = items.at(-1)?.id ?? after;
    if (items.length < EVENT_PAGE_MAX) return items;
    const later = await next();
    return [...items, ...later];
  };
  return next;
}

/** A node that gives no answer is named once, and its events follow when it is back. */
function clusterEvents(output: Output, client: DaemonClient, partition: number | undefined): NewEvents {
  let known: Omit<ClusterEvents, 'items'> = { next: {}, missing: [] };
  const isNew = (one: Missing): boolean =>
    !known.missing.some((each) => each.node === one.node && each.partition === one.partition);
  const next: NewEvents = async () => {
    const { items, ...rest } = await client.request({ verb: 'events-all', partition, after: known.next });
    warnOfMissing(output, rest.missing.filter(isNew));
    known = rest;
    if (items.length < EVENT_PAGE_MAX) return items;
    const later = await next();
    return [...items, ...later];
  };
  return next;
}

function print(output: Output, event: EventReport | (EventReport & NodeAndPartition)): void {
  const { red, yellow, green } = output.colours;
  const { time, severity, message, resolves } = event;
  const word = resolves === null ? severity : 'resolved';
  const colours = { info: (text: string) => text, warning: yellow, critical: red, resolved: green };
  const colour = colours[word];
  const place = 'node' in event ? `${placeText(event)}: ` : '';
  if (output.wantsJson) output.jsonLine(event);
  else output.line(`${formatTime(time)}  ${colour(word.padEnd(SEVERITY_COLUMNS))}  ${place}${message}`);
}
