/** The reports that cover all partitions and nodes of a cluster. Each names what did not answer (I8). */
import * as v from 'valibot';
import { about, count, integer, text, type Infer } from '../../../base/data/schemas.js';
import { auditPageSchema, auditPositionsSchema, auditSearchFields } from './audit-page.js';
import { hostReportSchema } from './cluster-report.js';
import { EVENT_PAGE_MAX, eventReportSchema } from './event-report.js';
import { healthProblemSchema, poolHealthSchema } from './status-report.js';

/** The nodes and partitions that gave no answer. */
export const missingSchema = about(
  'The nodes whose part is missing from the answer, wholly or for one partition. The node is null if a partition has no leader.',
  v.array(v.object({ node: v.nullable(text), partition: v.nullable(count), reason: text })),
);
export type Missing = Infer<typeof missingSchema>[number];

export const CLUSTER_PROBLEM_CODES = [
  'etcd',
  'etcd-member',
  'node-offline',
  'node-full',
  'node-outdated',
  'replica-behind',
  'host-offline',
  'host',
] as const;

const clusterProblemSchema = v.object({
  code: v.picklist(CLUSTER_PROBLEM_CODES),
  subject: about('The node, the host or the member of etcd that it concerns.', text),
  health: healthProblemSchema.entries.health,
  message: text,
});
export type ClusterProblem = Infer<typeof clusterProblemSchema>;

export const clusterStatusSchema = v.object({
  cluster: text,
  health: about(
    'The worst health of any partition or problem. It is `failing` if a partition gave no answer.',
    poolHealthSchema,
  ),
  offline_nodes: about('Each of these makes the health at least `degraded`.', v.array(text)),
  full_nodes: about(
    'The nodes whose system disks are full or read-only. Each makes the health at least `degraded`.',
    v.array(text),
  ),
  host_problems: about(
    'What is wrong with the hosts that `cluster create` and `cluster join` have set up. Each makes the health at least `degraded`.',
    v.optional(v.array(v.object({ host: text, message: text }))),
  ),
  problems: about(
    'All that is wrong outside the partitions, including what the fields above say.',
    v.array(clusterProblemSchema),
  ),
  space: about(
    'The space of the whole cluster. Null unless all partitions have answered.',
    v.nullish(
      v.object({
        used_bytes: count,
        usable_bytes: about(
          'The usable space. This field and the next are null if a store reports no size.',
          v.nullable(count),
        ),
        free_bytes: about('How much more users can store, in the standard class.', v.nullable(count)),
      }),
    ),
  ),
  zones_may_fail: about(
    'How many more zones can fail while the cluster keeps its data and serves. It is null if that is unknown, or there are no zones.',
    v.nullish(count),
  ),
  hosts: v.optional(v.array(hostReportSchema)),
  partitions: v.array(
    v.object({
      partition: count,
      pool: text,
      leader: v.nullable(text),
      lagging_nodes: about(
        "The running followers that cannot take over at once. Each makes the cluster's health at least `degraded`.",
        v.array(text),
      ),
      health: poolHealthSchema,
      error: about(
        'Why the partition gave no answer. Its health is then `unknown`, and its figures are null.',
        v.nullable(text),
      ),
      problems: about('The worst few. The status of the partition has all.', v.array(healthProblemSchema)),
      disks_may_fail: about('How many more stores can fail without loss of data.', v.nullish(count)),
      used_bytes: v.nullable(count),
      dedup_saved_bytes: about(
        'The space that deduplication has saved. Also null if the partition was never deduplicated.',
        v.nullable(count),
      ),
      objects: v.nullable(count),
      snapshots: v.nullable(count),
    }),
  ),
});
export type ClusterStatus = Infer<typeof clusterStatusSchema>;
export type PartitionStatus = ClusterStatus['partitions'][number];

/** A node keeps one audit log and one event history for each partition. */
const place = { node: text, partition: count };
export type NodeAndPartition = Infer<v.ObjectSchema<typeof place, undefined>>;
/** Returns the text that identifies a partition on a node, as in "node1/0". */
export const placeKey = ({ node, partition }: NodeAndPartition): string => `${node}/${partition}`;

const onlyPartition = about('Only this partition, on all nodes.', v.optional(integer(0)));
const eventCursor = v.record(text, v.strictObject({ since: count, id: count }));

export const clusterEventsFields = {
  partition: onlyPartition,
  after: about(
    'The `next` of an earlier answer, or {} for the start. Without it, the answer has the newest events.',
    v.optional(eventCursor),
  ),
  limit: v.optional(integer(1, EVENT_PAGE_MAX)),
};
export type ClusterEventsRequest = Infer<v.ObjectSchema<typeof clusterEventsFields, undefined>>;

export const clusterEventsSchema = v.object({
  items: about(
    'The oldest comes first. Ids count within a node and a partition.',
    v.array(v.object({ ...eventReportSchema.entries, ...place })),
  ),
  next: eventCursor,
  missing: missingSchema,
});
export type ClusterEvents = Infer<typeof clusterEventsSchema>;

const auditCursor = v.record(text, auditPositionsSchema);

export const clusterAuditFields = {
  partition: onlyPartition,
  filter: auditSearchFields.filter,
  from: about(
    'The `next` of an earlier answer. It leaves out the nodes that were missing there.',
    v.optional(auditCursor),
  ),
};
export type ClusterAuditRequest = Infer<v.ObjectSchema<typeof clusterAuditFields, undefined>>;

export const clusterAuditSchema = v.object({
  ...auditPageSchema.entries,
  items: about('The newest line comes first.', v.array(v.looseObject({ time: text, ...place }))),
  next: about('Null at the start of all logs.', v.nullable(auditCursor)),
  missing: missingSchema,
});
export type ClusterAudit = Infer<typeof clusterAuditSchema>;
