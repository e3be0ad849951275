/** The operations that report traffic, events, metrics and the audit log. */
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { newUuid } from '../../base/data/ids.js';
import { about, decimal, text, integer } from '../../base/data/schemas.js';
import { auditSearchFields, auditPageSchema } from '../monitoring/api/audit-page.js';
import { EVENT_PAGE_MAX, eventReportSchema, alertTestSchema } from '../monitoring/api/event-report.js';
import { type TrafficSample, trafficSampleSchema, trafficHistorySchema } from '../monitoring/api/traffic-report.js';
import type { OperationContext } from '../api/operation-context.js';
import { operation } from '../api/operation.js';

/** A daemon opens one pool once. Its pid does not identify it, because a restart keeps the pid. */
const session = newUuid(systemRandom);

/** Returns a sample of the traffic of the mount and the disks. It only reads counters, and causes no I/O itself. */
function sampleTraffic({ pool: { diskSet, traffic }, mount }: OperationContext): TrafficSample {
  return {
    session,
    elapsed_ms: traffic.elapsedMs,
    front_end: mount?.traffic() ?? null,
    disks: diskSet.members().map(({ member: { number, role, directory }, disk }) => ({
      number,
      path: disk?.directory ?? directory,
      role,
      present: disk !== undefined,
      traffic: traffic.of(number),
    })),
  };
}

/** A caller that gets no stamp asks for the status, which waits for a slow disk itself. */
const STAMP_WAIT_MS = 500;

export const monitoringOperations = [
  operation({
    name: 'traffic',
    summary: 'Read the I/O counters of the mount and the disks',
    route: 'each',
    access: 'console',
    changes: false,
    request: {},
    answer: trafficSampleSchema,
    run: sampleTraffic,
  }),
  operation({
    name: 'traffic-history',
    summary: 'Show the rates of the front ends in the last ten minutes',
    route: 'each',
    access: 'console',
    changes: false,
    request: { after: about('Seconds since 1970.', v.optional(decimal)) },
    answer: trafficHistorySchema,
    run: ({ metrics }, { after }) => metrics.history(after),
  }),
  operation({
    name: 'metrics',
    summary: "Return the text of a pool's metrics",
    route: 'each',
    access: 'token',
    changes: false,
    request: {},
    answer: text,
    run: ({ metrics }) => metrics.text(),
  }),
  operation({
    name: 'events',
    summary: 'List the events that follow the id `after`, or without it the newest ones',
    route: 'each',
    access: 'console',
    changes: false,
    request: { after: v.optional(integer(0)), limit: v.optional(integer(1, EVENT_PAGE_MAX)) },
    answer: v.object({ items: about('The oldest comes first.', v.array(eventReportSchema)) }),
    run: async ({ events }, { after, limit = EVENT_PAGE_MAX }) => ({ items: await events.events(after, limit) }),
  }),
  operation({
    name: 'status-stamp',
    summary: 'Probe the disks, and return a text that changes whenever the status is likely to have changed',
    route: 'each',
    access: 'console',
    changes: false,
    request: {},
    answer: v.object({
      stamp: about(
        'A text that changes whenever the status is likely to have changed. Null if that is unknown.',
        v.nullable(v.string()),
      ),
    }),
    run: async ({ pool, clock, events }) => {
      const probing = pool.diskSet.probeNow().then(() => events.statusStamp);
      return { stamp: (await within(clock, STAMP_WAIT_MS, probing)) ?? null };
    },
  }),
  operation({
    name: 'alert-test',
    summary: 'Send a test message to one alert receiver, or to all',
    route: 'each',
    access: 'console',
    changes: true,
    request: { id: v.optional(integer(1)) },
    answer: v.array(alertTestSchema),
    audit: { fields: ['id'] },
    run: ({ events }, { id }) => events.test(id),
  }),
  operation({
    name: 'audit-search',
    summary: 'Search the audit log from its end',
    route: 'each',
    access: 'console',
    changes: false,
    request: auditSearchFields,
    answer: auditPageSchema,
    run: ({ audit }, { filter, from }) => audit.search(filter, from),
  }),
];
