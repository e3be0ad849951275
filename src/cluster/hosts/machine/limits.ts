/** The limits and intervals of a cluster's hosts, with the reasons for their values. */
import { DAY_MS, MiB } from '../../../base/limits.js';

/** The fewest hosts of a cluster. With fewer, etcd survives no failure. */
export const HOSTS_MIN = 3;
/** etcd has five members from this many hosts on, and otherwise three. More would only slow its writes. */
export const MEMBERS_MAX = 5;
/** How often a host compares itself with the list of hosts. */
export const ROUND_MS = 1000;
/** A host counts as offline, and the lock of a killed command is free, after this time. */
export const HOST_LEASE_SECONDS = 10;
/** While its connection to etcd is steady, a host renews its lease after this time. Two renewals may then fail. */
export const HOST_RENEWAL_MS = 2500;
/** How often a host looks at its certificate, and at the files of a member of etcd that is running. */
export const FILES_CHECK_MS = 10_000;
/** A host reports the use of its disks this often. Other changes are reported when it learns of them. */
export const USAGE_REPORT_MS = 60_000;
/** A host learns within this time that its store is no longer healthy. */
export const HEALTHY_STORE_MS = 4000;
/** How long a host waits for its store's answer, so that a hung store does not hide the host. */
export const STORE_ANSWER_MS = 5000;
/**
 * How long a host's certificate is valid. It is renewed after half of this time, or when a host starts with an older
 * one.
 */
export const CERTIFICATE_MS = 365 * DAY_MS;
/** How long the certificate of the cluster's authority is valid. The authority is never replaced. */
export const AUTHORITY_MS = 100 * 365 * DAY_MS;
/** Certificates are valid from this long before they were made, for hosts whose clocks lag. */
export const BACKDATE_MS = DAY_MS;
/**
 * A new host's clock may differ by this much. The stores refuse requests at 15 minutes, so this leaves room for drift.
 */
export const SKEW_SECONDS_MAX = 60;
/** A port that has not answered within this time is taken for closed. It covers two lost packets. */
export const PORT_MS = 5000;
/** A request to join, and its answer. The list of the largest cluster's members is far smaller. */
export const ADMISSION_BYTES_MAX = 64 * 1024;
/** A command gives up after this time without progress. It covers a slow start of all services. */
export const STALLED_MS = 180_000;
export const POLL_MS = 500;
/** A member of etcd is defragmented when more than half of its file, and at least this much, is unused. */
export const UNUSED_BYTES_MIN = 128 * MiB;
/** How often a host looks at that. A full etcd refuses all changes meanwhile. */
export const SPACE_CHECK_MS = 15_000;
/**
 * How long etcd gets to stop before it is killed. After SIGTERM, a leader of etcd tries to hand over to members that
 * may be stopping too. All that it acknowledged is durable.
 */
export const ETCD_STOP_MS = 3000;
/** A command waits this long for the host's member of etcd, before it says what is wrong with it. */
export const ETCD_START_MS = 10_000;
/** etcd 3.6 takes a snapshot after this many entries, so that a host can cause those that 3.7 needs. */
export const ETCD_SNAPSHOT_ENTRIES = 100;
/** The log of etcd is begun again at this size, and one older file is kept. */
export const ETCD_LOG_BYTES_MAX = 16 * MiB;
export const SCRUB_DAYS = 30;
/** How often a host whose store has lost data asks whether the partitions can be scrubbed. */
export const LOSS_CHECK_MS = 5000;
/** How often a host asks its member of etcd, which may hang while its process runs. */
export const MEMBER_CHECK_MS = 10_000;
/** How often a host compares its installed etcd with the members. Either changes only with an upgrade. */
export const RELEASE_CHECK_MS = 300_000;
/** How often a locked host tries its stored key again, whose file system may be mounted late. */
export const UNLOCK_RETRY_MS = 15_000;
/** How often a host looks whether the key slots, or its key for the boot, have changed. */
export const KEY_CHECK_MS = 30_000;
/** The hosts that stay need this much room for each byte of data, so that they are not full when one has retired. */
export const RETIREMENT_MARGIN = 1.05;
/** A drain that has left shards behind is started again after this time. */
export const DRAIN_RETRY_MS = 5000;
