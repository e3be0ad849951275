/** The operations that cover all partitions and nodes of a cluster. The node that is asked gathers the answer. */
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { about, count, integer, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { partitionsPageSchema } from '../api/partitions-page.js';
import { partitionSteps } from '../api/reach.js';
import { adding, newReceiverFields, receiverReport, removing } from '../monitoring/alerts/receivers.js';
import { alertTestSchema, deliveryReportSchema, receiverReportSchema } from '../monitoring/api/event-report.js';
import { budgetChangeSchema, scheduleReportSchema } from '../monitoring/api/status-report.js';
import {
  clusterAuditFields,
  clusterAuditSchema,
  clusterEventsFields,
  clusterEventsSchema,
} from '../monitoring/api/whole-cluster.js';
import { clusterStatusSchema, missingSchema } from '../monitoring/api/whole-cluster.js';
import { PERIODS } from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';
import type { ControlService, WholeCluster } from '../api/operation-context.js';
import { declaring } from '../api/operation.js';
import { receiverChangeEdit, receiverChangeSchema } from '../monitoring/alerts/receiver-change.js';

const clusterOperation = declaring<ControlService, { readonly on: 'service'; readonly anyNode: true }>({
  on: 'service',
  anyNode: true,
});
const clusterOf = ({ whole }: ControlService): WholeCluster => whole ?? refuse('EINVAL', 'the pool is not a cluster');

export const wholeClusterOperations = [
  clusterOperation({
    name: 'cluster-partitions',
    summary: 'Report the name of a cluster, and the number of its partitions',
    access: 'console',
    anyToken: true,
    changes: false,
    request: {},
    answer: v.object({ cluster: text, partitions: count }),
    run: (service) => clusterOf(service).partitions(),
  }),
  clusterOperation({
    name: 'partitions-more',
    summary: 'Fetch the next page of a request for all partitions',
    access: 'console',
    anyToken: true,
    changes: false,
    request: {},
    answer: partitionsPageSchema,
    steps: partitionSteps(),
    run: (service, _, { connection }) => clusterOf(service).tasks.more(connection),
  }),
  clusterOperation({
    name: 'status-all',
    summary: 'Report the health and space of all partitions of a cluster',
    access: 'console',
    changes: false,
    request: {},
    answer: clusterStatusSchema,
    run: (service) => clusterOf(service).status(),
  }),
  clusterOperation({
    name: 'events-all',
    summary: 'List the events of all partitions on all nodes of a cluster',
    access: 'console',
    changes: false,
    request: clusterEventsFields,
    answer: clusterEventsSchema,
    run: (service, request) => clusterOf(service).events(request),
  }),
  clusterOperation({
    name: 'audit-search-all',
    summary: 'Search the audit logs of all partitions on all nodes of a cluster from their ends',
    access: 'console',
    changes: false,
    request: clusterAuditFields,
    answer: clusterAuditSchema,
    run: (service, request) => clusterOf(service).audit(request),
  }),
  clusterOperation({
    name: 'alert-add-all',
    summary: 'Add an alert receiver for all partitions of a cluster',
    access: 'named',
    changes: true,
    request: newReceiverFields,
    answer: receiverReportSchema,
    audit: { fields: ['type', 'level'], answer: ['id', 'receiver'] },
    run: (service, { type, target, format, level, smtp }) =>
      clusterOf(service)
        .changeReceivers(adding({ type, target, format, level, smtp, addedAt: systemClock.now().seconds }))
        .then(receiverReport),
  }),
  clusterOperation({
    name: 'alert-set-all',
    summary: "Change one of a cluster's alert receivers; omitted fields keep their values",
    access: 'named',
    changes: true,
    request: { id: integer(1), ...receiverChangeSchema.entries },
    answer: receiverReportSchema,
    audit: { fields: ['id', 'level'], answer: ['receiver'] },
    run: (service, { id, ...change }) =>
      clusterOf(service).changeReceivers(receiverChangeEdit(id, change)).then(receiverReport),
  }),
  clusterOperation({
    name: 'alert-remove-all',
    summary: "Remove one of a cluster's alert receivers",
    access: 'named',
    changes: true,
    request: { id: integer(1) },
    answer: receiverReportSchema,
    audit: { fields: ['id'] },
    run: (service, { id }) => clusterOf(service).changeReceivers(removing(id)).then(receiverReport),
  }),
  clusterOperation({
    name: 'alert-list-all',
    summary: "List a cluster's alert receivers",
    access: 'token',
    changes: false,
    request: {},
    answer: v.object({
      items: about(
        'The counts are those of the present leaders.',
        v.array(v.object({ ...receiverReportSchema.entries, ...deliveryReportSchema.entries })),
      ),
      missing: missingSchema,
    }),
    run: (service) => clusterOf(service).receivers(),
  }),
  clusterOperation({
    name: 'alert-test-all',
    summary: "Have every node send a test message to one of the cluster's alert receivers, or to all",
    access: 'console',
    changes: true,
    request: { id: v.optional(integer(1)) },
    answer: v.object({ items: v.array(v.object({ ...alertTestSchema.entries, node: text })), missing: missingSchema }),
    audit: { fields: ['id'] },
    run: (service, { id }) => clusterOf(service).testReceivers(id),
  }),
  clusterOperation({
    name: 'snapshot-schedule-default',
    summary: 'Change the given counts of the schedule that a partition adopts if it has never had one',
    access: 'token',
    changes: true,
    request: {
      counts: v.strictObject(v.entriesFromList(PERIODS, v.optional(integer(0, SCHEDULE_COUNT_MAX)))),
      budget: budgetChangeSchema,
    },
    answer: scheduleReportSchema,
    audit: { fields: ['counts', 'budget'] },
    run: (service, { counts, budget }) => clusterOf(service).changeSchedule(counts, budget),
  }),
];
