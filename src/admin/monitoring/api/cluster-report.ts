/** The state of a cluster, as `ostraka cluster status --json` prints it. */
import * as v from 'valibot';
import { text, flag, count, about, texts, type Infer } from '../../../base/data/schemas.js';

export const etcdReportSchema = v.object({
  url: text,
  label: v.optional(about('Only a member of a further etcd has it.', text)),
  online: flag,
  error: v.nullable(text),
  version: v.nullable(text),
  leader: v.nullable(flag),
  database_bytes: v.nullable(count),
  alarms: about('The alarms that etcd has raised, such as NOSPACE.', texts),
});
export type EtcdReport = Infer<typeof etcdReportSchema>;

export const nodeReportSchema = v.object({
  name: text,
  zone: v.nullable(text),
  address: text,
  online: flag,
  pid: about(
    "The id of the node's process. This field and the next two are null while the node is offline.",
    v.nullable(count),
  ),
  version: v.nullable(text),
  endpoint: about("The URL of the node's S3 server.", v.nullable(text)),
  leads: v.array(count),
  up_to_date: about('The partitions that the node leads or could take over at once.', v.array(count)),
  halted: about(
    'After a rollback of etcd: the node runs, and the stores have everything that its replicas hold.',
    flag,
  ),
});
export type NodeReport = Infer<typeof nodeReportSchema>;

const holderReportSchema = v.object({
  node: text,
  state: about(
    'An extra replica is kept until all others are current.',
    v.picklist(['current', 'behind', 'offline', 'extra']),
  ),
});
/** A node that holds a replica of a partition, or should, and the state of that replica. */
export type HolderReport = Infer<typeof holderReportSchema>;

export const partitionReportSchema = v.object({
  number: count,
  pool: about('The name under which other commands address the partition.', text),
  leader: v.nullable(text),
  ready: about('False while the leader is starting.', flag),
  pid: about("The process id of the partition's daemon, on the leader's machine.", v.nullable(count)),
  preferred: about('The node that `ostraka cluster move` chose.', v.nullable(text)),
  log_etcd: v.optional(about("The label of the further etcd that holds the partition's log, if one does.", text)),
  holders: about("The nodes that have or should have a replica of the partition's index.", v.array(holderReportSchema)),
});
export type PartitionReport = Infer<typeof partitionReportSchema>;

export const hostDiskSchema = v.object({
  path: text,
  state: text,
  size_bytes: v.nullable(count),
  used_bytes: v.nullable(count),
});

export const hostReportSchema = v.object({
  name: text,
  address: text,
  zone: v.optional(text),
  online: flag,
  etcd: about('The URL of its member of etcd, if it runs one.', v.optional(text)),
  leaving: about('The host is being retired or replaced.', flag),
  code: about("K+M of the host's store.", text),
  health: about("The health of the host's store, or unknown.", text),
  disks: about(
    "The host's disks. Their state is unknown while the host or its store is down.",
    v.array(hostDiskSchema),
  ),
  problems: texts,
});
export type HostReport = Infer<typeof hostReportSchema>;

export const clusterReportSchema = v.object({
  name: text,
  encrypted: flag,
  lease_seconds: count,
  halted: about('etcd was rolled back, and the cluster waits for `ostraka recover`.', flag),
  problems: about('What is wrong with etcd, each with its remedy.', texts),
  etcd: v.array(etcdReportSchema),
  hosts: v.optional(about('Only a cluster that `cluster create` has made has them.', v.array(hostReportSchema))),
  nodes: v.array(nodeReportSchema),
  partitions: v.array(partitionReportSchema),
});
export type ClusterReport = Infer<typeof clusterReportSchema>;
