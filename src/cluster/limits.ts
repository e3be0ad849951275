/** The limits and intervals of a cluster, with the reasons for their values. */

/**
 * A request to etcd that has waited this long makes the client probe the members. Healthy members answer within
 * milliseconds.
 */
export const ETCD_SUSPECT_MS = 400;
/**
 * How long the current member may take for a probe before the others are asked, and again after one of them has
 * answered.
 */
export const ETCD_GRACE_MS = 300;
/**
 * A watch cannot tell a hung member from a quiet one, so the client probes a member that has not answered for this
 * long. At the usual lease, a node's renewals make that unnecessary.
 */
export const ETCD_WATCH_PROBE_MS = 1200;
/** How long a member may be silent before it is probed, in the processes on whose watches no failover depends. */
export const ETCD_PATIENT_PROBE_MS = 5000;
/**
 * The longest interval between probes of a member of etcd. The client probes this often in any case, because a member
 * whose disk hangs still passes renewals on.
 */
export const ETCD_PROBE_INTERVAL_MS_MAX = 10_000;
/** How often the client looks whether such a probe is due. */
export const ETCD_WATCH_CHECK_MS = 500;
/** The connection is steady once nothing has failed for this long. Every regular read has been repeated by then. */
export const ETCD_STEADY_MS = 10_000;
/** While the connection is steady, a regular read is only a precaution, and is made this often. */
export const STEADY_READ_MS = 60_000;
/** The pause before a watch that has failed begins again. */
export const WATCH_RETRY_MS = 500;
/** The stream on which leases are renewed is closed after this time without a renewal. */
export const ETCD_RENEWAL_STREAM_MS = 4000;
/** The time limit of a probe and of a login. It exceeds an election at etcd's default settings. */
export const ETCD_PROBE_MS = 4000;
/** The time limit of the first attempt at a request that may be repeated. Several attempts fit into a lease. */
export const ETCD_ATTEMPT_MS = 1500;
/** A request fails after this time if every member has failed it. The time covers an election. */
export const ETCD_UNREACHABLE_MS = 3000;
/** The pause after all members have failed a request. */
export const ETCD_RETRY_PAUSE_MS = 100;
/** An idle leader learns within this time that it was replaced, also if no watch tells it. */
export const LEADERSHIP_CONFIRM_MS = 1000;
/** After a failure the certificates and the password are read again, but not more often than this. */
export const ETCD_REREAD_MS = 500;
/**
 * Once a full etcd has refused a transaction that only reads, none is sent for this long. Each refusal makes etcd write
 * to its log.
 */
export const ETCD_FULL_MS = 10_000;
/** The replicas of a node move to others once it has been away for this long. Even a large server reboots in less. */
export const NODE_GONE_MS = 15 * 60_000;
/**
 * A node whose disk was full gets no replica for this long, because the room may come only from the replicas that it
 * has given up.
 */
export const FULL_NODE_REST_MS = 60 * 60_000;
/** After the loss of etcd, an operator is expected to join all nodes again within this time. */
export const REJOIN_SECONDS = 24 * 3600;
/** A process that uses a further etcd reads the list of its members this often. */
export const LOG_ETCDS_REREAD_MS = 5000;
/** A leader whose log is in a further etcd checks this often that the first one has not gone back in time. */
export const STAMP_CHECK_MS = 2000;
/**
 * A leader whose log is in a further etcd asks the first etcd about the accounts at least this often. A change waits
 * twice as long if a further etcd is down.
 */
export const ACCOUNTS_TRUST_MS = 1500;
/** A client reads the file that lists etcd's members this often. */
export const ETCD_MEMBERS_REREAD_MS = 1000;
/** The time limit of a defragmentation, which copies at most etcd's quota of 2 GiB. */
export const ETCD_DEFRAGMENT_MS = 300_000;
/** A leader reads the states of the hosts and of etcd's members this often, for its alerts. */
export const MACHINES_REREAD_MS = 15_000;

/** A node looks this often whether the whole cluster is down, and alerts once that has lasted so long. */
export const OUTAGE_CHECK_MS = 10_000;
export const OUTAGE_ALERT_MS = 60_000;
