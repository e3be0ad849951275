/** The limits and intervals of a cluster, with the reasons for their values. */

/** How long a member may be silent before it is probed, in the processes on whose watches no failover depends. */
export const ETCD_PATIENT_PROBE_MS = 5000;
/** While the connection is steady, a regular read is only a precaution, and is made this often. */
export const STEADY_READ_MS = 60_000;
/** The time limit of a probe and of a login. It exceeds an election at etcd's default settings. */
export const ETCD_PROBE_MS = 4000;
/** The pause after all members have failed a request. */
export const ETCD_RETRY_PAUSE_MS = 100;

/** A node looks this often whether the whole cluster is down, and alerts once that has lasted so long. */
export const OUTAGE_CHECK_MS = 10_000;
export const OUTAGE_ALERT_MS = 60_000;
