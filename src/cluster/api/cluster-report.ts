/** The state of a cluster, as `ostraka cluster status --json` prints it. */

export interface EtcdReport {
  readonly url: string;
  readonly online: boolean;
  readonly error: string | null;
  readonly version: string | null;
  readonly leader: boolean | null;
  readonly database_bytes: number | null;
  /** The alarms that etcd has raised, such as NOSPACE. */
  readonly alarms: readonly string[];
}

export interface NodeReport {
  readonly name: string;
  readonly zone: string | null;
  readonly address: string;
  readonly online: boolean;
  /** This field and the next two are null while the node is offline. */
  readonly pid: number | null;
  readonly version: string | null;
  /** The URL of the node's S3 server. */
  readonly endpoint: string | null;
  readonly leads: readonly number[];
  /** The partitions that the node leads or could take over at once. */
  readonly up_to_date: readonly number[];
  /** After a rollback of etcd: the node runs, and the stores have everything that its replicas hold. */
  readonly halted: boolean;
}

export interface PartitionReport {
  readonly number: number;
  /** The name under which other commands address the partition. */
  readonly pool: string;
  readonly leader: string | null;
  /** False while the leader is starting. */
  readonly ready: boolean;
  /** The process id of the partition's daemon, on the leader's machine. */
  readonly pid: number | null;
  /** The node that `ostraka cluster move` chose. */
  readonly preferred: string | null;
}

export interface ClusterReport {
  readonly name: string;
  readonly encrypted: boolean;
  readonly lease_seconds: number;
  /** etcd was rolled back, and the cluster waits for `ostraka recover`. */
  readonly halted: boolean;
  /** What is wrong with etcd, each with its remedy. */
  readonly problems: readonly string[];
  readonly etcd: readonly EtcdReport[];
  readonly nodes: readonly NodeReport[];
  readonly partitions: readonly PartitionReport[];
}
